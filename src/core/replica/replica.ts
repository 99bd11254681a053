/**
 * A node's replica role. It loads, merges and stores the rows of its keys, and is the only source
 * of this node's dots.
 *
 * Reusing a dot loses an acknowledged write, because every replica that saw the first value treats
 * the second as already seen. The next dot is therefore derived from the stored row. Whenever that
 * row might be older than a dot that this node once issued, the node switches to a new, unused
 * epoch. Each of these cases is necessary; `amnesia.test.ts` shows that writes are lost otherwise:
 *
 *     first           the row contains no dot of this node
 *     context-ahead   a client has seen a dot of this node that the row lacks
 *     boot-floor      the epoch predates a crash, so the row's last writes may be lost
 *     replica-ahead   a peer's record contains a dot of this node that the row lacks; an epoch
 *                     is reserved now and used by the next put
 *     damaged         the row was unreadable and was replaced by a peer's record
 *
 * A write is acknowledged only from its completion, once it is durable.
 *
 * In this file, "epoch" means an actor epoch. The node takes new ones from an `EpochLease`, a block
 * of numbers that it has reserved on disk ("leased").
 */
import { assert } from "../base/assert.ts";
import { bytesEqual } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import { complete, type Steps } from "../base/steps.ts";
import type { ActorId } from "../model/causality/actor.ts";
import { type CausalContext, contains, highestDotOf } from "../model/causality/context.ts";
import { resetsFor } from "../model/causality/counter.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  encodeRecord,
  type RecordDigest,
} from "../model/causality/record-codec.ts";
import { joinEncoded } from "../model/causality/encoded-join.ts";
import { type CausalRecord, deleteDelta, EMPTY_RECORD } from "../model/causality/record.ts";
import { withoutDeadEntries } from "../model/causality/pruning.ts";
import {
  isSimpleOverwrite,
  type Overwrite,
  overwriteOf,
  type ValueWrite,
} from "../model/causality/simple-overwrite.ts";
import { boundAfter, type Key, kindOf } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import {
  type Completions,
  type CompletionTarget,
  NO_TOKEN,
  type OnCompleted,
} from "../protocol/completions.ts";
import type { Effects } from "../protocol/effects.ts";
import type { EpochReason } from "../protocol/events.ts";
import type { RejectReason, RowDelta } from "../protocol/messages.ts";
import type { RowChange } from "../protocol/row-change.ts";
import {
  type DiskWriteResult,
  type RangeReader,
  type RowRead,
  type RowReader,
  type RowWrite,
  DAMAGED,
  DAMAGED_ROWS_MAX,
  type EngineReader,
  type RowAddress,
} from "../storage/engine.ts";
import type { LocalPage } from "../protocol/range-page.ts";
import type { RangeQuery } from "../protocol/range.ts";
import { readPage } from "./read-page.ts";
import type { EpochLease } from "../model/causality/epoch-lease.ts";
import type { Collectable } from "../model/causality/collectable.ts";
import {
  type Row,
  decodeRow,
  encodeRow,
  hasReservation,
  isDeadRow,
  recordBytesOf,
  rowDigest,
  UNRESERVED_HEAD_BYTES,
  wrapRecord,
} from "../storage/row.ts";
import { type CommitId, type JournalRow, NO_STAMP } from "../journal/entry.ts";
import { type JournaledWrite, type JournalWriter, OWN_STAMP } from "../journal/appender.ts";
import { type LogRow, rowOfResult, rowsAfter, writtenRows } from "../journal/written-row.ts";
import type { AddressedRecord } from "../stream/block.ts";
import type { OnBlockStored } from "../stream/stream-receiver.ts";
import { type LocalDot, UnpersistedDots } from "./unpersisted-dots.ts";
import { isValue } from "../model/causality/register.ts";

/** Receives the result of a write once it is durable or the disk has rejected it. */
export interface Acknowledger {
  onStored(
    now: Instant,
    to: NodeId,
    id: number,
    result: DiskWriteResult,
    conflict?: CausalContext,
  ): void;
}

export interface ReplicaDeps {
  readonly identity: ActorId;
  readonly epochs: EpochLease;
  readonly rows: RowReader & RangeReader;
  readonly effects: Pick<Effects, "persist" | "emit">;
  readonly completions: Completions;
  readonly journals: JournalWriter;
  readonly acknowledger: Acknowledger;
  /** Limits the existing records that a write of several rows loads. */
  readonly recordBytesMax: number;
  /** Whether the partition may lack rows with unknown keys, which its engine has lost. */
  readonly hasLostKeys: (partition: number) => boolean;
  /** Called before a write whose completion is awaited. */
  readonly onAwaited?: (token: number) => void;
  /** Called when any write completes as `full`, before its waiter learns that. */
  readonly onRejected?: (now: Instant) => void;
  /** Called when a row turns out to be unreadable. */
  readonly onDamaged?: (partition: number, key: Key) => void;
  /** Called before the repair of a damaged row into which a log entry could not be merged. */
  readonly onRowLost?: (partition: number) => void;
  /**
   * Called just before a row is replaced or removed. For a write of several rows, it is called for
   * each of them before any is stored. `delta` is what the write has joined in, if it is at hand.
   */
  readonly onRow: (
    rowId: RowId,
    before: RowRead,
    row: Uint8Array | undefined,
    delta?: CausalRecord,
  ) => void;
  /** Called right after the write of each row. After a rejected write, `after` is `before`. */
  readonly onWritten: (rowId: RowId, before: RowRead, after: RowRead) => void;
  /** Called after a write that may remove values, but only on the replica that has decided it. */
  readonly onOwnWrite?: (key: Key, before: RowRead, after: RowRead) => void;
}

interface RowId {
  readonly partition: number;
  readonly key: Key;
}

