/**
 * Simulates one node becoming ten times slower, and measures clients that use the default bucket
 * through the other nodes.
 */
import { Random } from "#src/core/base/random.ts";
import type { NodeConfig } from "#src/core/protocol/config.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { type LoadStats, SteadyLoad } from "./steady-load.ts";

export interface SlowNodeOptions {
  readonly seed: number;
  readonly config?: Partial<NodeConfig>;
  readonly perSecond: number;
}

/** Statistics of the requests sent to the other nodes. */
export interface SlowNodeResult {
  readonly before: LoadStats;
  readonly during: LoadStats;
}

/** Each input takes 0.1 ms, or 1 ms on the slow node. */
const BASE_SLOWDOWN = 2;
const SLOW_FACTOR = 10;
const PHASE_MS = 10_000;
/** Time for the nodes to detect the slow peer. */
const DETECTION_MS = 10_000;
const KEYS = 200;

export function slowNodeScenario({ seed, config, perSecond }: SlowNodeOptions): SlowNodeResult {
  const sim = new Simulation({ seed, nodes: 5, config: config ?? {} });
  for (const name of sim.nodes) sim.node(name).slow(BASE_SLOWDOWN);
  sim.runFor(2_000);
  const random = new Random(seed).fork("slow node");
  const slow = sim.nodes.at(-1)!;
  const load = new SteadyLoad(sim, {
    random,
    perSecond,
    keys: KEYS,
    valueBytes: 10,
    excludedNodes: [slow],
  });
  const before = load.during(PHASE_MS);
  sim.node(slow).slow(BASE_SLOWDOWN * SLOW_FACTOR);
  load.during(DETECTION_MS);
  return { before, during: load.during(PHASE_MS) };
}
