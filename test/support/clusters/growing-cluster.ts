/**
 * A cluster of `gramme start` processes for membership changes: some nodes are initial members, and
 * others join later.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, text } from "gramme/client";
import { type ProcessResult, gramme, grammeJson, type RunningProcess, SMALL_RING } from "./cli.ts";
import { SMALL_RESERVE } from "./durable-cluster.ts";
import { freePorts } from "../ports.ts";
import { type ClusterOptions, ProcessCluster } from "./process-cluster.ts";

const WITHIN_MS = 20_000;

export interface GrowingOptions extends Pick<
  ClusterOptions,
  "isDurable" | "ownArgs" | "env" | "dirOf" | "joinOf"
> {
  /** Keeps the default partition count and disk reserve, which make a start slower. */
  readonly hasDefaultSizes?: boolean;
  /** The program that the nodes run instead of the CLI. */
  readonly cli?: string | undefined;
}

export class GrowingCluster extends ProcessCluster {
  /** Reserves ports for all nodes and starts the first `initialMembers` of them. */
  static async start(
    initialMembers: number,
    nodeCount: number,
    args: readonly string[] = [],
    options: GrowingOptions = {},
  ): Promise<GrowingCluster> {
    const { isDurable = true, hasDefaultSizes, cli } = options;
    return new GrowingCluster(await freePorts(nodeCount), {
      ...options,
      initialMembers,
      memberArgs: hasDefaultSizes ? args : [...SMALL_RING, ...args],
      args: isDurable && !hasDefaultSizes ? SMALL_RESERVE : [],
      programOf: () => cli,
    }).bootstrap();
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