/** A record together with its encoding. */
interface EncodedRecord {
  readonly record: CausalRecord;
  readonly bytes: Uint8Array;
}

interface BlockWrite {
  /** Whether a row needs `merge` even if its key is new. */
  readonly needsMerge: (row: AddressedRecord) => boolean;
  /** Returns false if the row cannot be merged now. */
  readonly merge: (row: AddressedRecord) => boolean;
  /** A write that fits on a full disk. */
  readonly barrier: RowWrite;
  readonly done: OnBlockStored;
}

type Waiter = RequestWaiter | DirectWaiter;

/** A direct commit of a linearizable bucket. It learns of a full disk at once, and not later. */
interface DirectWaiter {
  readonly stamp?: undefined;
  onDurable(now: Instant): void;
}

interface RequestWaiter {
  readonly to: NodeId;
  readonly id: number;
  /** The stamp of a write from a peer. See `JournalEntry.stamp`. */
  readonly stamp?: number;
  /** The context of the row, if a value has not replaced all other data of its key. */
  readonly conflict?: CausalContext | undefined;
}

const NO_ACTOR: ActorId = { high: -1, low: -1 };
const EMPTY_ROW: Row = { reservedEpoch: 0, record: EMPTY_RECORD };

/** A write that is not durable yet, with its waiter and the unpersisted dot that it contains. */
interface Pending extends CompletionTarget {
  readonly waiter: Waiter | undefined;
  readonly key: Key;
  readonly dot: LocalDot | undefined;
  /** The other rows of a write of several rows. */
  readonly more: readonly Pick<MergedRow, "key" | "dot">[] | undefined;
}

/** A row that is ready to be stored, and the unpersisted dot that it contains. */
interface MergedRow {
  readonly key: Key;
  readonly before: RowRead;
  readonly row: Uint8Array;
  readonly dot: LocalDot | undefined;
  /** It is undefined for an overwrite, which is not decoded. */
  readonly delta: CausalRecord | undefined;
  /** Whether the row's record is the delta. */
  readonly isReplaced: boolean;
}

interface PlainWrite extends RowWrite {
  readonly before: Uint8Array | undefined;
}

