/**
 * The placement of unsharded buckets, whose keys all have one partition. The buckets of a group
 * have the same one.
 *
 * The partition of a key must not change while a row of that key exists anywhere. The setting
 * `sharded` therefore changes in three steps, and so does `group` if the bucket must move:
 *
 *     close the bucket ──▶ every member confirms that it has no row of it ──▶ switch and open
 *
 * A closed bucket refuses writes. Closing and switching give every partition a new epoch, so a
 * replica rejects all messages from a node that would place the keys differently. A client with an
 * old catalogue only picks the wrong node, which forwards its request. See
 * docs/internals/decisions/0069-unsharded-buckets.md.
 */
import { hash32OfString } from "../../base/hash.ts";
import {
  type BucketSettingsChange,
  type Catalogue,
  DATABASES,
  databaseBucket,
} from "./catalogue.ts";
import { checkKey, keyspace } from "./key.ts";
import { type Layout, layoutFrom } from "./layout.ts";
import type { NodeId } from "./node-id.ts";

export interface UnshardedBucket {
  readonly bucket: string;
  readonly partition: number;
}

/** The members that had no row of a bucket after it was closed at this epoch. */
export interface EmptyBucketProof {
  readonly closedAt: number;
  readonly members: readonly NodeId[];
}

/** The settings that decide the partitions of a bucket's keys. */
export interface PlacementSettings {
  readonly sharded: boolean;
  readonly group?: string | undefined;
}

type Planned = Layout | { readonly problem: string };

const IS_CHANGING = {
  problem: "sharded cannot change during a layout change: wait for it to finish",
};

/** Returns the buckets that are declared with `sharded: false`. */
export function declaredUnsharded(layout: Layout): UnshardedBucket[] {
  return allUnsharded(layout).filter(
    ({ bucket }) => layout.catalogue.get(bucket)?.sharded === false,
  );
}

/** Like `declaredUnsharded`, and includes the buckets of all Redis databases. */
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

/** Closes a bucket, unless it is closed or is where the wanted settings place it. */
export function withBucketClosed(
  layout: Layout,
  bucket: string,
  wanted: PlacementSettings,
): Planned {
  const { catalogue, epoch } = layout;
  const { partition, closedAt } = catalogue.placements.get(bucket) ?? {};
  const problem = checkKey(bucket, "any");
  if (problem !== undefined) return { problem };
  if (!movesKeys(catalogue, bucket, wanted) || closedAt !== undefined) return layout;
  if (layout.change !== undefined) return IS_CHANGING;
  return withNewEpochs(layout, catalogue.withPlacement(bucket, { partition, closedAt: epoch + 1 }));
}

/** Returns an error message if the change would move the keys of a bucket that may have some. */
export function checkSwitch(
  { catalogue, nodes }: Layout,
  bucket: string,
  change: BucketSettingsChange,
  proof: EmptyBucketProof | undefined,
): string | undefined {
  const next = catalogue.with(bucket, change);
  if ("problem" in next || !movesKeys(catalogue, bucket, placementSettingsOf(next, bucket))) {
    return undefined;
  }
  const isProven =
    proof !== undefined &&
    proof.closedAt === catalogue.placements.get(bucket)?.closedAt &&
    nodes.every(({ id }) => proof.members.includes(id));
  if (isProven) return undefined;
  return `not every member has confirmed that bucket ${bucket} is empty: repeat the change`;
}

/** Returns the next layout, with settings that move the keys of one bucket. */
export function withBucketSwitched(layout: Layout, bucket: string, settings: Catalogue): Planned {
  if (layout.change !== undefined) return IS_CHANGING;
  const { sharded, group } = placementSettingsOf(settings, bucket);
  const partition = sharded
    ? undefined
    : (partitionOfGroup(layout.catalogue, group) ?? choosePartition(layout, bucket));
  return withNewEpochs(layout, settings.withPlacement(bucket, { partition, closedAt: undefined }));
}

function partitionOfGroup(catalogue: Catalogue, group: string | undefined): number | undefined {
  if (group === undefined) return undefined;
  const member = catalogue.entries.find(([, settings]) => settings.group === group);
  return member && catalogue.placements.get(member[0])!.partition;
}

function withNewEpochs(layout: Layout, catalogue: Catalogue): Planned {
  const epoch = layout.epoch + 1;
  return layoutFrom({ ...layout.data, epoch, epochs: layout.epochs.map(() => epoch), catalogue });
}

/**
 * Chooses the partition whose coordinator has the fewest unsharded buckets for its weight, and then
 * the one whose replicas have the fewest. If it can, it leaves each bucket a partition of its own.
 */
function choosePartition(layout: Layout, bucket: string): number {
  const { partitionCount } = layout;
  const [coordinated, held] = [new Map<NodeId, number>(), new Map<NodeId, number>()];
  const residents = new Array<number>(partitionCount).fill(0);
  for (const { partition } of allUnsharded(layout)) residents[partition]! += 1;
  for (const { partition } of declaredUnsharded(layout)) {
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
