/**
 * A cluster of `gramme start` processes with persistent data directories, for tests that kill
 * nodes, restart them or remove their files.
 *
 *     root/n0  root/n1  root/n2     a test may modify a directory while its node is down
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, GrammeError, type NodeStatus, type Store, text } from "gramme/client";
import { CLI, grammeJson, RunningProcess, SMALL_RING } from "./cli.ts";
import { at, freePorts } from "../ports.ts";

export interface DurableOptions {
  readonly count?: number;
  /** Extra arguments for every node, such as the engine and sync policy. */
  readonly args?: readonly string[];
  /** Extra arguments for one node, such as the address of a listener. */
  readonly ownArgs?: (index: number) => readonly string[];
  readonly zoneOf?: (index: number) => string;
  /** Overrides a node's data directory. Return undefined for an in-memory node. */
  readonly dirOf?: (index: number) => string | undefined;
}

/** A new log first writes its reserve, and the default of 64 MiB per node is slow. */
export const SMALL_RESERVE: readonly string[] = ["--set", "storage.reserveBytes=65536"];

const CONNECTED_WITHIN_MS = 30_000;

export class DurableCluster {
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-durable-"));
  readonly ports: readonly number[];
  readonly #running: (RunningProcess | undefined)[];
  readonly #argsOf: (index: number) => readonly string[];
  readonly #zoneOf: DurableOptions["zoneOf"];
  readonly #dirOf: (index: number) => string | undefined;
  /** The stderr output of each node's earlier boots. */
  readonly #stderr: string[];

  static async start(options: DurableOptions = {}): Promise<DurableCluster> {
    const cluster = new DurableCluster(await freePorts(options.count ?? 3), options);
    try {
      await cluster.startAll();
      await cluster.connected();
      return cluster;
    } catch (error) {
      await cluster.end();
      throw error;
    }
  }

  private constructor(
    ports: readonly number[],
    { args = [], ownArgs, dirOf, zoneOf }: DurableOptions,
  ) {
    this.#zoneOf = zoneOf;
    this.ports = ports;
    this.#argsOf = (index) => [...args, ...(ownArgs?.(index) ?? [])];
    this.#dirOf = dirOf ?? ((index) => join(this.root, `n${index}`));
    this.#running = ports.map(() => undefined);
    this.#stderr = ports.map(() => "");
  }

  get addresses(): readonly string[] {
    return this.ports.map(at);
  }

  get indices(): readonly number[] {
    return [...this.ports.keys()];
  }

  directory(index: number): string {
    const path = this.#dirOf(index);
    assert.ok(path !== undefined, "the node has no data directory");
    return path;
  }

  running(index: number): RunningProcess {
    return this.#running[index]!;
  }

  /** Returns the stderr output of all boots of a node. */
  stderrOf(index: number): string {
    return this.#stderr[index]! + (this.#running[index]?.stderr ?? "");
  }

  argsOf(index: number): readonly string[] {
    const zone = (each: number): string => (this.#zoneOf ? `@${this.#zoneOf(each)}` : "");
    const peers = this.addresses
      .map((address, each) => `n${each}=${address}${zone(each)}`)
      .join(",");
    const listen = ["--listen", this.addresses[index]!, "--peers", peers];
    const path = this.#dirOf(index);
    const dir = path === undefined ? ["--memory"] : ["--data-dir", path];
    return ["start", "--id", `n${index}`, ...listen, ...dir, ...SMALL_RING, ...this.#argsOf(index)];
  }

  /** Resolves when the node is ready. Start the nodes that it needs for a quorum concurrently. */
  async start(
    index: number,
    args: readonly string[] = [],
    env: Readonly<Record<string, string>> = {},
  ): Promise<void> {
    this.#running[index] = await RunningProcess.start([...this.argsOf(index), ...args], env);
  }

  /** Starts a node without waiting for it. */
  launch(index: number): RunningProcess {
    return (this.#running[index] = RunningProcess.watch(this.argsOf(index)));
  }

  async startAll(): Promise<void> {
    const down = this.indices.filter((index) => this.#running[index] === undefined);
    const started = await Promise.allSettled(down.map((index) => this.start(index)));
    const failed = started.find((each) => each.status === "rejected");
    if (failed !== undefined) throw failed.reason;
  }

  /**
   * Waits for a full mesh. A ready node has a quorum, but may not be connected to all peers yet.
   */
  async connected(): Promise<void> {
    for (const index of this.indices) {
      const end = performance.now() + CONNECTED_WITHIN_MS;
      while (!(await this.#reachesAll(index))) {
        assert.ok(performance.now() < end, `n${index} did not connect to all peers in time`);
      }
    }
  }

  /** A client's first request goes through the only node that it knows. */
  async #reachesAll(index: number): Promise<boolean> {
    const store = await this.connect([index]);
    try {
      await store.bucket("connected", text).get("key", { r: "all", pr: "all", retries: 0 });
      return true;
    } catch (error) {
      if (GrammeError.is(error)) return false;
      throw error;
    } finally {
      await store.close();
    }
  }

  /** Starts a node and kills it after `afterMs`, however far startup has progressed. */
  async startAndKill(index: number, afterMs: number): Promise<void> {
    const child = spawn(process.execPath, [CLI, ...this.argsOf(index)], { stdio: "ignore" });
    const timer = setTimeout(() => child.kill("SIGKILL"), afterMs);
    await once(child, "exit");
    clearTimeout(timer);
  }

  /** Kills the nodes simultaneously with SIGKILL, and resolves when they have exited. */
  async kill(...indices: readonly number[]): Promise<void> {
    await Promise.all(indices.map((index) => this.#end(index, "SIGKILL")));
  }

  /** Stops a node gracefully and resolves with its exit code. */
  stop(index: number): Promise<number | null> {
    return this.#end(index, "SIGTERM");
  }

  async #end(index: number, signal: "SIGKILL" | "SIGTERM"): Promise<number | null> {
    const running = this.#running[index]!;
    const code = await running.stop(signal);
    this.#stderr[index] += running.stderr;
    this.#running[index] = undefined;
    return code;
  }

  connect(indices: readonly number[] = this.indices): Promise<Store> {
    // Reconnect quickly, so that a restarted node is used right away.
    return connect(
      indices.map((index) => this.addresses[index]!),
      { reconnectDelayMsMax: 100 },
    );
  }

  async status(index: number): Promise<NodeStatus> {
    const { nodes } = (await grammeJson(["status", "--node", this.addresses[index]!])) as {
      readonly nodes: readonly NodeStatus[];
    };
    return nodes.find(({ id }) => id === `n${index}`)!;
  }

  /** Kills all nodes and removes their files. */
  async end(): Promise<void> {
    const up = this.indices.filter((index) => this.#running[index] !== undefined);
    await this.kill(...up);
    rmSync(this.root, { recursive: true, force: true });
  }
}
