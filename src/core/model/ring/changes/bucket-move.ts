/**
 * The steps of a bucket move, which changes the group or the kind of a bucket. A new group gives
 * its keys other partitions. Each function derives the next layout from the current one:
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
  type BucketSettingsChange,
  Catalogue,
  changedSettings,
  databaseOf,
  DECLARED_BUCKETS_MAX,
  KIND_SETTINGS,
  type KindSettings,
  type MoveFailure,
} from "../../buckets/catalogue.ts";
import { type Key, keyspace } from "../../keys/key.ts";
import { Layout } from "../layout.ts";
import { movesKeys, partitionFor } from "../groups.ts";

export type CallFences = Pick<BucketPlacement, "logFenceMs">;

/** A bucket can move this often while a write of it waits to be resent. */
const FORMER_PLACEMENTS_MAX = 8;

/** Whether the bucket needs a move to get the settings that it has in `wanted`. */
export function needsMove(catalogue: Catalogue, bucket: string, wanted: Catalogue): boolean {
  if (wanted.kindOf(bucket) !== catalogue.kindOf(bucket)) return true;
  return movesKeys(catalogue, bucket, wanted.groupOf(bucket));
}

/**
 * Whether a move can run during a layout change. It must have no rows to copy, because their owners
 * change. The bucket must be linearizable, so that most owners of a partition show any key in it.
 */
export function survivesChange(catalogue: Catalogue, bucket: string, ifEmpty: boolean): boolean {
  return ifEmpty && catalogue.rules(bucket).isLinearizable;
}

/** Moves the bucket to its group and kind in `wanted`. This replaces a move that is in progress. */
export function withMoveStarted(
  layout: Layout,
  bucket: string,
  wanted: Catalogue,
  ifEmpty: boolean,
): Layout | { readonly problem: string } {
  const { catalogue } = layout;
  if (layout.change !== undefined && !survivesChange(catalogue, bucket, ifEmpty)) {
    return { problem: `bucket ${bucket} cannot move during a layout change: wait for its end` };
  }
  if (catalogue.moves.size >= DECLARED_BUCKETS_MAX) {
    return { problem: "too many buckets are moving: wait for their moves to end" };
  }
  const at = layout.epoch + 1;
  const group = wanted.groupOf(bucket);
  const keepsKind = wanted.kindOf(bucket) === catalogue.kindOf(bucket);
  const move: BucketMove = {
    partition: partitionFor(layout, bucket, group),
    group,
    newKind: keepsKind ? undefined : changedSettings({}, kindChangeTo(wanted.get(bucket) ?? {})),
    ifEmpty,
    stage: "copying",
    startedAt: at,
    stageAt: at,
  };
  const settings = settingsAfter(catalogue, bucket, move);
  if ("problem" in settings) return settings;
  return nextLayout(layout, catalogue.withPlacement(bucket, { move, failure: undefined }));
}

export function withMoveStage(layout: Layout, bucket: string, stage: "closed" | "fenced"): Layout {
  const move = { ...layout.catalogue.placementOf(bucket).move!, stage, stageAt: layout.epoch + 1 };
  return nextLayout(layout, layout.catalogue.withPlacement(bucket, { move }), stage === "fenced");
}

/** Cancels the move instead if other changes of the settings have made its target invalid. */
export function withMoveSwitched(layout: Layout, bucket: string, fences: CallFences): Layout {
  const before = layout.catalogue.placementOf(bucket);
  const move = before.move!;
  const settings = settingsAfter(layout.catalogue, bucket, move);
  if ("problem" in settings) return withMoveCanceled(layout, bucket);
  const at = layout.epoch + 1;
  const partition = databaseOf(bucket) === undefined ? move.partition : undefined;
  const from = layout.partitioner.groupPartitionOf(keyspace(bucket, "plain"));
  const last = { partition: from, logFenceMs: before.logFenceMs };
  const former = [last, ...before.former].slice(0, FORMER_PLACEMENTS_MAX);
  const moved = { ...fences, partition, former, movedAt: at, endedAt: at };
  return nextLayout(layout, settings.withPlacement(bucket, { ...moved, move: undefined }), true);
}

export function withMoveCanceled(layout: Layout, bucket: string, failure?: MoveFailure): Layout {
  const ended = { move: undefined, endedAt: layout.epoch + 1, failure };
  return nextLayout(layout, layout.catalogue.withPlacement(bucket, ended));
}

/** Changes settings without a move. This is only for the first layout, which has no rows. */
export function withBucketPlaced(
  layout: Layout,
  bucket: string,
  change: BucketSettingsChange,
): Layout | { readonly problem: string } {
  const settings = layout.catalogue.with(bucket, change);
  if ("problem" in settings) return settings;
  const group = settings.groupOf(bucket);
  if (!movesKeys(layout.catalogue, bucket, group)) return nextLayout(layout, settings);
  const partition = partitionFor(layout, bucket, group);
  return nextLayout(layout, settings.withPlacement(bucket, { partition }));
}

/** Whether the bucket is a Dynamo bucket whose move makes it linearizable. */
export function becomesLinearizable({ newKind }: BucketMove): boolean {
  return newKind !== undefined && newKind.kind !== "dynamo";
}

/** Returns the partition that a key will have after the move of its bucket, if one is running. */
export function targetOf({ catalogue, partitioner }: Layout, key: Key): number | undefined {
  const move = catalogue.moveOf(key);
  return move && (move.partition ?? partitioner.shardedPartitionOf(key));
}

function settingsAfter(
  catalogue: Catalogue,
  bucket: string,
  { group, newKind }: BucketMove,
): Catalogue | { readonly problem: string } {
  const isDefault = group === Catalogue.EMPTY.groupOf(bucket);
  const kindChange = newKind && kindChangeTo(newKind);
  return catalogue.with(bucket, { ...kindChange, group: isDefault ? null : (group ?? false) });
}

function kindChangeTo(settings: KindSettings): BucketSettingsChange {
  return Object.fromEntries(KIND_SETTINGS.map((name) => [name, settings[name] ?? null]));
}

function nextLayout(layout: Layout, catalogue: Catalogue, hasNewEpochs = false): Layout {
  const epoch = layout.epoch + 1;
  // Rule M10: A member must refuse the messages that were sent before a fence or a switch.
  const epochs = hasNewEpochs ? layout.epochs.map(() => epoch) : layout.epochs;
  return new Layout({ ...layout.data, epoch, epochs, catalogue });
}
