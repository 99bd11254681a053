/**
 * Runs in which a client adds to a few counters alongside the normal workload.
 *
 *     drawn from the seed   network, clients, fault kinds and rates
 *     overridden            no data loss, so every addition acknowledged at quorum must survive
 */
import { keyIn } from "../cluster/clients.ts";
import { counters } from "../checks/counters.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import { Random } from "../../core/base/random.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { RunResult } from "./run.ts";
import { runSeed } from "./run.ts";
import type { Simulation } from "../cluster/simulation.ts";
import { drawRun, withModel } from "./swarm.ts";

const COUNTERS = ["count-0", "count-1", "count-2"];
/** This many powers of two can be summed without rounding. */
const ADDITIONS_MAX = 50;
const POWERS = [1];
while (POWERS.length < ADDITIONS_MAX) POWERS.push(2 * POWERS.at(-1)!);
const PAUSE_MS_MEAN = 40;
const OPERATIONS_MAX = 300;
const REPAIR_EVERY_MS = 1_000;

export function runCounters(seed: number): RunResult {
  const drawn = withModel(drawRun(seed));
  const { workload, nemesis } = drawn;
  const options = {
    ...drawn,
    workload: { ...workload, operationsMax: Math.min(workload.operationsMax, OPERATIONS_MAX) },
    nemesis: { ...nemesis, dataLossNodes: 0, diskSwaps: undefined },
  };
  const additions = new Map<Key, ClientOperation[]>();
  return runSeed(seed, options, {
    prepare: (sim) => addAtRandom(sim, new Random(seed).fork("counts"), additions),
    checkers: [(run) => counters(run, additions)],
  });
}

function addAtRandom(
  sim: Simulation,
  random: Random,
  additions: Map<Key, ClientOperation[]>,
): void {
  const client = sim.client("counting", { w: "quorum", retries: 3 });
  const add = (): void => {
    if (sim.phase !== "safety") return;
    const counter = random.pick(COUNTERS);
    const key = keyIn("overwrite", counter);
    const before = additions.get(key) ?? [];
    if (before.length === ADDITIONS_MAX) return;
    additions.set(key, [...before, client.add(counter, POWERS[before.length]!)]);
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
