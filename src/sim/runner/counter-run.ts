/**
 * Runs in which a client adds to a few counters alongside the normal workload.
 *
 *     drawn from the seed   network, clients, fault kinds and rates
 *     overridden            no data loss, so every addition acknowledged at quorum must survive
 */
import type { Random } from "../../core/base/random.ts";
import type { Simulation } from "../cluster/simulation.ts";
import { type RunOptions, withModel } from "./swarm.ts";

const COUNTERS = ["count-0", "count-1", "count-2"];
/** This many powers of two can be summed without rounding. */
const ADDITIONS_MAX = 50;
const POWERS = [1];
while (POWERS.length < ADDITIONS_MAX) POWERS.push(2 * POWERS.at(-1)!);
const PAUSE_MS_MEAN = 40;
const OPERATIONS_MAX = 300;
const REPAIR_EVERY_MS = 1_000;

export function withCounters(drawn: RunOptions): RunOptions {
  const { workload, nemesis, ...others } = withModel(drawn);
  return {
    ...others,
    hasCounters: true,
    workload: { ...workload, operationsMax: Math.min(workload.operationsMax, OPERATIONS_MAX) },
    nemesis: { ...nemesis, dataLossNodes: 0, diskSwaps: undefined },
  };
}

export function startCounting(sim: Simulation, random: Random): void {
  const client = sim.client("counting", { w: "quorum", retries: 3 });
  const additions = new Map<string, number>();
  const add = (): void => {
    if (sim.phase !== "safety") return;
    const counter = random.pick(COUNTERS);
    const before = additions.get(counter) ?? 0;
    if (before === ADDITIONS_MAX) return;
    additions.set(counter, before + 1);
    client.add(counter, POWERS[before]!);
    sim.after(random.exponential(PAUSE_MS_MEAN), add);
  };
  sim.after(0, add);
  sim.after(0, () => repair(sim));
}

/** Triggers read repair, which makes replicas converge sooner than anti-entropy does. */
function repair(sim: Simulation): void {
  if (sim.phase === "done") return;
  const reader = sim.client("repair");
  if (sim.phase === "liveness") for (const counter of COUNTERS) reader.get(counter, { r: "all" });
  sim.after(REPAIR_EVERY_MS, () => repair(sim));
}
