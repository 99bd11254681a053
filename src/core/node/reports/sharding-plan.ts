/**
 * Estimates whether the members have room to shard a group.
 *
 *     every member has room for its share of the copy ───────────▶ move
 *     the members without the group have room for everything ────▶ isolate the group, then move
 *     they do not ───────────────────────────────────────────────▶ add nodes
 *
 * The estimate assumes that the keys of the group spread evenly over the partitions. If it is
 * wrong, a member that runs out of space cancels the move.
 */
import { keyspace } from "../../model/keys/key.ts";
import { type NodeId, nodeOf } from "../../model/node-id.ts";
import type { DataSize } from "../../model/ring/changes/plan-report.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { targetLayoutOf, withIsolation } from "../../model/ring/placement/desired-layout.ts";
import { regionsOf } from "../../model/ring/regions.ts";
import { estimateMove } from "./move-estimate.ts";
import type { NodeStatus } from "./status.ts";

/** A copy may fill this share of the memory for rows. The rest is for the writes of clients. */
export const COPY_MEMORY_SHARE = 0.8;
/** What the log engine stores with each row, in its segment and in the segment's index. */
const DISK_BYTES_PER_ROW = 48;
/** The members must have this much more room than the estimate, because keys differ. */
const MARGIN = 1.05;
/** The advice has a larger margin, because the placement rounds the share of each node. */
const ADVICE_MARGIN = 1.1;
/** A move has at least this share of the speed of a join. */
const MOVE_SPEED = 0.6;

export type MemberSpace = Pick<
  NodeStatus,
  "keys" | "bytes" | "memory" | "lastTransfer" | "grouped"
> & {
  /** The free space of the member's share of its disk. It is infinite without a data directory. */
  readonly diskFreeBytes: number;
};

export interface ClusterSpace {
  readonly layout: Layout;
  /** It has every member. */
  readonly members: ReadonlyMap<NodeId, MemberSpace>;
  readonly partitions: readonly DataSize[];
}

export interface ShardingPlan {
  /** The size of one replica of the group. */
  readonly size: DataSize;
  /** Whether the group's owners lack room, and must first hand over their other partitions. */
  readonly needsIsolation: boolean;
  /** The nodes to add in each region, if they are like the group's owners. */
  readonly nodesNeeded: number;
  /** The most that one member receives. */
  readonly incomingBytesMax: number;
  readonly etaMs: number;
}

/** The group must have a bucket that is not sharded. */
export function planSharding(space: ClusterSpace, group: string): ShardingPlan {
  const { layout, members, partitions } = space;
  const buckets = layout.catalogue
    .bucketsOf(group)
    .filter((each) => !layout.catalogue.isSharded(each));
  const partition = layout.partitioner.groupPartitionOf(keyspace(buckets[0]!, "plain"))!;
  const bytesOn = (id: NodeId): number =>
    sum(
      members.get(id)!.grouped.map(({ bucket, bytes }) => (buckets.includes(bucket) ? bytes : 0)),
    );
  const whole = partitions[partition]!;
  const bytes = Math.max(...layout.owners(partition).map(bytesOn));
  const size = { keys: Math.round(whole.keys * Math.min(1, bytes / (whole.bytes || 1))), bytes };
  const copy = { partition, size };
  const isolated = withIsolation(layout, group, true);
  const target = [layout, isolated].find((each): each is Layout => {
    return !("problem" in each) && membersWithoutRoom(space, each, copy).length === 0;
  });
  const gains = [...gainsOf(space, target ?? layout, copy)];
  const nodes = gains.map(([id, gain]) => ({
    id,
    gained: 0,
    incomingBytes: gain.bytes / MOVE_SPEED,
  }));
  const transfers = new Map([...members].map(([id, { lastTransfer }]) => [id, lastTransfer]));
  return {
    size,
    needsIsolation: target !== layout,
    nodesNeeded: target === undefined ? nodesNeededFor(space, partition) : 0,
    incomingBytesMax: Math.round(Math.max(0, ...gains.map(([, gain]) => gain.bytes))),
    etaMs: estimateMove({ nodes }, transfers).etaMs,
  };
}

/** The rows of a partition that are spread over all partitions. */
interface Copy {
  readonly partition: number;
  readonly size: DataSize;
}

/** Returns the members that lack room for what they receive on the way to the target layout. */
export function membersWithoutRoom(
  space: ClusterSpace,
  target: Layout,
  copy?: Copy,
): readonly NodeId[] {
  return [...gainsOf(space, target, copy)].flatMap(([id, gain]) => {
    const { memory, diskFreeBytes } = space.members.get(id)!;
    const memoryRoom = memory.rowBytesMax * COPY_MEMORY_SHARE - memory.rowBytes;
    return gain.bytes > 0 && MARGIN * shareOf(space, gain, memoryRoom, diskFreeBytes) > 1 ? id : [];
  });
}

function gainsOf(
  { layout, partitions }: ClusterSpace,
  target: Layout,
  copy?: Copy,
): ReadonlyMap<NodeId, DataSize> {
  const gains = new Map<NodeId, DataSize>();
  const add = (id: NodeId, { keys, bytes }: DataSize, share: number): void => {
    const before = gains.get(id) ?? { keys: 0, bytes: 0 };
    gains.set(id, { keys: before.keys + keys * share, bytes: before.bytes + bytes * share });
  };
  for (const [partition, size] of partitions.entries()) {
    for (const id of target.nextOwners(partition)) {
      if (!layout.isOwner(id, partition)) add(id, size, 1);
      // The rows that keep their partition are not copied.
      if (copy !== undefined && copy.partition !== partition) {
        add(id, copy.size, 1 / partitions.length);
      }
    }
  }
  return gains;
}

/** Returns the share of the memory or the disk that rows of this size take, whichever is more. */
function shareOf(
  space: ClusterSpace,
  size: DataSize,
  memoryBytes: number,
  diskBytes: number,
): number {
  // An empty member cannot tell how much memory a row takes, so the fullest one does.
  const fullest = [...space.members.values()].reduce((one, other) =>
    other.bytes > one.bytes ? other : one,
  );
  const memory = (size.bytes * fullest.memory.rowBytes) / Math.max(1, fullest.bytes);
  return Math.max(memory / Math.max(0, memoryBytes), diskBytesOf(size) / diskBytes);
}

/** The nodes without the group must hold every row of the cluster. */
function nodesNeededFor(space: ClusterSpace, partition: number): number {
  const { layout, members, partitions } = space;
  const all = {
    keys: sum(partitions.map(({ keys }) => keys)),
    bytes: sum(partitions.map(({ bytes }) => bytes)),
  };
  // Nodes of the same weight get the same share, so the smallest one sets the limit.
  const share = Math.max(
    ...Array.from(members.values(), (each) => {
      const memoryBytes = each.memory.rowBytesMax * COPY_MEMORY_SHARE;
      return shareOf(space, all, memoryBytes, each.diskFreeBytes + diskBytesOf(each));
    }),
  );
  const target = targetLayoutOf(layout);
  const counts = regionsOf(target.nodes, target).map(({ nodes, replicas }) => {
    const processes = Math.min(...nodes.map((node) => node.processes ?? 1));
    const needed = Math.max(replicas, Math.ceil((ADVICE_MARGIN * share * replicas) / processes));
    const owners = layout.owners(partition).map(nodeOf);
    return needed - nodes.filter(({ id }) => !owners.includes(id)).length;
  });
  return Math.max(1, ...counts);
}

function diskBytesOf({ keys, bytes }: DataSize): number {
  return bytes + keys * DISK_BYTES_PER_ROW;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
