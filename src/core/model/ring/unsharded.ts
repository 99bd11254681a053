/**
 * The placement of unsharded buckets, whose keys all have one partition. The buckets of a group
 * have the same one. `bucket-move.ts` has the steps with which a placement changes.
 */
import { hash32OfString } from "../../base/hashes/hash.ts";
import { type Catalogue, DATABASES, databaseBucket, databaseOf } from "./catalogue.ts";
import { keyspace } from "./key.ts";
import type { Layout } from "./layout.ts";
import type { NodeId } from "./node-id.ts";

export interface UnshardedBucket {
  readonly bucket: string;
  readonly partition: number;
}

/** The settings that decide the partitions of a bucket's keys. */
export interface PlacementSettings {
  readonly sharded: boolean;
  readonly group?: string | undefined;
}

/** Returns the buckets that are declared with `sharded: false`. */
export function declaredUnsharded(layout: Layout): UnshardedBucket[] {
  return allUnsharded(layout).filter(
    ({ bucket }) => layout.catalogue.get(bucket)?.sharded === false,
  );
}

/** Like `declaredUnsharded`, and includes the buckets of unsharded Redis databases. */
export function allUnsharded({ catalogue, partitioner }: Layout): UnshardedBucket[] {
  const databases = Array.from({ length: DATABASES }, (_, database) => databaseBucket(database));
  const names = new Set([...databases, ...catalogue.entries.map(([bucket]) => bucket)]);
  return [...names].flatMap((bucket) => {
    const partition = partitioner.unshardedPartitionOf(keyspace(bucket, "plain"));
    return partition === undefined ? [] : [{ bucket, partition }];
  });
}

/** Whether the keys of a bucket would be in other partitions with these settings. */
export function movesKeys(
  catalogue: Catalogue,
  bucket: string,
  wanted: PlacementSettings,
): boolean {
  if (catalogue.isSharded(bucket) !== wanted.sharded) return true;
  const partition = partitionOfGroup(catalogue, wanted.group);
  return partition !== undefined && partition !== catalogue.placements.get(bucket)?.partition;
}

export function placementSettingsOf(catalogue: Catalogue, bucket: string): PlacementSettings {
  return { sharded: catalogue.isSharded(bucket), group: catalogue.get(bucket)?.group };
}

/** Returns the partition to which a bucket must move, or undefined if it becomes sharded. */
export function partitionFor(
  layout: Layout,
  bucket: string,
  { sharded, group }: PlacementSettings,
): number | undefined {
  if (sharded) return undefined;
  const database = databaseOf(bucket);
  if (database !== undefined) return layout.partitioner.partitionOfDatabase(database);
  return partitionOfGroup(layout.catalogue, group) ?? choosePartition(layout, bucket);
}

/** A bucket that is moving into a group counts, so that all others follow it. */
function partitionOfGroup(catalogue: Catalogue, group: string | undefined): number | undefined {
  if (group === undefined) return undefined;
  const member = catalogue.entries.find(([, settings]) => settings.group === group);
  if (member !== undefined) return catalogue.placementOf(member[0]).partition;
  return [...catalogue.moves.values()].find((move) => move.group === group)?.partition;
}

/**
 * Chooses the partition whose coordinator has the fewest unsharded buckets for its weight, and then
 * the one whose replicas have the fewest. If it can, it leaves each bucket a partition of its own.
 */
function choosePartition(layout: Layout, bucket: string): number {
  const { partitionCount } = layout;
  const [coordinated, held] = [new Map<NodeId, number>(), new Map<NodeId, number>()];
  const residents = new Array<number>(partitionCount).fill(0);
  const arriving = [...layout.catalogue.moves.values()].flatMap(({ partition }) => {
    return partition === undefined ? [] : [{ partition }];
  });
  for (const { partition } of [...allUnsharded(layout), ...arriving]) residents[partition]! += 1;
  for (const { partition } of [...declaredUnsharded(layout), ...arriving]) {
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
