/**
 * The CPU time per operation of real clusters of several sizes. All sizes get the same rate of
 * requests, so each node of a larger cluster handles fewer of them in one batch.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster } from "../test/support/clusters/process-cluster.ts";
import { startMixedLoad } from "./mixed-load.ts";
import {
  conditions,
  type Measured,
  measuredOf,
  replaceResults,
  rounded,
  type RoundPlan,
  table,
} from "./report.ts";
import { cpuMicroseconds } from "./stores/processes.ts";

export interface SizePlan extends RoundPlan {
  readonly perSecond: number;
}

export interface SizeResult extends SizePlan {
  readonly nodes: number;
  /** The CPU time of all nodes per operation, including their background work. */
  readonly microseconds: Measured;
  /** The share of a core that one node uses without requests. */
  readonly idlePercent: number;
  readonly failed: number;
}

export async function benchSize(nodes: number, plan: SizePlan): Promise<SizeResult> {
  const { keys, rounds, seconds, perSecond } = plan;
  await using cluster = await startCluster({ count: nodes, isDurable: false });
  await using load = await startMixedLoad(cluster.addresses, keys, 100);
  // Each process must compile its code, so a larger cluster needs a longer warm-up.
  await load.peak((seconds * nodes) / 3);
  const costs: number[] = [];
  let failed = 0;
  while (costs.length < rounds) {
    const before = cpuMicroseconds(cluster.pids);
    const sample = await load.pace(perSecond, seconds);
    costs.push((cpuMicroseconds(cluster.pids) - before) / sample.done);
    failed += sample.failed;
  }
  const busy = cpuMicroseconds(cluster.pids);
  await sleep(seconds * 1_000);
  const idlePercent = (cpuMicroseconds(cluster.pids) - busy) / (seconds * 10_000 * nodes);
  return { ...plan, nodes, microseconds: measuredOf(costs), idlePercent, failed };
}

export function formatSizes(results: readonly SizeResult[]): string {
  const rows = results.map(({ nodes, microseconds: { median }, idlePercent, failed }) => [
    `${nodes}`,
    `${rounded(median)} µs`,
    (median / results[0]!.microseconds.median).toFixed(2),
    `${rounded(idlePercent)} %`,
    `${failed}`,
  ]);
  return table(["Nodes", "CPU per operation", "Ratio", "CPU of an idle node", "Failed"], rows, 0);
}

export function publishSizes(results: readonly SizeResult[]): void {
  replaceResults("sizes", [formatSizes(results), conditions(results[0]!, [])]);
}
