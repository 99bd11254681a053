/**
 * A node's part as an owner: it loads, joins and stores the rows of its keys, and it alone hands
 * out its dots.
 *
 * A dot that is handed out twice loses an acknowledged write: the second value looks already seen
 * to everybody who saw the first. So the number of the next dot comes from what is stored, and
 * whenever the stored row might be older than what this node once handed out, the node goes on
 * under a new epoch, which nobody has seen anything of. The cases, and every one of them is needed
 * (each variant without one of them lost acknowledged writes):
 *
 *     first           the row holds no dot of this node
 *     context-ahead   a client has seen a dot of this node that the row does not hold
 *     boot-floor      the epoch is from before an unclean stop: the row's tail may be gone
 *     replica-ahead   a peer's record holds a dot of this node that the row does not: an epoch is
 *                     reserved now, and used at the next put
 *     damaged         the row could not be read and was replaced by a peer's
 *
 * Acknowledgements leave in `completed`, attached to the write that earned them (law 1).
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import { IdTable } from "../../base/id-table.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import { type CausalContext, highestDotOf } from "../../model/causality/context.ts";
import { resetsFor } from "../../model/causality/counter.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  encodeRecord,
  type RecordDigest,
} from "../../model/causality/record-codec.ts";
import { type CausalRecord, deleteDelta, EMPTY_RECORD } from "../../model/causality/record.ts";
import { isSimpleOverwrite } from "../../model/causality/simple-overwrite.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { EpochReason } from "../../protocol/events.ts";
import type { RejectReason } from "../../protocol/messages.ts";
import {
  type DiskWriteResult,
  type RowRead,
  type RowReader,
  DAMAGED,
} from "../../storage/engine.ts";
import type { EpochLease } from "../../model/causality/epoch-lease.ts";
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
} from "./row.ts";
import { type LocalDot, UnpersistedDots } from "./unpersisted-dots.ts";

/** Who is told when a write is durable. */
export interface Acknowledger {
  onStored(now: Instant, to: NodeId, id: number, answer: DiskWriteResult): void;
}

export interface ReplicaDeps {
  readonly identity: ActorId;
  readonly epochs: EpochLease;
  readonly rows: RowReader;
  readonly effects: Effects;
  readonly acknowledger: Acknowledger;
  /** A row is about to be stored in place of another, or to be removed. */
  readonly onRow: (rowId: RowId, before: RowRead, row: Uint8Array | undefined) => void;
}

interface RowId {
  readonly partition: number;
  readonly key: Key;
}

/** A record and the bytes it came in. */
interface EncodedRecord {
  readonly record: CausalRecord;
  readonly bytes: Uint8Array;
}

interface Waiter {
  readonly to: NodeId;
  readonly id: number;
}

const EMPTY_ROW: Row = { reservedEpoch: 0, record: EMPTY_RECORD };
/** The token of writes that nobody waits for. */
const NO_TOKEN = 0;
/** A write on its way to the disk: who waits for it, and which unstored dot it would store. */
interface Pending {
  readonly waiter: Waiter | undefined;
  readonly key: Key;
  readonly dot: LocalDot | undefined;
}

export class Replica {
  readonly #identity: ActorId;
  readonly #epochs: EpochLease;
  readonly #rows: RowReader;
  readonly #effects: Effects;
  readonly #acknowledger: Acknowledger;
  readonly #onRow: ReplicaDeps["onRow"];
  readonly #pending: IdTable<Pending> = new IdTable();
  readonly #unpersisted: UnpersistedDots;
  /** What was read last: a row is stored in the same input that has read it. */
  #lastKey: Key | undefined = undefined;
  #lastRow: RowRead = undefined;

  constructor(deps: ReplicaDeps) {
    this.#identity = deps.identity;
    this.#unpersisted = new UnpersistedDots(deps.identity);
    this.#epochs = deps.epochs;
    this.#rows = deps.rows;
    this.#effects = deps.effects;
    this.#acknowledger = deps.acknowledger;
    this.#onRow = deps.onRow;
  }

  /** Writes that are not durable yet and whose completion means something. */
  get waitingCount(): number {
    return this.#pending.size;
  }

  load(partition: number, key: Key): Row | typeof DAMAGED {
    const bytes = this.#read(partition, key);
    if (bytes === undefined) return EMPTY_ROW;
    const row = bytes === DAMAGED ? undefined : decodeRow(bytes);
    if (row !== undefined) return row;
    this.#effects.emit({ kind: "row-damaged", key });
    return DAMAGED;
  }

  /** The encoded record, without decoding it; no bytes when nothing is held. */
  recordBytes(partition: number, key: Key): Uint8Array | undefined | typeof DAMAGED {
    const bytes = this.#rows.get(partition, key);
    return bytes === undefined || bytes === DAMAGED ? bytes : recordBytesOf(bytes);
  }

