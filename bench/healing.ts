/**
 * Latency under a constant load while one of four durable nodes dies and the cluster replaces it.
 * Only the replacement time differs from the defaults, and the benchmark runs no command.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { targetLayoutOf } from "#src/core/model/ring/placement/desired-layout.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { CLI, startNodes } from "./nodes.ts";
import { PacedLoad } from "./paced-load.ts";
import { measuredOf } from "./record.ts";
import { lineChart } from "./stores/line-chart.ts";
import { duration, machineAndVersions, plot, replaceResults, table } from "./stores/report.ts";

export interface HealingPlan {
  readonly keys: number;
  /** The length of the first and the last phase, and the replacement time. */
  readonly seconds: number;
}

const PHASES = ["Healthy", "Node down", "Repair", "Repaired"] as const;

interface HealingSample {
  readonly phase: (typeof PHASES)[number];
  readonly ms: number;
  readonly getP99Ms: number;
  readonly putP99Ms: number;
  readonly failed: number;
}

export interface HealingResult extends HealingPlan {
  readonly perSecond: number;
  readonly samples: readonly HealingSample[];
}

const NODES = 4;
const LOAD_SHARE = 0.3;
const VALUE_BYTES = 250;
const SAMPLE_MS = 500;
const PHASE_MS_MAX = 1_800_000;

export async function benchHealing(plan: HealingPlan, dir: string): Promise<HealingResult> {
  const phaseMs = Math.round(plan.seconds * 1_000);
  const cluster = await startNodes(dir, ["--replace-after", `${phaseMs}ms`], [], CLI, NODES);
  const { addresses, processes } = cluster;
  const samples: HealingSample[] = [];
  let load: PacedLoad | undefined;
  const observer = await RemoteClient.connect(addresses);
  try {
    const run = async (
      phase: HealingSample["phase"],
      isOver: (ms: number) => boolean,
    ): Promise<void> => {
      let elapsedMs = 0;
      do {
        if (elapsedMs > PHASE_MS_MAX) throw new Error(`the phase "${phase}" has not ended`);
        await sleep(SAMPLE_MS);
        const { ms, getP99Ms, putP99Ms, failures } = await load!.sample();
        const failed = Object.values(failures).reduce((sum, count) => sum + count, 0);
        samples.push({ phase, ms: Math.round(ms), getP99Ms, putP99Ms, failed });
        elapsedMs += ms;
        // The response makes the client fetch a newer layout.
        await observer.admin(nodeId("n0"), "layout.status", {}, 5_000);
      } while (!isOver(elapsedMs));
    };
    load = await PacedLoad.start({ addresses, keys: plan.keys, valueBytes: VALUE_BYTES });
    const perSecond = Math.round(LOAD_SHARE * (await load.peak(64, plan.seconds)));
    await load.pace(perSecond);
    await load.sample();
    await run("Healthy", (ms) => ms >= phaseMs);
    await processes.at(-1)!.kill();
    await run("Node down", () => targetLayoutOf(observer.layout()).nodes.length < NODES);
    await run("Repair", () => observer.layout().nodes.length < NODES);
    await run("Repaired", (ms) => ms >= phaseMs);
    return { ...plan, perSecond, samples };
  } finally {
    load?.stop();
    await observer.close();
    await cluster.stop();
  }
}

export function formatHealing({ samples }: HealingResult): string {
  const rows = PHASES.map((phase) => {
    const own = samples.filter((sample) => sample.phase === phase);
    const latencies = (["getP99Ms", "putP99Ms"] as const).flatMap((field) => {
      const { median, highest } = measuredOf(own.map((sample) => sample[field]));
      return [duration(median), duration(highest)];
    });
    const total = (field: "ms" | "failed"): number =>
      own.reduce((sum, each) => sum + each[field], 0);
    return [phase, duration(total("ms")), ...latencies, `${total("failed")}`];
  });
  const head = ["Phase", "Length", "Get p99", "Worst", "Put p99", "Worst", "Failed calls"];
  return table(head, rows, 1);
}

export function publishHealing(result: HealingResult): void {
  const { samples, keys, perSecond } = result;
  const steps = samples.map(({ phase, ms, getP99Ms, putP99Ms }) => {
    return { phase, ms, values: [getP99Ms, putP99Ms] };
  });
  const svg = lineChart("The p99 latency of each half second", ["gets", "puts"], steps);
  const conditions =
    `Measured on ${new Date().toISOString().slice(0, 10)} in one run, with ` +
    `${keys.toLocaleString("en-US")} keys and ${perSecond.toLocaleString("en-US")} requests per ` +
    `second.\n${machineAndVersions([])}`;
  replaceResults("healing", [], [plot("Death and repair", svg), formatHealing(result), conditions]);
}
