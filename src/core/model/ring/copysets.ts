/**
 * Says which members can have the only copies of an acknowledged write. Change feeds, backups and
 * expiry go on without any other members.
 */
import type { DeclaredLevel } from "../buckets/catalogue.ts";
import { keyspace } from "../keys/key.ts";
import type { Layout } from "./layout.ts";
import { isLocalLevel, levelCount } from "../buckets/level.ts";
import { type NodeId, nodeOf } from "../node-id.ts";

/** Members of which any `copies` nodes can acknowledge a write. */
export interface Copyset {
  readonly members: readonly NodeId[];
  readonly copies: number;
  /** Set for the copyset of sloppy quorums, which has all members. */
  readonly isSloppy: boolean;
}

/**
 * Returns the distinct copysets of a bucket, or of one of its partitions. `w` is the default of the
 * nodes. The co-owners of a moving partition form none, because its writes need the owners too.
 */
export function copysetsOf(
  layout: Layout,
  bucket: string,
  w: DeclaredLevel,
  partition: number | undefined = layout.partitioner.groupPartitionOf(keyspace(bucket, "plain")),
): readonly Copyset[] {
  const { catalogue } = layout;
  const { isLinearizable, isSloppy } = catalogue.rules(bucket);
  const level = isLinearizable ? "quorum" : (catalogue.get(bucket)?.w ?? w);
  const sets = replicaSets(layout, level, partition);
  return isSloppy ? withFallbacks(layout, sets) : sets;
}

function replicaSets(
  layout: Layout,
  level: DeclaredLevel,
  partition: number | undefined,
): readonly Copyset[] {
  const ownerLists =
    partition === undefined
      ? new Set(Array.from(layout.epochs, (_, each) => layout.owners(each)))
      : [layout.owners(partition)];
  const sets = new Map<string, Copyset>();
  for (const owners of ownerLists) {
    const groups =
      isLocalLevel(level) && layout.regions.length > 1
        ? layout.regions.map((name) => owners.filter((id) => layout.regionOf(id) === name))
        : [owners];
    for (const group of groups.filter(({ length }) => length > 0)) {
      const members = group.toSorted();
      const majority = levelCount("quorum", members.length)!;
      const copies = Math.min(levelCount(level, members.length) ?? majority, majority);
      sets.set(members.join(), { members, copies, isSloppy: false });
    }
  }
  return [...sets.values()];
}

/** Adds the copyset of sloppy quorums, in which any member can be a fallback. */
function withFallbacks({ nodes }: Layout, sets: readonly Copyset[]): readonly Copyset[] {
  const copies = Math.min(...sets.map((set) => set.copies));
  return [...sets, { members: nodes.map(({ id }) => id), copies, isSloppy: true }];
}

/**
 * Returns the copysets for a backup of all buckets, which are those of linearizable buckets. The
 * settings of a Dynamo bucket must not stop that backup. See `feed/incomplete-buckets.ts`.
 */
export function majorityCopysets(layout: Layout): readonly Copyset[] {
  return replicaSets(layout, "quorum", undefined);
}

/**
 * Returns the missing members that may have a write which no other member has. The `replaced`
 * members have lost their partitions while they were silent, and still count as owners.
 */
export function neededMembers(
  sets: readonly Copyset[],
  missing: readonly NodeId[],
  replaced: readonly NodeId[] = [],
): readonly NodeId[] {
  // Even a sloppy quorum includes an owner.
  const lacksOwner = sets.some(({ members, isSloppy }) => {
    return !isSloppy && members.some((id) => missing.includes(id));
  });
  if (!lacksOwner && !replaced.some((id) => missing.includes(id))) return [];
  const needed = sets.flatMap(({ members, copies }) => {
    const absent = missing.filter((id) => members.includes(id));
    if (absent.length < copies) return [];
    return new Set(absent.map(nodeOf)).size < copies ? [] : absent;
  });
  return missing.filter((id) => needed.includes(id));
}

/**
 * Returns the member that removes the expired values of a partition. Another owner stands in for
 * the preferred coordinator only if it reaches a majority of the owners.
 */
export function expiryLeaderOf(
  layout: Layout,
  partition: number,
  isUp: (member: NodeId) => boolean,
): NodeId {
  const owners = layout.owners(partition);
  const up = owners.filter(isUp);
  return 2 * up.length > owners.length ? up[0]! : owners[0]!;
}