  digest(partition: number, key: Key): RecordDigest | typeof DAMAGED {
    const bytes = this.#rows.get(partition, key);
    if (bytes === DAMAGED) return DAMAGED;
    return bytes === undefined ? ABSENT_DIGEST : rowDigest(bytes);
  }

  /**
   * The dot for a write that this node coordinates. `context` is what the client says it has seen.
   * Undefined when no epoch is leased, or when the disk has been full for too many keys.
   */
  nextDot(key: Key, row: Row, context: CausalContext | undefined): LocalDot | undefined {
    if (this.#unpersisted.isFull && this.#unpersisted.get(key) === undefined) return undefined;
    const own = this.#highestKnown(key, row);
    const claimed = context === undefined ? undefined : highestDotOf(context, this.#identity);
    if (own === undefined) return this.#startEpoch(key, "first");
    if (claimed !== undefined && isAhead(claimed, own)) {
      return this.#startEpoch(key, "context-ahead");
    }
    if (own.epoch <= this.#epochs.bootFloor) return this.#startEpoch(key, "boot-floor");
    return { epoch: own.epoch, n: own.n + 1 };
  }

  /**
   * Stores this node's own write, and tells `to` when it is durable. Answers the encoded delta,
   * which the other owners are sent: when the delta says it all it is a view of the stored row,
   * encoded once.
   */
  storeLocal(rowId: RowId, row: Row, delta: CausalRecord, waiter: Waiter): Uint8Array {
    const joined = row.record.join(delta);
    const dot = highestDotOf(delta.context, this.#identity);
    assert(dot !== undefined, "an own write without a dot of its own");
    this.#unpersisted.set(rowId.key, dot);
    // The new dot is of the reserved epoch or of a later one: the reservation is used up.
    const bytes = encodeRow(0, joined);
    this.#persist(rowId, bytes, waiter, dot);
    return joined === delta ? recordBytesOf(bytes) : encodeRecord(delta);
  }

  /**
   * Joins what another node coordinated, as it came. The usual delta is what is stored afterwards:
   * nothing is decoded then.
   */
  receive(rowId: RowId, delta: Uint8Array, waiter: Waiter): RejectReason | "malformed" | undefined {
    if (this.#replacesRow(rowId, delta)) {
      this.#persist(rowId, wrapRecord(0, delta), waiter, undefined);
      return undefined;
    }
    const record = decodeRecord(delta);
    return record === undefined ? "malformed" : this.apply(rowId, { record, bytes: delta }, waiter);
  }

  /**
   * Joins what another node coordinated. Answers why not, or nothing; an acknowledgement comes when
   * it is durable, also for a record that changes nothing: the first copy of it may be on its way
   * to the disk still.
   */
  apply(rowId: RowId, incoming: EncodedRecord, waiter: Waiter): RejectReason | undefined {
    const row = this.load(rowId.partition, rowId.key);
    if (row === DAMAGED) return "damaged";
    const reserved = this.#reservedAfter(rowId.key, row, incoming.record);
    if (reserved === undefined) return "epochs-exhausted";
    const joined = row.record.join(incoming.record);
    this.#persistJoined(rowId, reserved, joined, incoming, waiter);
    return undefined;
  }

  /**
   * Joins what was found elsewhere. Nobody waits, and what changes nothing is not written. False
   * when this node cannot join it now, for want of an epoch.
   */
  repair(rowId: RowId, incoming: EncodedRecord): boolean {
    const loaded = this.load(rowId.partition, rowId.key);
    const row = loaded === DAMAGED ? EMPTY_ROW : loaded;
    const reserved =
      loaded === DAMAGED
        ? this.#startEpoch(rowId.key, "damaged")?.epoch
        : this.#reservedAfter(rowId.key, row, incoming.record);
    if (reserved === undefined) return false;
    const joined = row.record.join(incoming.record);
    const changes = joined !== row.record || reserved !== row.reservedEpoch;
    if (changes || loaded === DAMAGED) {
      this.#persistJoined(rowId, reserved, joined, incoming, undefined);
    }
    return true;
  }

  /** Whether the row of this key is that tombstone: nothing is alive in it. */
  isTombstone({ partition, key }: RowId, digest: RecordDigest, wallMs: number): boolean {
    const row = this.#rows.get(partition, key);
    if (row === undefined || row === DAMAGED || !isDeadRow(row, wallMs)) return false;
    const { high, low } = rowDigest(row);
    return high === digest.high && low === digest.low;
  }

  /**
   * Nobody remembers what was deleted: nobody needs to remember that it was. What has expired is
   * still remembered, by its dot, so it is deleted first; a later round removes that. A row that
   * cannot be read is removed when somebody vouches that it was that tombstone.
   */
  collectTombstone(rowId: RowId, digest: RecordDigest, isConfirmed: boolean, wallMs: number): void {
    const row = this.load(rowId.partition, rowId.key);
    if (row === DAMAGED) {
      if (isConfirmed) this.#persist(rowId, undefined, undefined, undefined);
      return;
    }
    if (!this.isTombstone(rowId, digest, wallMs)) return;
    const { context, dots, isTombstone } = row.record;
    if (!isTombstone) {
      const deleted = row.record.join(deleteDelta(context, resetsFor(dots)));
      return this.#persist(rowId, encodeRow(row.reservedEpoch, deleted), undefined, undefined);
    }
    this.#persist(rowId, undefined, undefined, undefined);
    this.#effects.emit({ kind: "tombstone-collected", key: rowId.key, context });
  }

  /** Others own it now, and have all that there is. */
  erase(rowId: RowId): void {
    this.#persist(rowId, undefined, undefined, undefined);
  }

  completed(now: Instant, token: number, answer: DiskWriteResult): void {
    const pending = this.#pending.take(token);
    if (pending === undefined) return;
    const { waiter, key, dot } = pending;
    if (dot !== undefined && answer === "durable") this.#unpersisted.onDurable(key, dot);
    if (waiter !== undefined) this.#acknowledger.onStored(now, waiter.to, waiter.id, answer);
  }

  #replacesRow({ partition, key }: RowId, delta: Uint8Array): boolean {
    if (this.#unpersisted.get(key) !== undefined) return false;
    const row = this.#read(partition, key);
    if (row === DAMAGED) return false;
    if (row !== undefined && hasReservation(row)) return false;
    return isSimpleOverwrite(delta, row, UNRESERVED_HEAD_BYTES, this.#identity);
  }

  #read(partition: number, key: Key): RowRead {
    this.#lastKey = key;
    return (this.#lastRow = this.#rows.get(partition, key));
  }

  #persist(
    rowId: RowId,
    row: Uint8Array | undefined,
    waiter: Waiter | undefined,
    dot: LocalDot | undefined,
  ): void {
    const { partition, key } = rowId;
    const before = this.#lastKey === key ? this.#lastRow : this.#rows.get(partition, key);
    this.#lastRow = undefined;
    this.#lastKey = undefined;
    this.#onRow(rowId, before, row);
    const isAwaited = waiter !== undefined || dot !== undefined;
    const token = isAwaited ? this.#pending.nextId() : NO_TOKEN;
    if (isAwaited) this.#pending.set(token, { waiter, key, dot });
    this.#effects.persist([{ partition, key, row }], token);
  }

  /** When the joined record is the incoming one, the bytes that came are copied, not encoded. */
  #persistJoined(
    rowId: RowId,
    reserved: number,
    joined: CausalRecord,
    incoming: EncodedRecord,
    waiter: Waiter | undefined,
  ): void {
    const row =
      joined === incoming.record
        ? wrapRecord(reserved, incoming.bytes)
        : encodeRow(reserved, joined);
    this.#persist(rowId, row, waiter, this.#unpersisted.seenBy(joined, rowId.key));
  }

  /**
   * What to reserve after joining a peer's record: a new epoch when it knows more of this node than
   * the row does.
   */
  #reservedAfter(key: Key, row: Row, incoming: CausalRecord): number | undefined {
    const theirs = highestDotOf(incoming.context, this.#identity);
    if (theirs === undefined) return this.#reservedIn(row);
    const own = this.#highestKnown(key, row);
    if (own !== undefined && !isAhead(theirs, own)) return this.#reservedIn(row);
    return this.#startEpoch(key, "replica-ahead")?.epoch;
  }

  /** The highest dot of this node that it remembers, also one that the disk had no room for. */
  #highestKnown(key: Key, row: Row): LocalDot | undefined {
    const stored = this.#highestStored(row);
    const unpersisted = this.#unpersisted.get(key);
    return unpersisted !== undefined && (!stored || isAhead(unpersisted, stored))
      ? unpersisted
      : stored;
  }

  /**
   * The highest dot of this node that the row accounts for; a reserved epoch counts as its dot
   * zero.
   */
  #highestStored(row: Row): LocalDot | undefined {
    const own = highestDotOf(row.record.context, this.#identity);
    const reserved = this.#reservedIn(row);
    return reserved > (own?.epoch ?? 0) ? { epoch: reserved, n: 0 } : own;
  }

  /**
   * What this node has reserved. An epoch that was reserved before it took another identity is not
   * its own, and its lease may hand out the same number for another key: where the record knows
   * nothing of this identity it is passed over, and a new epoch is as good.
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
