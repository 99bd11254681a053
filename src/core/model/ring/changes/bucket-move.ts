/**
 * The steps of a bucket move, which changes the group or the kind of a bucket. A new group gives
 * its keys other partitions. Each function derives the next layout from the current one:
 *
 *     copying ──▶ closed ──▶ fenced ──▶ switched
 *        └───────────┴──────────┴─────▶ canceled
 *
 * The old rows serve all requests until the switch, so a move can be canceled in every stage. The
 * fence and the switch give every partition a new epoch. See docs/internals/bucket-moves.md.
 *
 * When a group is sharded, the moves of all its buckets take each step in the same layout.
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
import { isQueue, QUEUE_INDEXES } from "../../buckets/index-definition.ts";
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

export function becomesQueue(catalogue: Catalogue, bucket: string, wanted: Catalogue): boolean {
  return isQueue(wanted.get(bucket)) && !isQueue(catalogue.get(bucket));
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
  const keepsKind = wanted.kindOf(bucket) === catalogue.kindOf(bucket);
  const isNewQueue = ifEmpty && becomesQueue(catalogue, bucket, wanted);
  const move: BucketMove = {
    partition: partitionFor(layout, bucket, wanted.groupOf(bucket)),
    group: wanted.namedGroupOf(bucket),
    newKind: keepsKind ? undefined : changedSettings({}, kindChangeTo(wanted.get(bucket) ?? {})),
    ifEmpty,
    ...(isNewQueue && { queueLimit: wanted.get(bucket)!.tenantLimit ?? 0 }),
    stage: "copying",
    startedAt: at,
    stageAt: at,
  };
  const started = catalogue.withPlacement(bucket, { move, failure: undefined });
  if (shardsGroup(started, bucket) && layout.change !== undefined) {
    return {
      problem: `group ${move.group} cannot be sharded during a layout change: wait for its end`,
    };
  }
  for (const each of bucketsMovingWith(started, bucket)) {
    const own = each === bucket ? move : { ...move, newKind: undefined, queueLimit: undefined };
    const settings = settingsAfter(catalogue, each, own);
    if ("problem" in settings) return settings;
  }
  return nextLayout(layout, started);
}

/** Whether the bucket has a move with which its group is sharded. */
export function shardsGroup(catalogue: Catalogue, bucket: string): boolean {
  const [move, group] = [catalogue.moves.get(bucket), catalogue.groupOf(bucket)];
  return group !== undefined && move?.group === group && move.partition === undefined;
}

/**
 * Returns the buckets that must switch together with a moving one, including itself. If its group
 * is being sharded, those are all buckets that are in the group or are moving into it.
 */
export function bucketsMovingWith(catalogue: Catalogue, bucket: string): readonly string[] {
  if (!shardsGroup(catalogue, bucket)) return [bucket];
  const group = catalogue.groupOf(bucket)!;
  const arriving = [...catalogue.moves].flatMap(([name, move]) => {
    return move.group === group && move.partition !== undefined ? [name] : [];
  });
  const members = catalogue.bucketsOf(group).filter((each) => !catalogue.isSharded(each));
  return [...new Set([...members, ...arriving])];
}

export function withMoveStage(
  layout: Layout,
  buckets: readonly string[],
  stage: "closed" | "fenced",
): Layout {
  let { catalogue } = layout;
  for (const bucket of buckets) {
    const move = { ...catalogue.moves.get(bucket)!, stage, stageAt: layout.epoch + 1 };
    catalogue = catalogue.withPlacement(bucket, { move });
  }
  return nextLayout(layout, catalogue, stage === "fenced");
}

/** Cancels the moves instead if other changes of the settings have made a target invalid. */
export function withMoveSwitched(
  layout: Layout,
  buckets: readonly string[],
  fences: CallFences,
): Layout {
  let { catalogue } = layout;
  const at = layout.epoch + 1;
  for (const bucket of buckets) {
    const before = catalogue.placementOf(bucket);
    const move = before.move!;
    const settings = settingsAfter(catalogue, bucket, move);
    if ("problem" in settings) return withMoveCanceled(layout, bucket);
    const partition = databaseOf(bucket) === undefined ? move.partition : undefined;
    const from = layout.partitioner.groupPartitionOf(keyspace(bucket, "plain"));
    const last = { partition: from, logFenceMs: before.logFenceMs };
    const former = [last, ...before.former].slice(0, FORMER_PLACEMENTS_MAX);
    // A bucket that enters another partition must not isolate that one.
    const isIsolated = before.isIsolated && move.group === catalogue.groupOf(bucket);
    const moved = { ...fences, partition, former, isIsolated, movedAt: at, endedAt: at };
    catalogue = settings.withPlacement(bucket, { ...moved, move: undefined });
  }
  return nextLayout(layout, catalogue, true);
}

/** If the move shards a group, this cancels those of the other buckets too. */
export function withMoveCanceled(layout: Layout, bucket: string, failure?: MoveFailure): Layout {
  const ended = { move: undefined, endedAt: layout.epoch + 1, failure };
  let { catalogue } = layout;
  for (const each of bucketsMovingWith(layout.catalogue, bucket)) {
    if (each !== bucket && !shardsGroup(layout.catalogue, each)) continue;
    catalogue = catalogue.withPlacement(each, ended);
  }
  return nextLayout(layout, catalogue);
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
  { partition, group, newKind, queueLimit }: BucketMove,
): Catalogue | { readonly problem: string } {
  const isDefault = group === Catalogue.EMPTY.groupOf(bucket);
  const kindChange = newKind && kindChangeTo(newKind);
  const sharded = group !== undefined && partition === undefined;
  const isNewQueue = queueLimit !== undefined && !isQueue(catalogue.get(bucket));
  return catalogue.with(bucket, {
    ...kindChange,
    ...(isNewQueue && { indexes: QUEUE_INDEXES, tenantLimit: queueLimit || null }),
    group: isDefault ? null : (group ?? false),
    sharded,
  });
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
