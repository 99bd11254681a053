/**
 * Runs in which every bucket is a small cache, for `gramme sim --cache`.
 *
 *     drawn from the seed   network, storage, clients, fault kinds and rates
 *     overridden            each bucket has room for about a third of its keys; no data loss, so
 *                           an eviction that one replica has stored must be permanent
 */
import type { RunOptions } from "./swarm.ts";

const KEYS_PER_BUCKET = 9;
/** About three rows of the workload. */
const LIMITS = [{ maxKeys: 3 }, { maxBytes: 200 }] as const;

export function withCache(drawn: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = drawn;
  const buckets = workload.modes.map((mode, index) => {
    const limit = LIMITS[(workload.keys + index) % LIMITS.length]!;
    return [mode, { ...limit, policy: "lru" }] as const;
  });
  return {
    ...drawn,
    simulation: { ...simulation, buckets: Object.fromEntries(buckets) },
    workload: { ...workload, keys: KEYS_PER_BUCKET * workload.modes.length },
    nemesis: { ...nemesis, dataLossNodes: 0, diskSwaps: undefined, damage: undefined },
  };
}

export function isCacheRun({ simulation }: RunOptions): boolean {
  return Object.values(simulation.buckets ?? {}).some(({ policy }) => policy === "lru");
}
