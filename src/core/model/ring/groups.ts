/**
 * The placement of groups. All keys of the buckets in a group have one partition. `bucket-move.ts`
 * has the steps with which a bucket joins or leaves a group.
 */
import { hash32OfString } from "../../base/hashes/hash.ts";
import { type Catalogue, DATABASES, databaseBucket, databaseOf } from "../buckets/catalogue.ts";
import { keyspace } from "../keys/key.ts";
import type { Layout } from "./layout.ts";
import type { NodeId } from "../node-id.ts";

export interface GroupedBucket {
  readonly bucket: string;
  readonly partition: number;
}

/** Returns the buckets that have the setting `group`. */
export function declaredGrouped(layout: Layout): GroupedBucket[] {
  return allGrouped(layout).filter(({ bucket }) => layout.catalogue.get(bucket)?.group);
}

/** Like `declaredGrouped`, and includes the Redis databases that are in their own group. */
export function allGrouped({ catalogue, partitioner }: Layout): GroupedBucket[] {
  const databases = Array.from({ length: DATABASES }, (_, database) => databaseBucket(database));
  const names = new Set([...databases, ...catalogue.entries.map(([bucket]) => bucket)]);
  return [...names].flatMap((bucket) => {
    const partition = partitioner.groupPartitionOf(keyspace(bucket, "plain"));
    return partition === undefined ? [] : [{ bucket, partition }];
  });
}

/** Whether the keys of a bucket would be in other partitions in this group, or without a group. */
export function movesKeys(
  catalogue: Catalogue,
  bucket: string,
  group: string | undefined,
): boolean {
  if (catalogue.isSharded(bucket) !== (group === undefined)) return true;
  const partition = partitionOfGroup(catalogue, group);
  return partition !== undefined && partition !== catalogue.placements.get(bucket)?.partition;
}

/** Returns the partition to which a bucket must move, or undefined if it becomes sharded. */
export function partitionFor(
  layout: Layout,
  bucket: string,
  group: string | undefined,
): number | undefined {
  if (group === undefined) return undefined;
  const database = databaseOf(bucket);
  if (database !== undefined) return layout.partitioner.partitionOfDatabase(database);
  return partitionOfGroup(layout.catalogue, group) ?? choosePartition(layout, bucket);
}

/** A bucket that is moving into a group counts, so that all others follow it. */
function partitionOfGroup(catalogue: Catalogue, group: string | undefined): number | undefined {
  if (group === undefined) return undefined;
  const member = catalogue.entries.find(([, each]) => each.group === group && !each.sharded);
  if (member !== undefined) return catalogue.placementOf(member[0]).partition;
  const moves = [...catalogue.moves.values()];
  return moves.find((move) => move.group === group && move.partition !== undefined)?.partition;
}

/**
 * Chooses the partition whose coordinator has the fewest grouped buckets for its weight, and then
 * the one whose replicas have the fewest. If it can, it leaves each bucket a partition of its own.
 */
function choosePartition(layout: Layout, bucket: string): number {
  const { partitionCount } = layout;
  const [coordinated, held] = [new Map<NodeId, number>(), new Map<NodeId, number>()];
  const residents = new Array<number>(partitionCount).fill(0);
  const arriving = [...layout.catalogue.moves.values()].flatMap(({ partition }) => {
    return partition === undefined ? [] : [{ partition }];
  });
  for (const { partition } of [...allGrouped(layout), ...arriving]) residents[partition]! += 1;
  for (const { partition } of [...declaredGrouped(layout), ...arriving]) {
    const owners = layout.owners(partition);
    coordinated.set(owners[0]!, (coordinated.get(owners[0]!) ?? 0) + 1);
    for (const id of owners) held.set(id, (held.get(id) ?? 0) + 1);
  }
  const loadOf = (counts: ReadonlyMap<NodeId, number>, id: NodeId): number =>
    ((counts.get(id) ?? 0) + 1) / layout.node(id)!.weight;
  const first = hash32OfString(bucket, 0) >>> 0;
  const candidates = residents.map((_, step) => {
    const partition = (first + step) % partitionCount;
    const owners = layout.owners(partition);
    const replicas = owners.reduce((sum, id) => sum + loadOf(held, id), 0);
    return { partition, coordinator: loadOf(coordinated, owners[0]!), replicas };
  });
  return candidates.sort((one, other) => {
    return (
      one.coordinator - other.coordinator ||
      one.replicas - other.replicas ||
      residents[one.partition]! - residents[other.partition]!
    );
  })[0]!.partition;
}
