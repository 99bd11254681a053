/**
 * Three nodes that become five while clients go on as before, each node on a machine of its own,
 * and what the clients notice of it.
 *
 *     n1 n2 n3  ──▶  + n4 n5
 *     p99   ▂▂▂▂▂▂▃▂▃▂▂▃▂▂▂▂▂▂     rows move at a pace that leaves room for the clients
 *           ▂▂▂▂▂▂█▇██▇█▂▂▂▂▂▂     rows come as fast as they can
 */
import { Random } from "../../core/base/random.ts";
import type { LayoutConfig } from "../../core/cluster/rebalance/layout-config.ts";
import { Simulation } from "../cluster/simulation.ts";
import { type Answered, SteadyLoad } from "./steady-load.ts";

export interface GrowthOptions {
  readonly seed: number;
  readonly perSecond: number;
  readonly valueBytes: number;
  readonly changes?: Partial<LayoutConfig>;
}

export interface GrowthResult {
  readonly before: Answered;
  readonly while: Answered;
}

/** An input takes a node 0.1 ms: five times what it takes a real one. */
const SLOWNESS = 2;
const KEYS = 4_000;
const PUTS_PER_MS = 10;
const SETTLES_WITHIN_MS = 3_000;
const BEFORE_MS = 10_000;
const GROWS_WITHIN_MS = 60_000;

export function growthStory(options: GrowthOptions): GrowthResult {
  const { seed, perSecond, valueBytes, changes = {} } = options;
  const sim = new Simulation({ seed, nodes: 5, members: 3, changes });
  sim.runFor(SETTLES_WITHIN_MS);
  const filler = sim.client("filler");
  for (let key = 0; key < KEYS; key++) {
    filler.put(`k${key}`, "v".repeat(valueBytes));
    if (key % PUTS_PER_MS === 0) sim.runFor(1);
  }
  sim.runFor(SETTLES_WITHIN_MS);
  for (const name of sim.nodes) sim.node(name).slow(SLOWNESS);
  const random = new Random(seed).fork("growth");
  const load = new SteadyLoad(sim, { random, perSecond, keys: KEYS, valueBytes });
  const before = load.during(BEFORE_MS);
  sim.change(sim.nodes, sim.nodes[0]!, () => {});
  const isGrown = (): boolean =>
    sim.members.length === sim.nodes.length && sim.layout.change === undefined;
  const during = load.until(isGrown, { within: GROWS_WITHIN_MS });
  return { before, while: during };
}