export class Replica {
  readonly damagedRows: DamagedRows;
  readonly #identity: ActorId;
  readonly #epochs: EpochLease;
  readonly #rows: RowReader & RangeReader;
  readonly #effects: ReplicaDeps["effects"];
  readonly #completions: Completions;
  readonly #journals: JournalWriter;
  readonly #acknowledger: Acknowledger;
  readonly #recordBytesMax: number;
  readonly #hasLostKeys: ReplicaDeps["hasLostKeys"];
  readonly #onRow: ReplicaDeps["onRow"];
  readonly #onWritten: ReplicaDeps["onWritten"];
  readonly #onOwnWrite: ReplicaDeps["onOwnWrite"];
  readonly #onAwaited: ReplicaDeps["onAwaited"];
  readonly #onRejected: ReplicaDeps["onRejected"];
  readonly #onDamaged: ReplicaDeps["onDamaged"];
  readonly #onRowLost: ReplicaDeps["onRowLost"];
  /** The damaged rows that lack a log entry. A repair that was read before it lacks it too. */
  readonly #rowsWithoutEntry: Set<Key> = new Set();
  /** The target of all writes that have no waiter, dot or journal entry. */
  readonly #unawaited: CompletionTarget = {
    onCompleted: (now, result) => {
      if (result === "full") this.#onRejected?.(now);
    },
  };
  readonly #unpersisted: UnpersistedDots;
  /** Caches the last row read, because a row is usually written in the same input that reads it. */
  #lastKey: Key | undefined = undefined;
  #lastRow: RowRead = undefined;
  /** The number of writes that a full disk has rejected. */
  rejectedCount = 0;
  /** Whether the disk has rejected the last write of `storeRows`. Its waiter learns that later. */
  wasRejected = false;
  /** See `ChosenRows.skippedChanges`. */
  skippedChanges = 0;

  constructor(deps: ReplicaDeps) {
    this.#identity = deps.identity;
    this.#unpersisted = new UnpersistedDots(deps.identity);
    this.#epochs = deps.epochs;
    this.#rows = deps.rows;
    this.damagedRows = new DamagedRows(deps.rows);
    this.#effects = deps.effects;
    this.#completions = deps.completions;
    this.#journals = deps.journals;
    this.#acknowledger = deps.acknowledger;
    this.#recordBytesMax = deps.recordBytesMax;
    this.#hasLostKeys = deps.hasLostKeys;
    this.#onRow = deps.onRow;
    this.#onWritten = deps.onWritten;
    this.#onOwnWrite = deps.onOwnWrite;
    this.#onAwaited = deps.onAwaited;
    this.#onRejected = deps.onRejected;
    this.#onDamaged = deps.onDamaged;
    this.#onRowLost = deps.onRowLost;
  }

  /** See `RowReader.prefetch`. */
  prefetch(rows: readonly RowId[]): void {
    this.#rows.prefetch?.(rows);
  }

  /** Pass the row's record as `known` if it is at hand, so that it is not decoded again. */
  load(partition: number, key: Key, known?: CausalRecord): Row | typeof DAMAGED {
    const bytes = this.#read(partition, key);
    if (known !== undefined && typeof bytes === "object" && !hasReservation(bytes)) {
      return { reservedEpoch: 0, record: known };
    }
    return this.#decode(partition, key, bytes);
  }

  #decode(partition: number, key: Key, bytes: RowRead): Row | typeof DAMAGED {
    if (bytes === undefined) return EMPTY_ROW;
    if (bytes === DAMAGED && this.#isNewChunk(partition, key)) return EMPTY_ROW;
    const row = bytes === DAMAGED ? undefined : decodeRow(bytes);
    if (row !== undefined) return row;
    this.#effects.emit({ kind: "row-damaged", key });
    this.reportDamage(partition, key);
    return DAMAGED;
  }

  /** Marks a row of a loaded collection as unreadable, so that the next sync repairs it. */
  reportDamage(partition: number, key: Key): void {
    this.#onDamaged?.(partition, key);
  }

  /** Returns the encoded row, and reports it if it is damaged. */
  storedRow(partition: number, key: Key): RowRead {
    const row = this.#get(partition, key);
    if (row === DAMAGED && !this.#isNewChunk(partition, key)) this.reportDamage(partition, key);
    return row;
  }

  /** Returns the encoded record without decoding it, or undefined if there is no row. */
  recordBytes(partition: number, key: Key): Uint8Array | undefined | typeof DAMAGED {
    const bytes = this.#get(partition, key);
    if (bytes === DAMAGED && this.#isNewChunk(partition, key)) return undefined;
    return bytes === undefined || bytes === DAMAGED ? bytes : recordBytesOf(bytes);
  }

  /**
   * Returns the first rows of a range, whose keys start with `prefix.key`. If the partition may
   * lack rows with unknown keys, any page could have a gap.
   */
  page(prefix: RowId, query: RangeQuery, wallMs: number): LocalPage | typeof DAMAGED {
    if (this.#hasLostKeys(prefix.partition)) return DAMAGED;
    return readPage(this.#rows, prefix, query, wallMs);
  }

  digest(partition: number, key: Key): RecordDigest | typeof DAMAGED {
    const bytes = this.#get(partition, key);
    if (bytes === DAMAGED) return DAMAGED;
    return bytes === undefined ? ABSENT_DIGEST : rowDigest(bytes);
  }

  /**
   * Returns the dot for a write that this node coordinates. `context` is the client's context.
   * Returns undefined if no epoch is leased, or if a full disk has left too many dots unpersisted.
   */
  nextDot(key: Key, row: Row, context: CausalContext | undefined): LocalDot | undefined {
    if (this.isBlockedByFullDisk(key)) return undefined;
    const own = this.#highestKnown(key, row);
    const claimed = context === undefined ? undefined : highestDotOf(context, this.#identity);
    // Rule D1: In each of these three cases, the row may lack a dot that this node has issued.
    if (own === undefined) return this.#startEpoch(key, "first");
    if (claimed !== undefined && isAhead(claimed, own)) {
      return this.#startEpoch(key, "context-ahead");
    }
    if (own.epoch <= this.#epochs.bootFloor) return this.#startEpoch(key, "boot-floor");
    return { epoch: own.epoch, n: own.n + 1 };
  }

  /** Returns whether a full disk has left too many dots unpersisted to assign one for this key. */
  isBlockedByFullDisk(key: Key): boolean {
    return this.#unpersisted.isFull && this.#unpersisted.get(key) === undefined;
  }

  /**
   * Does the work of `load` and `nextDot` for a put without a context, on the encoded row. Returns
   * the new row, unless the old one has several values or the epoch of its last dot has ended.
   * `pending` is an overwrite of the key that a commit log has not merged yet.
   */
  planOverwrite(rowId: RowId, put: ValueWrite, pending?: Overwrite): Overwrite | undefined {
    const { partition, key } = rowId;
    if (this.#unpersisted.isFull || this.#unpersisted.get(key) !== undefined) return undefined;
    const row = pending?.row ?? this.#read(partition, key);
    if (typeof row !== "object" || hasReservation(row)) return undefined;
    const next = overwriteOf(row, UNRESERVED_HEAD_BYTES, this.#identity, put);
    if (next === undefined || next.epoch <= this.#epochs.bootFloor) return undefined;
    return next;
  }

  /** Like `storeRows`, without decoding. Returns false if the new row would need a merge. */
  storeOverwrite(rowId: RowId, overwrite: Overwrite, waiter: Waiter): boolean {
    const { row, record, epoch, n } = overwrite;
    if (!this.#replacesRow(rowId, record, NO_ACTOR)) return false;
    this.#reportDot(rowId.key, this.#identity, overwrite);
    const entry = this.#entryOf(rowId, record, waiter.stamp ?? OWN_STAMP);
    const dot = { epoch, n };
    this.wasRejected = !this.#persist(rowId, row, waiter, dot, entry);
    this.#unpersisted.onWritten(rowId.key, dot, !this.wasRejected);
    return true;
  }

  #reportDot(key: Key, { high, low }: ActorId, { epoch, n }: LocalDot): void {
    this.#effects.emit({ kind: "dot-minted", key, high, low, epoch, n });
  }

  /** Reports the dots that this node has assigned for a change. */
  #reportDots(change: RowChange): void {
    const { key, isMinted, overwrite } = change;
    if (overwrite !== undefined) this.#reportDot(key, this.#identity, overwrite);
    else if (isMinted) for (const dot of change.delta.dots) this.#reportDot(key, dot, dot);
  }

  /**
   * Merges an encoded delta from another coordinator. In the common case the delta simply replaces
   * the row, and nothing is decoded.
   */
  receive(
    rowId: RowId,
    delta: Uint8Array,
    waiter: RequestWaiter | undefined,
  ): RejectReason | "malformed" | undefined {
    // Rule D6: Any other delta is joined with the row, which may have values that it has not seen.
    if (this.#replacesRow(rowId, delta)) {
      const entry = this.#entryOf(rowId, delta, waiter?.stamp ?? NO_STAMP);
      this.#persist(rowId, wrapRecord(0, delta), waiter, undefined, entry);
      return undefined;
    }
    const record = decodeRecord(delta);
    if (record === undefined) return "malformed";
    const conflict = waiter && (waiter.conflict ?? this.#conflictOf(rowId, record));
    return this.apply(rowId, record, waiter && conflict ? { ...waiter, conflict } : waiter);
  }

  /**
   * Like `receive`, for a block of hints. Unlike a repair, a hint cannot replace a damaged row,
   * because it has only some of the key's writes.
   */
  receiveBlock(
    rows: readonly AddressedRecord[],
    barrier: RowWrite,
    done: (now: Instant, isStored: (row: AddressedRecord) => boolean) => void,
  ): void {
    const rejected = new Set<AddressedRecord>();
    this.storeBlock(rows, {
      barrier,
      needsMerge: ({ key }) => this.#journals.covers(key),
      merge: (row) => {
        if (this.receive(row, row.record, undefined) !== undefined) rejected.add(row);
        return true;
      },
      done: (now, isDurable) => done(now, (row) => isDurable && !rejected.has(row)),
    });
  }

  /**
   * Merges a record from another coordinator, or returns the reason for rejecting it. The waiter is
   * notified once the row is durable. The row is written even if it is unchanged, because an
   * earlier copy of the record may not be durable yet.
   */
  apply({ partition, key }: RowId, delta: CausalRecord, waiter?: Waiter): RejectReason | undefined {
    const merged = this.#merge(partition, { key, delta, isMinted: false });
    if (typeof merged === "string") return merged;
    const entry = this.#entryOf(
      { partition, key },
      recordBytesOf(merged.row),
      waiter?.stamp ?? NO_STAMP,
      delta,
    );
    this.#persist({ partition, key }, merged.row, waiter, merged.dot, entry);
    return undefined;
  }

  /**
   * Stores the rows of a write that this node coordinates, with one atomic write. Returns their
   * encoded deltas for the other replicas, or the reason why nothing was stored.
   */
  storeRows(
    partition: number,
    changes: readonly RowChange[],
    waiter: Waiter,
  ): readonly RowDelta[] | RejectReason {
    const merged = this.#mergeRows(partition, changes);
    if (typeof merged === "string") return merged;
    const deltas = changes.map(({ key, delta, base }, at) => {
      const { row, isReplaced } = merged[at]!;
      if (base !== undefined) return { key, delta: encodeRecord(base.join(delta)) };
      return { key, delta: isReplaced ? recordBytesOf(row) : encodeRecord(delta) };
    });
    const entry = this.#entryOfRows(merged, deltas, waiter.stamp ?? OWN_STAMP);
    this.#persistRows(partition, merged, waiter, entry);
    if (this.wasRejected) return deltas;
    for (const { key, before, row } of merged) this.#onOwnWrite?.(key, before, row);
    return deltas;
  }

  /** Like `receive`, for several rows. It stores all of them with one atomic write, or none. */
  receiveRows(
    partition: number,
    rows: readonly RowDelta[],
    waiter: Waiter,
  ): RejectReason | "malformed" | undefined {
    const changes: RowChange[] = [];
    for (const { key, delta: bytes } of rows) {
      const delta = decodeRecord(bytes);
      if (delta === undefined) return "malformed";
      changes.push({ key, delta, isMinted: false });
    }
    const merged = this.#mergeRows(partition, changes);
    if (typeof merged === "string") return merged;
    const entry = this.#entryOfRows(merged, rows, waiter.stamp ?? NO_STAMP);
    this.#persistRows(partition, merged, waiter, entry);
    return undefined;
  }

  /**
   * Adds a group of a chosen log entry to the journals. That comes before its rows, which are
   * written one by one: after a crash, the log merges them again.
   */
  *journalChosen(
    commit: CommitId,
    group: readonly LogRow[],
    stamp: number,
    canUseReserve: boolean,
  ): Steps<boolean> {
    const entry = yield* this.#entryOfCommit(commit, group, stamp);
    return entry === undefined || this.#journals.append(entry, canUseReserve);
  }

  /** Stores a commit that has no log entry, and its journal entry, with one atomic write. */
  storeDirect(
    commit: CommitId,
    changes: readonly RowChange[],
    rows: readonly LogRow[],
    stamp: number,
    waiter: DirectWaiter,
  ): "stored" | "refused" | "full" {
    const merged = this.#mergeRows(commit.partition, changes);
    if (typeof merged === "string") return "refused";
    // The replacement of an unreadable row ends the term, which must know the commit's fate by
    // then.
    if (merged.some(({ before }) => before === DAMAGED)) return "refused";
    const entry = this.isJournaled(rows)
      ? complete(this.#entryOfCommit(commit, rows, stamp))
      : undefined;
    this.#persistRows(commit.partition, merged, waiter, entry);
    if (this.wasRejected) return "full";
    for (const { key, before, row } of merged) this.#onOwnWrite?.(key, before, row);
    return "stored";
  }

  isJournaled(rows: readonly { readonly key: Key }[]): boolean {
    for (const { key } of rows) if (this.#journals.covers(key)) return true;
    return false;
  }

  /** The entry has the rows of all buckets, because a journal may start between two steps. */
  *#entryOfCommit(
    commit: CommitId,
    group: readonly LogRow[],
    stamp: number,
  ): Steps<JournaledWrite | undefined> {
    const { partition } = commit;
    const rows: JournalRow[] = [];
    let origin: JournaledWrite["origin"] = "rows";
    for (const row of group) {
      const { key, delta } = row;
      yield 1;
      const planned = rowOfResult(row);
      if (planned !== undefined) {
        // The delete of an absent key is no change.
        const unchanged = planned.paths.length === 0 ? decodeRecord(planned.record) : undefined;
        if (unchanged?.isTombstone !== true) rows.push(planned);
        continue;
      }
      const isOverwrite = this.#replacesRow({ partition, key }, delta);
      const before = this.#read(partition, key);
      if (before === DAMAGED) origin = "deltas";
      if (isOverwrite) rows.push(...writtenRows(key, before, delta));
      // A repair may have brought this row a later commit, which a backup must not get in part.
      else for (const after of rowsAfter(key, before, delta)) rows.push({ ...after, delta });
    }
    return rows.length === 0 ? undefined : { rows, stamp, origin, commit };
  }

  /**
   * Merges the changes of a chosen log entry that this node has planned. Returns false if a row
   * cannot be stored. The rows are written one by one, because no limit may block a chosen entry,
   * and the log still has it after a crash. A damaged row is left to its repair.
   */
  storeChosen(
    partition: number,
    changes: readonly RowChange[],
    canUseReserve = false,
    isOwn = true,
  ): boolean {
    for (const change of changes) {
      const { key } = change;
      const merged = this.#merge(partition, change);
      if (merged === "damaged") {
        this.skippedChanges++;
        continue;
      }
      if (typeof merged === "string") return false;
      this.#reportDots(change);
      const { before, row, delta } = merged;
      const [rowId, dot] = [{ partition, key }, this.#unpersisted.get(key) && merged.dot];
      if (!this.#persist(rowId, row, undefined, dot, undefined, canUseReserve, delta)) return false;
      if (isOwn) this.#onOwnWrite?.(key, before, row);
    }
    return true;
  }

  /** Like `storeChosen`, for the encoded deltas of any log entry. */
  mergeChosen(partition: number, rows: readonly RowDelta[], canUseReserve: boolean): boolean {
    const rowIds = rows.map(({ key }) => ({ partition, key }));
    this.prefetch(rowIds);
    for (let at = 0; at < rows.length; at++) {
      if (!this.#mergeChosenRow(rowIds[at]!, rows[at]!.delta, canUseReserve)) return false;
    }
    return true;
  }

  #mergeChosenRow(rowId: RowId, bytes: Uint8Array, canUseReserve: boolean): boolean {
    if (this.#replacesRow(rowId, bytes)) {
      const row = wrapRecord(0, bytes);
      return this.#persist(rowId, row, undefined, undefined, undefined, canUseReserve);
    }
    const delta = decodeRecord(bytes);
    if (delta === undefined) return true;
    const { partition, key } = rowId;
    const { skippedChanges } = this;
    const changes = [{ key, delta, isMinted: false }];
    const isStored = this.storeChosen(partition, changes, canUseReserve, false);
    if (this.skippedChanges > skippedChanges) this.#rowsWithoutEntry.add(key);
    return isStored;
  }

  /**
   * Merges a record from read repair or another background source, without an acknowledgment. An
   * unchanged row is not written. Returns false if the merge needs a new epoch and none is leased.
   *
   * A transfer of a new row is not journaled. The journals of its earlier owners have it, and a
   * whole partition would displace the entries that readers need.
   */
  repair(rowId: RowId, incoming: EncodedRecord, isTransfer = false): boolean {
    const loaded = this.load(rowId.partition, rowId.key);
    const row = loaded === DAMAGED ? EMPTY_ROW : loaded;
    const reserved =
      loaded === DAMAGED
        ? this.#startEpoch(rowId.key, "damaged")?.epoch
        : this.#reservedAfter(rowId.key, row, incoming.record);
    if (reserved === undefined) return false;
    if (loaded === DAMAGED && this.#rowsWithoutEntry.delete(rowId.key)) {
      this.#onRowLost?.(rowId.partition);
    }
    const joined = row.record.join(incoming.record);
    const changes = joined !== row.record || reserved !== row.reservedEpoch;
    if (changes || loaded === DAMAGED) {
      const bytes =
        joined === incoming.record
          ? wrapRecord(reserved, incoming.bytes)
          : encodeRow(reserved, joined);
      const dot = this.#unpersisted.seenBy(joined.context, rowId.key);
      const isMoved = isTransfer && loaded === EMPTY_ROW;
      const entry = isMoved ? undefined : this.#entryOf(rowId, recordBytesOf(bytes), NO_STAMP);
      this.#persist(rowId, bytes, undefined, dot, entry);
    }
    return true;
  }

  /** Does the work of `repair` without decoding, if the key has no row and the record one value. */
  storeIfNew(rowId: RowId, record: Uint8Array, isTransfer = false): boolean {
    if (!this.#isNewValue(rowId, record)) return false;
    const entry = isTransfer ? undefined : this.#entryOf(rowId, record, NO_STAMP);
    this.#persist(rowId, wrapRecord(0, record), undefined, undefined, entry);
    return true;
  }

  /** Stores new and overwritten plain values with one write, and merges the other rows. */
  storeBlock(
    rows: readonly AddressedRecord[],
    { needsMerge, merge, barrier, done }: BlockWrite,
  ): void {
    this.prefetch(rows);
    const plain = new Map<Key, PlainWrite>();
    const others = rows.filter((each) => {
      const { partition, key, record } = each;
      if (plain.has(key) || needsMerge(each) || this.#unpersisted.get(key)) return true;
      const before = this.#read(partition, key);
      if (before === DAMAGED) return true;
      if (before !== undefined) {
        if (hasReservation(before) || this.#journals.covers(key)) return true;
        if (bytesEqual(recordBytesOf(before), record)) return false;
      }
      if (!isSimpleOverwrite(record, before, UNRESERVED_HEAD_BYTES, this.#identity)) return true;
      plain.set(key, { partition, key, row: wrapRecord(0, record), before });
      return false;
    });
    const rejectedBefore = this.rejectedCount;
    if (plain.size > 0) this.#persistPlain([...plain.values()]);
    const isStored = others.every(merge) && this.rejectedCount === rejectedBefore;
    // A row that needed no change may not be durable yet, so this waits for all earlier writes.
    const onCompleted: OnCompleted = (now, result) => done(now, isStored && result === "durable");
    this.#effects.persist([barrier], this.#completions.tokenFor({ onCompleted }));
  }

  #isNewValue({ partition, key }: RowId, record: Uint8Array): boolean {
    const isNew = this.#read(partition, key) === undefined;
    if (!isNew || this.#unpersisted.get(key) !== undefined) return false;
    return isSimpleOverwrite(record, undefined, 0, this.#identity);
  }

  #persistPlain(writes: readonly PlainWrite[]): void {
    for (const write of writes) this.#onRow(write, write.before, write.row);
    this.#lastKey = undefined;
    const isStored = this.#store(writes, this.#completions.tokenFor(this.#unawaited), undefined);
    for (const write of writes) {
      this.#onWritten(write, write.before, isStored ? write.row : write.before);
    }
  }

  /** Returns the key's row if it is readable and has this digest. */
  rowWithDigest({ partition, key }: RowId, digest: RecordDigest): Uint8Array | undefined {
    const row = this.storedRow(partition, key);
    if (row === undefined || row === DAMAGED) return undefined;
    const { high, low } = rowDigest(row);
    return high === digest.high && low === digest.low ? row : undefined;
  }

  /**
   * Collects the row with this digest as the kind that the members confirmed in a GC round. The
   * local clock has no part in this, because it may have changed since.
   *
   * A tombstone that this node confirmed is removed even if it has become unreadable. It could
   * never be repaired, because the other replicas remove theirs.
   */
  collect(
    rowId: RowId,
    digest: RecordDigest,
    kind: Collectable,
    isConfirmed: boolean,
    isLeader = false,
  ): void {
    const row = this.load(rowId.partition, rowId.key);
    if (row === DAMAGED) {
      if (isConfirmed && kind === "tombstone") {
        this.#persist(rowId, undefined, undefined, undefined);
      }
      return;
    }
    const before = this.rowWithDigest(rowId, digest);
    // Rule G15: A write since the confirmation must stay.
    if (before === undefined) return;
    if (kind === "prunable") return this.#prune(rowId, row);
    const { context, dots, isTombstone } = row.record;
    if (isTombstone !== (kind === "tombstone")) return;
    if (kind === "expired") {
      const deleted = row.record.join(deleteDelta(context, resetsFor(dots)));
      const bytes = encodeRow(row.reservedEpoch, deleted);
      const entry = this.#entryOf(rowId, recordBytesOf(bytes), NO_STAMP);
      const expiry = entry && ({ ...entry, origin: "expiry" } as const);
      const isStored = this.#persist(rowId, bytes, undefined, undefined, expiry);
      if (isStored && isLeader) this.#onOwnWrite?.(rowId.key, before, bytes);
      return;
    }
    this.#persist(rowId, undefined, undefined, undefined);
    this.#effects.emit({ kind: "tombstone-collected", key: rowId.key, context });
  }

  /** Removes a row that this node no longer owns, once the new replicas have its data. */
  erase(rowId: RowId): boolean {
    // The last row that was read may be that of the same key in another partition.
    this.#lastKey = undefined;
    return this.#persist(rowId, undefined, undefined, undefined);
  }

  /**
   * Like `storeBlock`, for misplaced rows that replace those of their keys after a bucket move.
   * Returns false if the disk is full.
   */
  storeCopies(rows: readonly AddressedRecord[], barrier: RowWrite, done: OnBlockStored): boolean {
    const { rejectedCount } = this;
    const merge = (row: AddressedRecord): boolean => this.#mergeCopy(row);
    this.storeBlock(rows, { needsMerge: () => false, merge, barrier, done });
    // The last row that was read must not be taken for the present row of its key.
    this.#lastKey = undefined;
    return this.rejectedCount === rejectedCount;
  }

  #mergeCopy({ partition, key, record }: AddressedRecord): boolean {
    const before = this.#rows.get(partition, key);
    if (typeof before === "object" && bytesEqual(recordBytesOf(before), record)) return true;
    const row = (typeof before === "object" && decodeRow(before)) || EMPTY_ROW;
    const joined = row.record.join(decodeRecord(record) ?? EMPTY_RECORD);
    if (joined === row.record) return true;
    const own = highestDotOf(joined.context, this.#identity);
    const kept = this.#reservedIn(row);
    const isAheadOfRow = own !== undefined && own.epoch >= kept;
    // Rule M15: This node may have issued a later dot, which the sender of the copy has missed.
    const reserved = isAheadOfRow ? this.#startEpoch(key, "replica-ahead")?.epoch : kept;
    if (reserved === undefined) return false;
    return this.#store([{ partition, key, row: encodeRow(reserved, joined) }], NO_TOKEN, undefined);
  }

  #tokenFor(pending: Pending): number {
    const token = this.#completions.tokenFor(pending);
    this.#onAwaited?.(token);
    return token;
  }

  readonly #onCompleted = (now: Instant, result: DiskWriteResult, pending: Pending): void => {
    if (result === "full") this.#onRejected?.(now);
    const { waiter, key, dot, more } = pending;
    if (dot !== undefined && result === "durable") this.#unpersisted.onDurable(key, dot);
    if (more !== undefined && result === "durable") {
      for (const row of more) if (row.dot) this.#unpersisted.onDurable(row.key, row.dot);
    }
    if (waiter === undefined) return;
    if ("to" in waiter) {
      // Rule D7: A crash would undo a copy that the coordinator has counted.
      this.#acknowledger.onStored(now, waiter.to, waiter.id, result, waiter.conflict);
    } else if (result === "durable") waiter.onDurable(now);
  };

  #mergeRows(
    partition: number,
    changes: readonly RowChange[],
  ): readonly MergedRow[] | RejectReason {
    const merged: MergedRow[] = [];
    let loadedBytes = 0;
    // Rule D8: All rows are merged before any is stored, or repair would spread a part of a batch.
    for (const change of changes) {
      // The coordinator of a batch checks only its own rows, which may be much smaller than these.
      if (loadedBytes > this.#recordBytesMax) return "full";
      const row = this.#merge(partition, change);
      if (typeof row === "string") return row;
      if (typeof row.before === "object" && kindOf(change.key) === "tuple") {
        loadedBytes += recordBytesOf(row.before).length;
      }
      merged.push(row);
    }
    for (const change of changes) this.#reportDots(change);
    return merged;
  }

  /** Returns the row with the delta joined into it. The row is rarely decoded for this. */
  #merge(partition: number, change: RowChange): MergedRow | RejectReason {
    const { key, isMinted, overwrite } = change;
    if (overwrite && this.#replacesRow({ partition, key }, overwrite.record, NO_ACTOR)) {
      const { row, epoch, n } = overwrite;
      const dot = { epoch, n };
      return { key, before: this.#lastRow, row, dot, delta: undefined, isReplaced: true };
    }
    const { delta } = change;
    const before = this.#read(partition, key);
    const isPlain = typeof before === "object" && !hasReservation(before);
    const encoded = isPlain ? joinEncoded(before, UNRESERVED_HEAD_BYTES, delta) : undefined;
    // The choice of an epoch depends only on the context.
    const stored = encoded
      ? { reservedEpoch: 0, record: deleteDelta(encoded.before) }
      : this.#decode(partition, key, before);
    // Rule D9: The delta alone would replace the writes that the row had.
    if (stored === DAMAGED) return "damaged";
    // A new dot uses the reserved epoch or a later one, so it clears the reservation.
    const reserved = isMinted ? 0 : this.#reservedAfter(key, stored, delta);
    if (reserved === undefined) return "epochs-exhausted";
    const joined = encoded === undefined ? stored.record.join(delta) : undefined;
    const dot = isMinted
      ? highestDotOf(delta.context, this.#identity)
      : this.#unpersisted.seenBy((encoded ?? joined!).context, key);
    assert(dot !== undefined || !isMinted, "a locally coordinated write has no dot of this node");
    const row =
      encoded === undefined
        ? encodeRow(reserved, joined!)
        : reserved === 0
          ? encoded.bytes
          : wrapRecord(reserved, recordBytesOf(encoded.bytes));
    return { key, before, row, dot, delta, isReplaced: encoded?.isDelta ?? joined === delta };
  }

  /**
   * Returns the row's context if the delta writes a value, and leaves other live dots beside it.
   */
  #conflictOf({ partition, key }: RowId, delta: CausalRecord): CausalContext | undefined {
    if (!delta.dots.some((dot) => isValue(dot, ""))) return undefined;
    const row = this.load(partition, key);
    if (row === DAMAGED) return undefined;
    const { dots, context } = row.record;
    // Rule D12: The coordinator has read nothing, so only this tells it what it has missed.
    return dots.every((dot) => contains(delta.context, dot, dot.n)) ? undefined : context;
  }

  #entryOfRows(
    merged: readonly MergedRow[],
    deltas: readonly RowDelta[],
    stamp: number,
  ): JournaledWrite | undefined {
    if (!this.isJournaled(merged)) return undefined;
    const rows = merged.flatMap(({ key, before, row }, at) => {
      return writtenRows(key, before, recordBytesOf(row), deltas[at]!.delta);
    });
    return { rows, stamp, origin: "rows" };
  }

  #persistRows(
    partition: number,
    rows: readonly MergedRow[],
    waiter: Waiter,
    entry: JournaledWrite | undefined,
  ): void {
    for (const { key, before, row, delta } of rows) {
      this.#onRow({ partition, key }, before, row, delta);
    }
    this.#lastRow = undefined;
    this.#lastKey = undefined;
    const [first, ...more] = rows.map(({ key, dot }) => ({ key, dot }));
    const onCompleted = this.#onCompleted;
    const token = this.#tokenFor({ onCompleted, waiter, key: first!.key, dot: first!.dot, more });
    const writes = rows.map(({ key, row }) => {
      // A full replica that lacks a chunk must not block the delete that would free space.
      const canUseReserve = kindOf(key) === "chunk" && isDeadRow(row, 0);
      return canUseReserve ? { partition, key, row, canUseReserve } : { partition, key, row };
    });
    const isStored = this.#store(writes, token, entry);
    this.wasRejected = !isStored;
    for (const { key, before, row, dot } of rows) {
      if (dot !== undefined) this.#unpersisted.onWritten(key, dot, isStored);
      this.#onWritten({ partition, key }, before, isStored ? row : before);
    }
  }

  #prune(rowId: RowId, { reservedEpoch, record }: Row): void {
    const pruned = withoutDeadEntries(record);
    const context = record.context.filter((entry) => !pruned.context.includes(entry));
    if (context.length === 0) return;
    this.#effects.emit({ kind: "vector-pruned", key: rowId.key, context });
    const reserved = this.#reservedIn({ reservedEpoch, record: pruned });
    this.#persist(rowId, encodeRow(reserved, pruned), undefined, undefined);
  }

  #replacesRow({ partition, key }: RowId, delta: Uint8Array, own = this.#identity): boolean {
    if (this.#unpersisted.get(key) !== undefined) return false;
    const row = this.#read(partition, key);
    if (row === DAMAGED) return false;
    if (row !== undefined && hasReservation(row)) return false;
    return isSimpleOverwrite(delta, row, UNRESERVED_HEAD_BYTES, own);
  }

  /**
   * An engine that has lost keys reports every unknown key as damaged. A read repairs such a key,
   * but no read names a chunk. It is absent once the partition matches all other replicas.
   */
  #isNewChunk(partition: number, key: Key): boolean {
    if (kindOf(key) !== "chunk" || this.#hasLostKeys(partition)) return false;
    return this.#rows.range(partition, key, boundAfter(key), false, 1).length === 0;
  }

  #get(partition: number, key: Key): RowRead {
    const row = this.#rows.get(partition, key);
    if (row === DAMAGED) this.damagedRows.add(partition, key);
    return row;
  }

  #read(partition: number, key: Key): RowRead {
    this.#lastKey = key;
    return (this.#lastRow = this.#get(partition, key));
  }

  /** Returns the journal entry for a record that is about to be stored, if it needs one. */
  #entryOf(
    { partition, key }: RowId,
    record: Uint8Array,
    stamp: number,
    delta?: Uint8Array | CausalRecord,
  ): JournaledWrite | undefined {
    if (!this.#journals.covers(key)) return undefined;
    const before = this.#lastKey === key ? this.#lastRow : this.#rows.get(partition, key);
    const encoded =
      delta === undefined || delta instanceof Uint8Array ? delta : encodeRecord(delta);
    return { rows: writtenRows(key, before, record, encoded), stamp, origin: "rows" };
  }

  #store(writes: readonly RowWrite[], token: number, entry: JournaledWrite | undefined): boolean {
    const isStored =
      entry === undefined
        ? this.#effects.persist(writes, token)
        : this.#journals.persist(this.#effects, writes, token, entry);
    if (!isStored) this.rejectedCount++;
    return isStored;
  }

  /** Returns false if a full disk has rejected the write. */
  #persist(
    rowId: RowId,
    row: Uint8Array | undefined,
    waiter: Waiter | undefined,
    dot: LocalDot | undefined,
    entry?: JournaledWrite,
    canUseReserve = false,
    delta?: CausalRecord,
  ): boolean {
    const { partition, key } = rowId;
    const before = this.#lastKey === key ? this.#lastRow : this.#rows.get(partition, key);
    this.#lastRow = undefined;
    this.#lastKey = undefined;
    this.#onRow(rowId, before, row, delta);
    const isAwaited = waiter !== undefined || dot !== undefined || entry !== undefined;
    const token = isAwaited
      ? this.#tokenFor({ onCompleted: this.#onCompleted, waiter, key, dot, more: undefined })
      : this.#completions.tokenFor(this.#unawaited);
    const write = canUseReserve ? { partition, key, row, canUseReserve } : { partition, key, row };
    const isStored = this.#store([write], token, entry);
    this.#onWritten(rowId, before, isStored ? row : before);
    return isStored;
  }

  /**
   * Returns the epoch to reserve after merging a peer's record. It is a new epoch if the record has
   * a later dot of this node than the row, or undefined if that is needed and none is leased.
   */
  #reservedAfter(key: Key, row: Row, incoming: CausalRecord): number | undefined {
    const theirs = highestDotOf(incoming.context, this.#identity);
    if (theirs === undefined) return this.#reservedIn(row);
    const own = this.#highestKnown(key, row);
    if (own !== undefined && !isAhead(theirs, own)) return this.#reservedIn(row);
    // Rule D2: The row has lost dots of this node, and the record need not have the latest one.
    return this.#startEpoch(key, "replica-ahead")?.epoch;
  }

  /** Returns this node's highest known dot for the key, including one that is not persisted. */
  #highestKnown(key: Key, row: Row): LocalDot | undefined {
    const stored = this.#highestStored(row);
    const unpersisted = this.#unpersisted.get(key);
    // Rule D3: Other replicas may have stored a dot that the local disk has rejected.
    return unpersisted !== undefined && (!stored || isAhead(unpersisted, stored))
      ? unpersisted
      : stored;
  }

  /**
   * Returns this node's highest dot according to the row. A reserved epoch counts as its dot zero.
   */
  #highestStored(row: Row): LocalDot | undefined {
    const own = highestDotOf(row.record.context, this.#identity);
    const reserved = this.#reservedIn(row);
    return reserved > (own?.epoch ?? 0) ? { epoch: reserved, n: 0 } : own;
  }

  /**
   * Returns the epoch that this node has reserved in the row, or 0. A reservation made under a
   * previous identity is invalid, because the current lease may assign the same number to another
   * key. It is therefore ignored if the record has no dot of this identity, and a new epoch is used
   * instead.
   */
  #reservedIn({ reservedEpoch, record }: Row): number {
    if (reservedEpoch === 0) return 0;
    return highestDotOf(record.context, this.#identity) === undefined ? 0 : reservedEpoch;
  }

  #startEpoch(key: Key, reason: EpochReason): LocalDot | undefined {
    const epoch = this.#epochs.take();
    if (epoch === undefined) return undefined;
    this.#effects.emit({ kind: "epoch-allocated", key, epoch, reason });
    return { epoch, n: 1 };
  }
}

function isAhead(theirs: LocalDot, own: LocalDot): boolean {
  return theirs.epoch !== own.epoch ? theirs.epoch > own.epoch : theirs.n > own.n;
}

/** Remembers the unreadable rows that a node has found, until they are repaired or removed. */
class DamagedRows {
  readonly #rows: Pick<EngineReader, "get" | "takeDamaged">;
  readonly #partitions: Map<Key, number> = new Map();

  constructor(rows: Pick<EngineReader, "get" | "takeDamaged">) {
    this.#rows = rows;
  }

  add(partition: number, key: Key): void {
    if (this.#partitions.size < DAMAGED_ROWS_MAX) this.#partitions.set(key, partition);
  }

  /** Returns the rows that are still unreadable, in the partitions that the node still holds. */
  list(isHeld: (partition: number) => boolean): readonly RowAddress[] {
    for (const { partition, key } of this.#rows.takeDamaged?.() ?? []) this.add(partition, key);
    for (const [key, partition] of this.#partitions) {
      const isDamaged = isHeld(partition) && this.#rows.get(partition, key) === DAMAGED;
      if (!isDamaged) this.#partitions.delete(key);
    }
    return [...this.#partitions].map(([key, partition]) => ({ partition, key }));
  }
}
