/**
 * A cluster in which one node becomes ten times as slow as the others, and what those notice who do
 * not ask it themselves.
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

/** Of the requests to the other nodes. */
export interface SlowNodeResult {
  readonly before: LoadStats;
  readonly during: LoadStats;
}

/** An input takes a node 0.1 ms, and the slow one 1 ms. */
const BASE_SLOWDOWN = 2;
const SLOW_FACTOR = 10;
const PHASE_MS = 10_000;
/** Until it is known who is slow. */
const DETECTION_MS = 2_000;
const KEYS = 200;

export function slowNodeScenario({ seed, config, perSecond }: SlowNodeOptions): SlowNodeResult {
  const sim = new Simulation({ seed, nodes: 5, config: config ?? {} });
  for (const name of sim.nodes) sim.node(name).slow(BASE_SLOWDOWN);
  sim.runFor(DETECTION_MS);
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
