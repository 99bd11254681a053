/**
 * Simulates growing from three to five nodes under steady load, with one CPU per node, and measures
 * client latency.
 *
 *     n1 n2 n3  ──▶  + n4 n5
 *     p99   ▂▂▂▂▂▂▃▂▃▂▂▃▂▂▂▂▂▂     throttled transfers leave capacity for clients
 *           ▂▂▂▂▂▂█▇██▇█▂▂▂▂▂▂     unthrottled transfers
 */
import { Random } from "#src/core/base/random.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { type LoadStats, SteadyLoad } from "./steady-load.ts";

export interface ScaleOutOptions {
  readonly seed: number;
  readonly perSecond: number;
  readonly valueBytes: number;
}

export interface ScaleOutResult {
  readonly before: LoadStats;
  readonly during: LoadStats;
}

/** Each input takes 0.1 ms, five times as long as on a real node. */
const SLOWDOWN = 2;
const KEYS = 4_000;
const PUTS_PER_MS = 10;
const WARMUP_MS = 3_000;
const BEFORE_MS = 10_000;
/** The load pauses between the two measurements. It must resume before the change starts. */
const RESUME_MS = 50;
const SCALE_OUT_TIMEOUT_MS = 60_000;

export function scaleOutScenario(options: ScaleOutOptions): ScaleOutResult {
  const { seed, perSecond, valueBytes } = options;
  const sim = new Simulation({ seed, nodes: 5, members: 3 });
  sim.runFor(WARMUP_MS);
  const loader = sim.client("filler");
  for (let key = 0; key < KEYS; key++) {
    loader.put(`k${key}`, "v".repeat(valueBytes));
    if (key % PUTS_PER_MS === 0) sim.runFor(1);
  }
  sim.runFor(WARMUP_MS);
  for (const name of sim.nodes) sim.node(name).slow(SLOWDOWN);
  const random = new Random(seed).fork("growth");
  const load = new SteadyLoad(sim, { random, perSecond, keys: KEYS, valueBytes });
  const before = load.during(BEFORE_MS);
  sim.after(RESUME_MS, () => sim.changeMembers(sim.nodes, sim.nodes[0]!, () => {}));
  const isScaledOut = (): boolean =>
    sim.members.length === sim.nodes.length && sim.layout.change === undefined;
  const during = load.until(isScaledOut, { within: SCALE_OUT_TIMEOUT_MS });
  return { before, during };
}
