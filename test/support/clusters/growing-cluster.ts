/**
 * A cluster of `gramme start` processes for membership changes: some nodes are initial members, and
 * others join later.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, text } from "gramme/client";
import { type ProcessResult, gramme, grammeJson, RunningProcess, SMALL_RING } from "./cli.ts";
import { SMALL_RESERVE } from "./durable-cluster.ts";
import { at, freePorts } from "../ports.ts";

const WITHIN_MS = 20_000;

export interface GrowingOptions {
  readonly isDurable?: boolean;
  /** Keeps the default partition count and disk reserve, which make a start slower. */
  readonly hasDefaultSizes?: boolean;
  /** Extra arguments for one node, such as the address of a listener. */
  readonly ownArgs?: (index: number) => readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** The program that `startMember` runs instead of the CLI. */
  readonly cli?: string | undefined;
}

export class GrowingCluster {
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-growing-"));
  /** A test may replace these while the nodes are down. */
  addresses: readonly string[];
  readonly #initialMembers: number;
  readonly #args: readonly string[];
  readonly #options: GrowingOptions;
  readonly #running: Map<number, RunningProcess> = new Map();

  /** Reserves ports for all nodes and starts the first `initialMembers` of them. */
  static async start(
    initialMembers: number,
    nodeCount: number,
    args: readonly string[] = [],
    options: GrowingOptions = {},
  ): Promise<GrowingCluster> {
    const addresses = (await freePorts(nodeCount)).map(at);
    const cluster = new GrowingCluster(addresses, initialMembers, args, options);
    try {
      const starts = Array.from({ length: initialMembers }, (_, index) =>
        cluster.startMember(index),
      );
      await Promise.all(starts);
      return cluster;
    } catch (error) {
      await cluster.end();
      throw error;
    }
  }

  private constructor(
    addresses: readonly string[],
    initialMembers: number,
    args: readonly string[],
    options: GrowingOptions,
  ) {
    this.#options = options;
    this.addresses = addresses;
    this.#initialMembers = initialMembers;
    this.#args = args;
  }

  /** Starts or restarts a node and waits until it is ready. */
  async startMember(index: number, args: readonly string[] = []): Promise<void> {
    const { env, cli } = this.#options;
    const running = await RunningProcess.start(
      [...this.argsOf(index), ...args],
      env,
      undefined,
      cli,
    );
    this.#running.set(index, running);
  }

  /** Does not wait for readiness, because the node must first be added to the layout. */
  join(index: number, args: readonly string[] = []): RunningProcess {
    const running = RunningProcess.watch([...this.argsOf(index), ...args], this.#options.env);
    this.#running.set(index, running);
    return running;
  }

  /**
   * Initial members list each other with `--peers`. Other nodes use `--join` with the first node.
   */
  argsOf(index: number): readonly string[] {
    const { isDurable = true, hasDefaultSizes, ownArgs } = this.#options;
    const [reserve, ring] = hasDefaultSizes ? [[], []] : [SMALL_RESERVE, SMALL_RING];
    const listen = ["start", "--id", `n${index}`, "--listen", this.addresses[index]!];
    const dir = ["--data-dir", this.directory(index), ...reserve];
    const own = [...listen, ...(isDurable ? dir : []), ...(ownArgs?.(index) ?? [])];
    if (index >= this.#initialMembers) return [...own, "--join", this.addresses[0]!];
    const peers = this.addresses.slice(0, this.#initialMembers);
    const named = peers.map((address, each) => `n${each}=${address}`).join(",");
    return [...own, "--peers", named, ...ring, ...this.#args];
  }

  directory(index: number): string {
    return join(this.root, `n${index}`);
  }

  running(index: number): RunningProcess {
    return this.#running.get(index)!;
  }

  /** Waits for a node to exit and returns its exit code. */
  async ended(index: number): Promise<number | null> {
    const code = await this.running(index).ended();
    this.#running.delete(index);
    return code;
  }

  /** Runs `gramme layout` against a node that remains a member throughout the test. */
  layout(args: readonly string[], by = 0): Promise<ProcessResult> {
    return gramme(["layout", ...args, "--node", this.addresses[by]!], { withinMs: 60_000 });
  }

  layoutJson(args: readonly string[], by = 0): Promise<Record<string, unknown>> {
    return grammeJson(["layout", ...args, "--node", this.addresses[by]!]);
  }

  async apply(args: readonly string[], by = 0): Promise<void> {
    const { code, stdout, stderr } = await this.layout(["apply", ...args], by);
    assert.equal(code, 0, `layout apply ${args.join(" ")}: ${stderr}${stdout}`);
  }

  /** Waits until no layout change is in progress. */
  async settled(): Promise<void> {
    const end = performance.now() + WITHIN_MS;
    while ((await this.layoutJson(["show"]))["change"] !== null) {
      assert.ok(performance.now() < end, "the layout change did not complete in time");
    }
  }

  /** Kills all nodes and removes their files. */
  async end(): Promise<void> {
    const all = [...this.#running.values()];
    await Promise.all(all.map((running) => running.stop("SIGKILL")));
    rmSync(this.root, { recursive: true, force: true });
  }
}

/** Waits until the output or `log` matches the pattern. */
export async function output(running: RunningProcess, pattern: RegExp): Promise<void> {
  for (const end = performance.now() + WITHIN_MS; ; await sleep(20)) {
    const result = `${running.stdout}${running.log}${running.stderr}`;
    if (pattern.test(result)) return;
    assert.ok(performance.now() < end, `${String(pattern)} did not appear in time: ${result}`);
  }
}

/** Writes `count` keys through the given addresses and reads them back. */
export async function putAndGet(addresses: readonly string[], count: number): Promise<void> {
  const store = await connect(addresses);
  const bucket = store.bucket("members", text);
  for (let i = 0; i < count; i++) await bucket.put(`k${i}`, `v${i}`);
  for (let i = 0; i < count; i++) assert.equal(await bucket.get(`k${i}`), `v${i}`);
  await store.close();
}
