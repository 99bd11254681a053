/**
 * Runs in which every bucket is a small cache, for `npm run sim -- --cache`.
 *
 *     drawn from the seed   network, storage, clients, fault kinds and rates
 *     overridden            each bucket has room for about a third of its keys; no data loss, so
 *                           an eviction that one replica has stored must be permanent
 */
import type { RunOptions } from "./swarm.ts";

const KEYS_PER_BUCKET = 9;
/** The keys of the current groups of commands just fit. */
const KEYS_WITH_COMMANDS = 12;
/** About three rows of the workload. */
const LIMITS = [{ maxKeys: 3 }, { maxBytes: 200 }] as const;

export function withCache(drawn: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = drawn;
  const buckets = workload.buckets.map((bucket, index) => {
    const limit = LIMITS[(workload.keys + index) % LIMITS.length]!;
    const room = drawn.commands === undefined ? limit : { maxKeys: KEYS_WITH_COMMANDS };
    return [bucket, { ...simulation.buckets?.[bucket], ...room, policy: "lru" }] as const;
  });
  return {
    ...drawn,
    simulation: { ...simulation, buckets: Object.fromEntries(buckets) },
    workload: { ...workload, keys: KEYS_PER_BUCKET * workload.buckets.length },
    nemesis: { ...nemesis, dataLossNodes: 0, diskSwaps: undefined, damage: undefined },
  };
}

export function isCacheRun({ simulation }: RunOptions): boolean {
  return Object.values(simulation.buckets ?? {}).some(({ policy }) => policy === "lru");
}
