/**
 * The steps of a bucket move, which gives the keys of a bucket other partitions when its setting
 * `group` changes. Each function derives the next layout from the current one:
 *
 *     copying ──▶ closed ──▶ fenced ──▶ switched
 *        └───────────┴──────────┴─────▶ canceled
 *
 * The old rows serve all requests until the switch, so a move can be canceled in every stage. The
 * fence and the switch give every partition a new epoch. See docs/internals/bucket-moves.md.
 */
import {
  type BucketMove,
  type BucketPlacement,
  Catalogue,
  databaseOf,
  DECLARED_BUCKETS_MAX,
  type MoveFailure,
} from "../catalogue.ts";
import type { Key } from "../key.ts";
import { Layout } from "../layout.ts";
import { movesKeys, partitionFor } from "../groups.ts";

export type CallFences = Pick<BucketPlacement, "logFenceMs">;

/** The new move replaces one that is in progress. */
export function withMoveStarted(
  layout: Layout,
  bucket: string,
  group: string | undefined,
): Layout | { readonly problem: string } {
  if (layout.change !== undefined) {
    return { problem: `bucket ${bucket} cannot move during a layout change: wait for its end` };
  }
  if (layout.catalogue.moves.size >= DECLARED_BUCKETS_MAX) {
    return { problem: "too many buckets are moving: wait for their moves to end" };
  }
  const at = layout.epoch + 1;
  const partition = partitionFor(layout, bucket, group);
  const move: BucketMove = { partition, group, stage: "copying", startedAt: at, stageAt: at };
  const settings = settingsAfter(layout.catalogue, bucket, move);
  if ("problem" in settings) return settings;
  return nextLayout(layout, layout.catalogue.withPlacement(bucket, { move, failure: undefined }));
}

export function withMoveStage(layout: Layout, bucket: string, stage: "closed" | "fenced"): Layout {
  const move = { ...layout.catalogue.placementOf(bucket).move!, stage, stageAt: layout.epoch + 1 };
  return nextLayout(layout, layout.catalogue.withPlacement(bucket, { move }), stage === "fenced");
}

/** Cancels the move instead if other changes of the settings have made its target invalid. */
export function withMoveSwitched(
  layout: Layout,
  bucket: string,
  fences: CallFences,
  isPartial = false,
): Layout {
  const move = layout.catalogue.placementOf(bucket).move!;
  const settings = settingsAfter(layout.catalogue, bucket, move);
  if ("problem" in settings) return withMoveCanceled(layout, bucket);
  const at = layout.epoch + 1;
  const partition = databaseOf(bucket) === undefined ? move.partition : undefined;
  const partialAt = isPartial ? at : layout.catalogue.placementOf(bucket).partialAt;
  const moved = { ...fences, partition, partialAt, movedAt: at, endedAt: at, move: undefined };
  return nextLayout(layout, settings.withPlacement(bucket, moved), true);
}

export function withMoveCanceled(layout: Layout, bucket: string, failure?: MoveFailure): Layout {
  const ended = { move: undefined, endedAt: layout.epoch + 1, failure };
  return nextLayout(layout, layout.catalogue.withPlacement(bucket, ended));
}

/** Places a bucket at once. This is only for the first layout of a cluster, which has no rows. */
export function withBucketPlaced(
  layout: Layout,
  bucket: string,
  group: string | undefined,
): Layout | { readonly problem: string } {
  if (!movesKeys(layout.catalogue, bucket, group)) return layout;
  const settings = layout.catalogue.with(bucket, { group: group ?? false });
  if ("problem" in settings) return settings;
  const partition = partitionFor(layout, bucket, group);
  return nextLayout(layout, settings.withPlacement(bucket, { partition }));
}

/** Returns the partition that a key will have after the move of its bucket, if one is running. */
export function targetOf({ catalogue, partitioner }: Layout, key: Key): number | undefined {
  const move = catalogue.moveOf(key);
  return move && (move.partition ?? partitioner.shardedPartitionOf(key));
}

function settingsAfter(
  catalogue: Catalogue,
  bucket: string,
  { group }: BucketMove,
): Catalogue | { readonly problem: string } {
  const isDefault = group === Catalogue.EMPTY.groupOf(bucket);
  return catalogue.with(bucket, { group: isDefault ? null : (group ?? false) });
}

function nextLayout(layout: Layout, catalogue: Catalogue, hasNewEpochs = false): Layout {
  const epoch = layout.epoch + 1;
  const epochs = hasNewEpochs ? layout.epochs.map(() => epoch) : layout.epochs;
  return new Layout({ ...layout.data, epoch, epochs, catalogue });
}
