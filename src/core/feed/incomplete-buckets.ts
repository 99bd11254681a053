/**
 * Finds the Dynamo buckets of which a backup of all buckets may lack acknowledged writes.
 *
 * Such a backup needs only a majority of the owners of each partition, as linearizable buckets do.
 * A write with a weak quorum can be only on the nodes that it has done without. A bucket is
 * therefore incomplete if the backup lacks as many nodes at once as can acknowledge its writes.
 */
import { type DeclaredLevel, DEFAULT_BUCKET } from "../model/buckets/catalogue.ts";
import { type NodeId, nodeOf } from "../model/node-id.ts";
import { copysetsOf } from "../model/ring/copysets.ts";
import type { Layout } from "../model/ring/layout.ts";

/** The period after `from` and up to `to`, of which a reader lacks the entries of a member. */
export interface MissingEntries {
  readonly member: NodeId;
  readonly from: number;
  readonly to: number;
}

/** A bucket with a weak quorum, and the fewest nodes that can acknowledge one of its writes. */
export type WeakQuorum = readonly [bucket: string, copies: number];

/** `w` is the default of the nodes. */
export function weakQuorumsOf(layout: Layout, w: DeclaredLevel): readonly WeakQuorum[] {
  const buckets = new Set([DEFAULT_BUCKET, ...layout.catalogue.entries.map(([name]) => name)]);
  return [...buckets].flatMap((bucket): WeakQuorum[] => {
    // All partitions have the same number of owners, so the first one stands for the others.
    const sets = copysetsOf(layout, bucket, w, 0);
    const copies = Math.min(...sets.map((set) => set.copies));
    const isWeak = sets.some(({ isSloppy }) => isSloppy) || 2 * copies <= layout.owners(0).length;
    return isWeak ? [[bucket, copies]] : [];
  });
}

/** Returns the highest number of nodes whose entries are missing at one time, up to `until`. */
export function countMissingNodes(periods: readonly MissingEntries[], until: number): number {
  const edges = periods.flatMap(({ member, from, to }) => {
    const start = { node: nodeOf(member), time: from, step: 1 };
    return from < Math.min(to, until) ? [start, { ...start, time: to, step: -1 }] : [];
  });
  edges.sort((left, right) => left.time - right.time || left.step - right.step);
  const open = new Map<string, number>();
  let most = 0;
  for (const { node, step } of edges) {
    open.set(node, (open.get(node) ?? 0) + step);
    if (open.get(node) === 0) open.delete(node);
    most = Math.max(most, open.size);
  }
  return most;
}

export function incompleteBuckets(quorums: readonly WeakQuorum[], missingNodes: number): string[] {
  return [...new Set(quorums.flatMap(([bucket, copies]) => (copies > missingNodes ? [] : bucket)))];
}
