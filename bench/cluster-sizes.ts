/**
 * The CPU time per operation of real clusters of several sizes. All sizes get the same rate of
 * requests, so each node of a larger cluster handles fewer of them in one batch.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { CLI, startNodes } from "./nodes.ts";
import { PacedLoad } from "./paced-load.ts";
import { type Measured, measuredOf } from "./record.ts";
import { barChart } from "./stores/bar-chart.ts";
import type { ComparisonPlan } from "./stores/comparison.ts";
import { cpuMicroseconds } from "./stores/processes.ts";
import { conditions, plot, replaceResults, rounded, table } from "./stores/report.ts";

export interface SizePlan extends ComparisonPlan {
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
  const cluster = await startNodes(undefined, [], [], CLI, nodes);
  const pids = cluster.processes.map(({ pid }) => pid);
  const cpuOfRound = async (): Promise<number> => {
    const before = cpuMicroseconds(pids);
    await sleep(seconds * 1_000);
    return cpuMicroseconds(pids) - before;
  };
  let load: PacedLoad | undefined;
  try {
    load = await PacedLoad.start({ addresses: cluster.addresses, keys, valueBytes: 100 });
    // Each process must compile its code, so a larger cluster needs a longer warm-up.
    await load.peak(64, (seconds * nodes) / 3);
    await load.pace(perSecond);
    await load.sample();
    const costs: number[] = [];
    let failed = 0;
    while (costs.length < rounds) {
      const cpu = await cpuOfRound();
      const { done, failures } = await load.sample();
      costs.push(cpu / done);
      for (const count of Object.values(failures)) failed += count;
    }
    await load.pace(0);
    const idlePercent = (await cpuOfRound()) / (seconds * 10_000 * nodes);
    return { ...plan, nodes, microseconds: measuredOf(costs), idlePercent, failed };
  } finally {
    load?.stop();
    await cluster.stop();
  }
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
  const bars = results.map(({ nodes, microseconds: value }) => {
    const text = `${rounded(value.median)} µs`;
    return { label: `${nodes} nodes`, value, text, isHighlighted: true };
  });
  const title = `CPU time of all nodes per operation, at ${results[0]!.perSecond} per second`;
  const chart = plot("Cluster sizes", barChart(title, [{ title, bars }]));
  replaceResults("sizes", [], [chart, formatSizes(results), conditions(results[0]!, [])]);
}
