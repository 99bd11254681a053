/**
 * Latency under a constant load while one of four durable nodes dies and the cluster replaces it.
 * Only the replacement time differs from the defaults, and the benchmark runs no command.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { targetLayoutOf } from "#src/core/model/ring/placement/desired-layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { startCluster } from "../test/support/clusters/process-cluster.ts";
import { drawLineChart } from "./line-chart.ts";
import { type LoadSample, startMixedLoad } from "./mixed-load.ts";
import { duration, machineAndVersions, measuredOf, replaceResults, table } from "./report.ts";

export interface HealingPlan {
  readonly keys: number;
  /** The length of the first and the last phase, and the replacement time. */
  readonly seconds: number;
}

const PHASES = ["Healthy", "Node down", "Repair", "Repaired"] as const;

interface HealingSample extends LoadSample {
  readonly phase: (typeof PHASES)[number];
  readonly ms: number;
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

export async function benchHealing(plan: HealingPlan): Promise<HealingResult> {
  const phaseMs = Math.round(plan.seconds * 1_000);
  const args = ["--replace-after", `${phaseMs}ms`];
  await using cluster = await startCluster({ count: NODES, args });
  await using load = await startMixedLoad(cluster.addresses, plan.keys, VALUE_BYTES);
  const perSecond = Math.round(LOAD_SHARE * (await load.peak(plan.seconds)));
  const observer = await RemoteClient.connect(cluster.addresses);
  const sample = async (phase: HealingSample["phase"]): Promise<HealingSample> => {
    const [result] = await Promise.all([
      load.pace(perSecond, SAMPLE_MS / 1_000),
      // The response makes the client fetch a newer layout.
      observer.admin(nodeId("n0"), "layout.status", {}, 5_000),
    ]);
    return { ...result, phase, ms: SAMPLE_MS };
  };
  const samples: Promise<HealingSample>[] = [];
  const run = async (
    phase: HealingSample["phase"],
    isOver: (ms: number) => boolean,
  ): Promise<void> => {
    for (let ms = 0; ms === 0 || !isOver(ms); ms += SAMPLE_MS) {
      if (ms > PHASE_MS_MAX) throw new Error(`the phase "${phase}" has not ended`);
      // Late responses must not delay the requests of the next sample.
      samples.push(sample(phase));
      await sleep(SAMPLE_MS);
    }
  };
  try {
    await run("Healthy", (ms) => ms >= phaseMs);
    cluster.running(NODES - 1).kill("SIGKILL");
    await run("Node down", () => targetLayoutOf(observer.layout()).nodes.length < NODES);
    await run("Repair", () => observer.layout().nodes.length < NODES);
    await run("Repaired", (ms) => ms >= phaseMs);
    return { ...plan, perSecond, samples: await Promise.all(samples) };
  } finally {
    await observer.close();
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
  const title = "The p99 latency of each half second";
  drawLineChart("benchmark-death-and-repair", title, ["gets", "puts"], steps);
  const conditions =
    `Measured on ${new Date().toISOString().slice(0, 10)} in one run, with ` +
    `${keys.toLocaleString("en-US")} keys and ${perSecond.toLocaleString("en-US")} requests per ` +
    `second.\n${machineAndVersions([])}`;
  replaceResults("healing", [formatHealing(result), conditions]);
}
