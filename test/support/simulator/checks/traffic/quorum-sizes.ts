/**
 * Converts consistency levels to node counts for the checkers. This deliberately duplicates the
 * core's logic, because a checker that reused it would share its bugs.
 */
import type { Key } from "#src/core/model/keys/key.ts";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import type { Level } from "#src/core/protocol/requests.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";

/** The least number of a key's replicas that took part: in total, and then in each region. */
export type ReplicaCounts = readonly number[];

/** A quorum that an operation had to reach, in one region or (`undefined`) among all replicas. */
export interface Quorum {
  readonly region: string | undefined;
  readonly needed: number;
  /** How many of those had to be primary replicas. */
  readonly primaries: number;
}

/** Whether fallbacks may count toward the quorums of a request in this bucket. */
export function isSloppy(run: RunView, key: Key, bucket: SimulatedBucket): boolean {
  if (bucket === "linearizable") return false;
  const quorums = run.layout.catalogue.of(key)?.quorums;
  return quorums === undefined ? bucket !== "strict" : quorums === "sloppy";
}

/** Returns the quorums that had to hold this write before it was acknowledged. */
export function writeQuorumsOf(run: RunView, entry: HistoryEntry): readonly Quorum[] {
  return quorumsOf(run, entry, entry.w === "default" ? run.config.w : entry.w);
}

/** Returns the replicas that had to respond to this read, except for `hinted` of them. */
export function replicasRead(run: RunView, entry: HistoryEntry, hinted = 0): ReplicaCounts {
  const level = entry.r === "default" ? run.config.r : entry.r;
  const quorums = quorumsOf(run, entry, level);
  return countsOf(run, entry.key, quorums, ({ needed }) => needed - hinted);
}

/**
 * Returns the replicas that held this write when it was acknowledged. Replicas covered by a
 * fallback do not count; `ack-durability.ts` verifies those hints.
 */
export function replicasWritten(run: RunView, entry: HistoryEntry): ReplicaCounts {
  return countsOf(run, entry.key, writeQuorumsOf(run, entry), ({ needed, primaries }) => {
    return Math.max(primaries, needed - hintedCount(entry));
  });
}

/**
 * Returns the replicas that, according to the receipt, hold the write durably or hold exactly the
 * record that the read returned. Incoming replicas follow them in the bit mask and are excluded,
 * because they do not serve reads yet. The bits of an earlier epoch cannot be assigned to regions.
 */
export function replicasStored(run: RunView, { key, receipt }: HistoryEntry): ReplicaCounts {
  const { layout } = run;
  const stored = run.replicas(key).filter((_, index) => ((receipt?.stored ?? 0) >>> index) & 1);
  const isCurrent = receipt?.epoch === layout.epochOf(layout.partitioner.of(key));
  const known = isCurrent ? stored : [];
  const inRegion = (name: string): number =>
    known.filter((node) => layout.regionOf(node) === name).length;
  return [stored.length, ...layout.regions.map(inRegion)];
}

/** Whether two operations on the key must have a replica in common. */
export function overlap(run: RunView, key: Key, one: ReplicaCounts, other: ReplicaCounts): boolean {
  return scopesOf(run).some((region, at) => one[at]! + other[at]! > sizeOf(run, key, region));
}

/** Returns the number of replicas covered by fallbacks. A read that used any has no guarantees. */
export function hintedCount(entry: HistoryEntry): number {
  let count = 0;
  for (let rest = entry.receipt?.hinted ?? 0; rest !== 0; rest >>>= 1) count += rest & 1;
  return count;
}

export function resolveLevel(level: Exclude<Level, "default">, replicas: number): number {
  if (level === "one" || level === "local-one") return 1;
  if (level === "all") return replicas;
  return typeof level === "number" ? level : Math.floor(replicas / 2) + 1;
}

/** A session uses at least a majority, even if its level is lower, and only primary replicas. */
function quorumsOf(
  run: RunView,
  { key, bucket, session, region: own }: HistoryEntry,
  level: Exclude<Level, "default">,
): readonly Quorum[] {
  const isLocal = level === "local-one" || level === "local-quorum";
  const regions = run.layout.regions.filter((name) => {
    return level === "each-quorum" || (isLocal && name === own);
  });
  return (regions.length === 0 ? [undefined] : regions).map((region) => {
    const size = sizeOf(run, key, region);
    const needed = Math.max(resolveLevel(level, size), session ? resolveLevel("quorum", size) : 1);
    const primaries = session || !isSloppy(run, key, bucket) ? needed : 1;
    return { region, needed, primaries };
  });
}

function countsOf(
  run: RunView,
  key: Key,
  quorums: readonly Quorum[],
  countOf: (quorum: Quorum) => number,
): ReplicaCounts {
  const total = quorums.reduce((sum, quorum) => sum + countOf(quorum), 0);
  return scopesOf(run).map((region) => {
    const own = quorums.find((quorum) => quorum.region === region);
    // The other regions can account for only so many of the total.
    const implied = total - (sizeOf(run, key, undefined) - sizeOf(run, key, region));
    return own === undefined ? Math.max(0, implied) : countOf(own);
  });
}

function scopesOf(run: RunView): readonly (string | undefined)[] {
  return [undefined, ...run.layout.regions];
}

function sizeOf(run: RunView, key: Key, region: string | undefined): number {
  const replicas = run.replicas(key);
  if (region === undefined) return replicas.length;
  return replicas.filter((node) => run.layout.regionOf(node) === region).length;
}
