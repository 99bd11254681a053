/**
 * One run of a plan on plain views of its keys (`model/crdt/key-view.ts`). Requests change only the
 * views. `changes` then turns those into deltas, once for each row.
 */
import type { Instant } from "../base/instant.ts";
import { complete, type Steps } from "../base/steps.ts";
import { resetsFor } from "../model/causality/counter.ts";
import { type HybridTime, TIME_ZERO } from "../model/causality/hybrid-time.ts";
import { recordBytes } from "../model/causality/record-codec.ts";
import { deleteDelta, type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { ENDED_MS, isDead, keyExpiryOf } from "../model/causality/register.ts";
import { type RowStep, applySteps } from "../model/crdt/apply-steps.ts";
import { Collection, HEADER_ROW } from "../model/crdt/collection.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import { KeyView } from "../model/crdt/key-view.ts";
import { routeChanges, type RowSteps } from "../model/crdt/row-router.ts";
import { rowKeyOf } from "../model/keys/collection-row.ts";
import type { Key } from "../model/keys/key.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { LocalCollection, CoordinatorEnv } from "../quorum/env.ts";
import { damagedRow, loadRow, nextDotOf } from "./local-rows.ts";
import { checkExpiryConfirmed, type PlannedWrite } from "./plan.ts";
import type { PreparedRow } from "./prepared-key.ts";
import { cannotStore } from "../quorum/reads/collection-read.ts";

/** The rows of a commit are one message, which each replica decodes in one turn. */
export const COMMIT_ROWS_MAX = 40_960;
const REMOVAL_ROWS_DEFAULT = 160;
const SMALL_REMOVAL_SLICES = 2;
/** A high estimate of the size of a delta that removes the parts of one chunk. */
const REMOVAL_DELTA_BYTES = 256;
/** The parts that leave a header take at most this share of the size limit of their commit. */
const MOVED_BYTES_RATIO = 1 / 2_048;
/** The steps of a removal, which also renews the marker and may drop the TTL. */
const REMOVAL_STEPS: ReadonlySet<RowStep["kind"]> = new Set([
  "remove",
  "clear",
  "mark",
  "unmark",
  "expire-at",
] as const);

export interface DraftKey {
  readonly key: Key;
  readonly view: KeyView;
  /** Set if the key is a large collection, whose index the view reads. */
  readonly collection: LocalCollection | undefined;
}

export class Draft {
  /** The earliest timestamp of the values that the run writes. */
  readonly time: HybridTime;
  /** No key expires during a run. */
  readonly wallMs: number;
  readonly #write: PlannedWrite;
  /** The index that all keys without a row share. */
  #absent: Collection | undefined = undefined;
  #changeCount = 0;

  constructor(write: PlannedWrite, wallMs: number, time: HybridTime = TIME_ZERO) {
    this.time = time;
    this.#write = write;
    this.wallMs = wallMs;
  }

  /** Whether the wall clock was set back, so that values that the run saw as expired may return. */
  get isAheadOfClock(): boolean {
    return this.wallMs > this.#write.env.wall.ms;
  }

  /** Returns a new view of the key. Returns undefined if its index is loading or locked. */
  open(now: Instant, key: Key): DraftKey | Failed | undefined {
    const { env, keys } = this.#write;
    const collection = keys.of(key).collection(now);
    if (collection !== undefined) {
      const index = collection.index(now);
      if (index === undefined) return undefined;
      return keys.of(key).isCurrent(index) ? this.viewOf(key, index, collection) : cannotStore(env);
    }
    const row = keys.row(key);
    if (row === DAMAGED) return damagedRow(env);
    const { rowLimits } = env.collections;
    const index =
      row.record === EMPTY_RECORD
        ? (this.#absent ??= Collection.of(EMPTY_RECORD, rowLimits))
        : Collection.of(row.record, rowLimits);
    return this.viewOf(key, index, undefined);
  }

  viewOf(key: Key, index: Collection, collection: LocalCollection | undefined): DraftKey {
    const { env, admitted } = this.#write;
    // A move would undo a concurrent removal, which only a commit log rules out. A change feed
    // would report a moved part as written.
    const canMove = admitted.rules.isLinearizable && !env.journals.hasFeed(key);
    const movedBytesMax = canMove ? env.config.recordBytesMax * MOVED_BYTES_RATIO : 0;
    return { key, view: new KeyView(index, this.wallMs, movedBytesMax), collection };
  }

  /**
   * Whether the key has expired since the run began. Tombstone GC may then already be deleting the
   * parts that a write would keep alive.
   */
  isExpiring({ view }: DraftKey): boolean {
    const { header } = view.stored;
    if (view.steps.length === 0 || view.isCleared) return false;
    return isDead(header, this.#write.env.wall.ms) && !isDead(header, this.wallMs);
  }

  /** Returns the deltas of these rows of a key. */
  *changes(opened: DraftKey, rows: readonly RowSteps[]): Steps<RowChange[] | Failed> {
    const doubt = checkExpiryConfirmed(this.#write.env, opened.view.stored.header, this.wallMs);
    if (doubt !== undefined && rows.length > 0) return doubt;
    const changes: RowChange[] = [];
    for (const { row, steps } of rows) {
      const change = this.#changeOf(opened, row, steps);
      if ("kind" in change) return change;
      if (change.delta.context.length > 0) changes.push(change);
      if (++this.#changeCount > this.#write.env.collections.sliceRows) {
        this.#write.encodeAhead?.(change);
      }
      yield 1;
    }
    const { key, view } = opened;
    if (!this.#write.keys.of(key).hadMismatch || view.isCleared) return changes;
    // A repeated removal changes nothing here, but the first one may have reached only this node.
    const base = view.stored.header;
    const last = changes.at(-1);
    if (last?.key === key) changes[changes.length - 1] = { ...last, base };
    else changes.push({ key, delta: base, isMinted: false });
    return changes;
  }

  /**
   * Returns the change that deletes a large collection of a linearizable bucket at once: its header
   * expires, and its marker check removes the chunks later. Returns undefined if the view does
   * anything else, or if the chunks go in the same commit as the key.
   */
  deletionOf(opened: DraftKey): RowChange[] | Failed | undefined {
    const { env, admitted } = this.#write;
    const { key, view } = opened;
    const isDeleted = view.isCleared && view.steps.length === 1 && view.writtenBytes === 0;
    // In a Dynamo bucket, the expiry would also end the parts of a concurrent write.
    if (!isDeleted || !admitted.rules.isLinearizable) return undefined;
    if (view.stored.chunkCount <= smallRemovalRowsOf(env, key)) return undefined;
    const fits = view.stored.chunkCount <= entryRowsOf(env, key);
    // A feed shows the removal of each part in its commit, and a size limit needs the space.
    const isFreedAtOnce = env.journals.hasFeed(key) || env.sizeLimits.of(key) !== undefined;
    if ((fits && isFreedAtOnce) || !hasMarker(view.stored.header)) return undefined;
    const changes = this.endingOf(opened, ENDED_MS.deleted);
    // The new expiry needs a dot, which a full disk may not be able to provide.
    return fits && "kind" in changes ? undefined : changes;
  }

  /** Returns the change that gives a header one of the times `ENDED_MS`, unless it has one. */
  endingOf(opened: DraftKey, untilMs: number): RowChange[] | Failed {
    if (keyExpiryOf(opened.view.stored.header) <= ENDED_MS.expired) return [];
    const rows = [{ row: HEADER_ROW, steps: [{ kind: "expire-at", untilMs }] }] as const;
    // At the time 0, the header is live and keeps its marker.
    return complete(new Draft(this.#write, 0).changes(opened, rows));
  }

  /** Returns one change for each row that these views have changed, for a single commit. */
  *allChanges(written: readonly DraftKey[]): Steps<RowChange[] | Failed> {
    const { env } = this.#write;
    const changes: RowChange[] = [];
    let bytes = 0;
    for (const opened of written) {
      const { view, collection } = opened;
      const deletion = this.deletionOf(opened);
      const isTooLarge = view.isCleared && view.stored.chunkCount > COMMIT_ROWS_MAX;
      if (isTooLarge && deletion === undefined) return commitTooLarge(env);
      const own = deletion ?? (yield* this.changes(opened, yield* routeChanges(view)));
      if ("kind" in own) return own;
      for (const { key, delta } of own) bytes += key.length + recordBytes(delta);
      // The failed step of an earlier removal must reach every replica that stores this write.
      for (const earlier of collection?.unconfirmed ?? []) {
        const at = own.findIndex(({ key }) => key === earlier.key);
        if (at < 0) own.push(earlier);
        else own[at] = { ...own[at]!, delta: earlier.delta.join(own[at]!.delta) };
      }
      for (const change of own) changes.push(change);
      if (changes.length > COMMIT_ROWS_MAX || bytes > env.config.recordBytesMax) {
        return commitTooLarge(env);
      }
    }
    return changes;
  }

  #changeOf(opened: DraftKey, number: number, steps: readonly RowStep[]): RowChange | Failed {
    const { env } = this.#write;
    const key = rowKeyOf(opened.key, number);
    const row = this.#row(opened, number, key);
    if ("kind" in row) return row;
    const { record } = row;
    if (steps.length === 1 && steps[0]!.kind === "clear") {
      // A delete needs no dot, so clearing many chunks takes no epochs from the lease.
      return { key, delta: deleteDelta(record.context, resetsFor(record.dots)), isMinted: false };
    }
    const next = nextDotOf(env, key, row.stored, record.context);
    if ("kind" in next) return next;
    const { high, low, epoch, n } = next;
    const { keepsSiblings } = this.#write.admitted.rules;
    const author = { high, low, epoch, n, wallMs: this.wallMs, time: this.time, keepsSiblings };
    const delta = applySteps(record, steps, author);
    if ("code" in delta) return failed(delta.code, delta.detail);
    // A removal is never rejected, because it is the only way to free space.
    const isRemoval = steps.every(({ kind }) => REMOVAL_STEPS.has(kind));
    const excess = isRemoval ? undefined : checkRowSize(env, record, delta, opened.view.isChunked);
    const changesTtl = number === HEADER_ROW && !record.isTombstone && hasNewTtl(opened.view);
    return excess ?? { key, delta, isMinted: true, changesTtl };
  }

  #row({ view, collection }: DraftKey, number: number, key: Key): PreparedRow | Failed {
    const { env, admitted, keys } = this.#write;
    if (collection === undefined && number === HEADER_ROW) {
      const row = keys.row(key);
      return row === DAMAGED ? damagedRow(env) : row;
    }
    // The index has no record for a chunk that is a tombstone.
    const indexed = view.stored.record(number);
    const isVerified = collection?.verify(number) ?? true;
    const known = isVerified && !indexed.isTombstone ? indexed : undefined;
    const stored = loadRow(env, admitted.rowId.partition, key, known);
    if (stored === DAMAGED) return damagedRow(env);
    return isVerified ? { stored, record: stored.record } : cannotStore(env);
  }
}

/** Returns the most rows that one write of a large removal changes. */
export function removalRowsOf({ collections }: CoordinatorEnv): number {
  return collections.rowLimits.removalRows ?? REMOVAL_ROWS_DEFAULT;
}

/** A message of a commit log must have room for two entries. */
export function entryBytesMax({ config }: CoordinatorEnv): number {
  return config.recordBytesMax >> 1;
}

/** Like `removalRowsOf`, for one entry of a commit log. Each of its rows repeats the key. */
export function entryRowsOf(env: CoordinatorEnv, key: Key): number {
  const fitting = Math.floor(entryBytesMax(env) / (key.length + REMOVAL_DELTA_BYTES));
  // The header takes one more row.
  return Math.min(COMMIT_ROWS_MAX, Math.max(1, fitting - 1));
}

/** Like `entryRowsOf`, for a removal that need not be atomic, and should not delay other writes. */
export function smallRemovalRowsOf(env: CoordinatorEnv, key: Key): number {
  return Math.min(entryRowsOf(env, key), SMALL_REMOVAL_SLICES * env.collections.sliceRows);
}

export function commitTooLarge({ config }: CoordinatorEnv): Failed {
  const detail =
    `the transaction changes more than ${COMMIT_ROWS_MAX} rows or ${config.recordBytesMax} bytes ` +
    "(request.recordBytesMax); nothing was written, so split it, and replace very large " +
    "collections outside of it";
  return failed("VALUE_TOO_LARGE", detail);
}

function hasNewTtl({ isCleared, steps }: KeyView): boolean {
  return !isCleared && steps.some(({ kind }) => kind === "expire-at");
}

function checkRowSize(
  { config: { recordBytesMax } }: CoordinatorEnv,
  record: CausalRecord,
  delta: CausalRecord,
  isChunked: boolean,
): Failed | undefined {
  if (recordBytes(record) + recordBytes(delta) <= recordBytesMax) return undefined;
  const bytes = recordBytes(record.join(delta));
  if (bytes <= recordBytesMax) return undefined;
  const subject = isChunked ? "one row of the collection" : "the key";
  const detail =
    `${subject} would have ${bytes} bytes, but ` + `request.recordBytesMax is ${recordBytesMax}`;
  return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
}
