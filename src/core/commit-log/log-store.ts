/**
 * Stores this node's commit logs, in a reserved partition that replication never reads.
 *
 *     log/12                 │ promised ballot │                            of partition 12
 *     log/12-0, log/12-1     │ ballot │ sequence │ entry │                  see `entry-codec.ts`
 *     log/intact             │ actor │ a bitmap of partitions │
 *     log/used               present once any log has a row
 *
 * An entry is stored under the parity of its sequence. It thus replaces the entry before the
 * previous one, and is written only once. The ballot of the tail counts as promised too.
 *
 * An empty, restored or copied disk has no `intact` row of this actor, so the node knows that it
 * may have forgotten votes.
 */
import { assert } from "../base/assert.ts";
import { allocTransient, ByteReader, ByteWriter } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import type { Steps } from "../base/steps.ts";
import { type ActorId, sameIdentity } from "../model/causality/actor.ts";
import type { Key } from "../model/keys/key.ts";
import {
  type Ballot,
  higherBallot,
  isHigherBallot,
  NO_BALLOT,
  readBallot,
  writeBallot,
} from "../protocol/ballot.ts";
import { type Completions, NO_TOKEN } from "../protocol/completions.ts";
import { isSameHold, NO_HOLDS, type ScopeHold } from "../protocol/cross-partition.ts";
import type { Effects } from "../protocol/effects.ts";
import {
  DAMAGED,
  type DiskWriteResult,
  type RowRead,
  type RowReader,
  type RowWrite,
  LOG_PARTITION,
} from "../storage/engine.ts";
import { decodeEntry, withEncoding } from "./entry-codec.ts";
import { laterTail, type LogEntry, type LogTail } from "./messages.ts";

const INTACT_KEY = "log/intact" as Key;
const USED_KEY = "log/used" as Key;
/** The most bytes that an entry's row needs beside the entry. */
const ENTRY_HEAD_BYTES_MAX = 32;

/** The acceptor state of one partition. */
export class PartitionLog {
  promised: Ballot = NO_BALLOT;
  tail: LogTail | undefined = undefined;
  /** Whether the tail's last entry is known to be chosen, and has been merged into the rows. */
  isMerged = false;
  /**
   * Whether a follower's rows are known to be the result of exactly the entries up to the last
   * merged one. See `followers/barriers.ts`.
   */
  isExact = false;
  /** The rest of the merge of a large entry. See `acceptor.ts`. */
  merging:
    | { readonly ballot: Ballot; readonly sequence: number; readonly steps: Steps<boolean> }
    | undefined;
  /** Whether a row of the log is unreadable, so that votes may be lost. */
  isDamaged = false;
  /** When a leader last stored something in the log. */
  writtenAt: Instant = 0;
  /** When the tail was stored or loaded. A leader without a majority only renews promises. */
  acceptedAt: Instant = 0;
  readonly promiseKey: Key;
  /** By the parity of the sequence. */
  readonly entryKeys: readonly Key[];

  constructor(partition: number) {
    this.promiseKey = `log/${partition}` as Key;
    this.entryKeys = [0, 1].map((parity) => `log/${partition}-${parity}` as Key);
  }

  /** The holds whose finish is not in the rows. It may be in the last entry. */
  get unfinished(): readonly ScopeHold[] {
    if (this.tail === undefined) return NO_HOLDS;
    const { entry, previous } = this.tail;
    if (this.isMerged || entry.rows.length === 0) return entry.holds;
    return [...entry.holds, ...endedIn(previous.holds, entry)];
  }

  /** Whether a skip would drop a write that is not in the rows. The skip ends after `previous`. */
  losesWriteBefore(previous: LogEntry): boolean {
    if (!this.isMerged && this.tail !== undefined && this.tail.entry.rows.length > 0) return true;
    return endedIn(this.unfinished, previous).length > 0;
  }
}

/** Returns the holds that the entry no longer lists. */
function endedIn(holds: readonly ScopeHold[], entry: LogEntry): readonly ScopeHold[] {
  return holds.filter((hold) => !entry.holds.some((each) => isSameHold(each, hold)));
}

type Done = (now: Instant) => void;

export class LogStore {
  /** When any log last dropped a write that may be acknowledged, without merging it. */
  skippedAt: Instant = Number.NEGATIVE_INFINITY;
  readonly #rows: RowReader;
  readonly #effects: Pick<Effects, "persist">;
  readonly #completions: Completions;
  readonly #actor: ActorId;
  readonly #logs: (PartitionLog | undefined)[] = [];
  readonly #intact: Uint8Array;
  #hasLogs: boolean;
  /** The number of writes of the `intact` row that are in flight. */
  #marking = 0;

  constructor(
    rows: RowReader,
    effects: Pick<Effects, "persist">,
    completions: Completions,
    actor: ActorId,
    partitionCount: number,
  ) {
    this.#rows = rows;
    this.#effects = effects;
    this.#completions = completions;
    this.#actor = actor;
    this.#hasLogs = rows.get(LOG_PARTITION, USED_KEY) !== undefined;
    this.#intact = new Uint8Array(Math.ceil(partitionCount / 8));
    const row = rows.get(LOG_PARTITION, INTACT_KEY);
    if (typeof row !== "object") return;
    const reader = new ByteReader(row);
    const isOwn = sameIdentity({ high: reader.i32(), low: reader.i32() }, actor);
    // Rule L26: The row of another actor comes from a backup or a copy, which lacks later votes.
    if (isOwn && reader.remaining === this.#intact.length) {
      this.#intact.set(reader.raw(reader.remaining));
    }
  }

  /** False until this node first stores a promise or an entry. */
  get hasLogs(): boolean {
    return this.#hasLogs;
  }

  log(partition: number): PartitionLog {
    return (this.#logs[partition] ??= this.#load(partition));
  }

  /** Whether this disk has had all of the node's votes since it was last recovered. */
  isIntact(partition: number): boolean {
    return (this.#intact[partition >> 3]! & (1 << (partition & 7))) !== 0;
  }

  /** Whether a crash could still undo a call of `markIntact`. */
  get isMarking(): boolean {
    return this.#marking > 0;
  }

  /** The row is durable before any later vote. If it is lost, the node only recovers again. */
  markIntact(partitions: readonly number[]): void {
    if (partitions.every((partition) => this.isIntact(partition))) return;
    for (const partition of partitions) this.#intact[partition >> 3]! |= 1 << (partition & 7);
    this.#writeIntact();
  }

  markLost(partition: number): void {
    // Rule L55: The rows have lost an entry.
    this.log(partition).isExact = false;
    this.#intact[partition >> 3]! &= ~(1 << (partition & 7));
    this.#writeIntact();
  }

  #writeIntact(): void {
    const writer = new ByteWriter();
    writer.u32(this.#actor.high);
    writer.u32(this.#actor.low);
    writer.raw(this.#intact);
    const row = writer.finish();
    const write = { partition: LOG_PARTITION, key: INTACT_KEY, row, canUseReserve: true };
    if (this.#write([write], () => this.#marking--)) this.#marking++;
  }

  /** Returns false if the disk has no space. `done` is called once the promise is durable. */
  promise(partition: number, ballot: Ballot, done: Done): boolean {
    this.#assertNotPreempted(partition, ballot);
    if (!this.#writeLog([promiseWrite(this.log(partition), ballot)], done)) return false;
    this.log(partition).promised = ballot;
    return true;
  }

  /** Like `promise`. */
  accept(partition: number, tail: LogTail, canUseReserve: boolean, done: Done): boolean {
    this.#assertNotPreempted(partition, tail.ballot);
    assert(laterTail(this.log(partition).tail, tail) === tail, "log {} would go back", partition);
    return this.#storeTail(partition, tail, canUseReserve, [], done);
  }

  /** Replaces every row of the log, including unreadable ones. */
  restore(partition: number, promised: Ballot, tail: LogTail | undefined): boolean {
    this.#assertNotPreempted(partition, promised);
    assert(laterTail(tail, this.log(partition).tail) === tail, "log {} would go back", partition);
    assert(!isHigherBallot(tail?.ballot ?? NO_BALLOT, promised), "a tail is above its promise");
    const writes = [promiseWrite(this.log(partition), promised)];
    const isStored =
      tail === undefined
        ? this.#writeLog([...writes, ...removals(this.log(partition).entryKeys)])
        : this.#storeTail(partition, tail, true, writes);
    if (!isStored) return false;
    const log = this.log(partition);
    log.promised = promised;
    log.isDamaged = false;
    return true;
  }

  /** Removes the log of a partition that this node no longer holds. */
  erase(partition: number): void {
    const { promised, isDamaged, promiseKey, entryKeys } = this.log(partition);
    if (promised.counter === 0 && !isDamaged) return;
    this.#write(removals([promiseKey, ...entryKeys]));
    this.#logs[partition] = new PartitionLog(partition);
  }

  #assertNotPreempted(partition: number, ballot: Ballot): void {
    const { promised } = this.log(partition);
    assert(!isHigherBallot(promised, ballot), "log {} would break its promise", partition);
  }

  #storeTail(
    partition: number,
    tail: LogTail,
    canUseReserve: boolean,
    others: readonly RowWrite[],
    done?: Done,
  ): boolean {
    const { ballot, sequence, entry, previous } = tail;
    assert(ballot.counter > 0 && sequence > 0, "log {} gets a tail of no leader", partition);
    const log = this.log(partition);
    const writes = [...others, entryWrite(log, ballot, sequence, entry, canUseReserve)];
    if (previous !== log.tail?.entry || sequence !== log.tail.sequence + 1) {
      writes.push(entryWrite(log, ballot, sequence - 1, previous, canUseReserve));
    }
    if (!this.#writeLog(writes, done)) return false;
    log.tail = tail;
    log.isMerged = false;
    log.merging = undefined;
    // Rule L1: This acceptor may have missed the ballot's election, but must now refuse lower ones.
    log.promised = higherBallot(log.promised, ballot);
    return true;
  }

  #writeLog(writes: RowWrite[], done?: Done): boolean {
    if (!this.#hasLogs) {
      const row = new Uint8Array(1);
      writes.push({ partition: LOG_PARTITION, key: USED_KEY, row, canUseReserve: true });
    }
    const isStored = this.#write(writes, done);
    this.#hasLogs ||= isStored;
    return isStored;
  }

  #write(writes: readonly RowWrite[], done?: Done): boolean {
    const token = done === undefined ? NO_TOKEN : this.#completions.tokenFor({ onCompleted, done });
    return this.#effects.persist(writes, token);
  }

  #load(partition: number): PartitionLog {
    if (!this.#hasLogs) return new PartitionLog(partition);
    return readLog(partition, (key) => this.#rows.get(LOG_PARTITION, key));
  }
}

/** Decodes the log of a partition from the rows of `LOG_PARTITION`. */
export function readLog(partition: number, get: (key: Key) => RowRead): PartitionLog {
  const log = new PartitionLog(partition);
  const read = <T>(key: Key, decode: (reader: ByteReader) => T): T | undefined => {
    const row = get(key);
    if (row === undefined) return undefined;
    const reader = row === DAMAGED ? undefined : new ByteReader(Uint8Array.from(row));
    const value = reader && decode(reader);
    // Rule L26: The unreadable row may have been a vote.
    log.isDamaged ||= reader?.finished !== true;
    return reader?.finished ? value : undefined;
  };
  log.promised = read(log.promiseKey, readBallot) ?? NO_BALLOT;
  const [even, odd] = log.entryKeys.map((key) => read(key, readEntryRow));
  if (even === undefined && odd === undefined) return log;
  if (even === undefined || odd === undefined || Math.abs(even.sequence - odd.sequence) !== 1) {
    log.isDamaged = true;
    return log;
  }
  const [last, before] = even.sequence > odd.sequence ? [even, odd] : [odd, even];
  log.tail = { ...last, previous: before.entry };
  log.promised = higherBallot(log.promised, last.ballot);
  return log;
}

function promiseWrite({ promiseKey }: PartitionLog, ballot: Ballot): RowWrite {
  const writer = new ByteWriter(16);
  writeBallot(writer, ballot);
  const row = writer.finish();
  return { partition: LOG_PARTITION, key: promiseKey, row, canUseReserve: true };
}

function removals(keys: readonly Key[]): RowWrite[] {
  return keys.map((key) => ({ partition: LOG_PARTITION, key, row: undefined }));
}

function entryWrite(
  { entryKeys }: PartitionLog,
  ballot: Ballot,
  sequence: number,
  entry: LogEntry,
  canUseReserve: boolean,
): RowWrite {
  const { encoded } = withEncoding(entry);
  const writer = new ByteWriter(allocTransient(ENTRY_HEAD_BYTES_MAX + encoded.length));
  writeBallot(writer, ballot);
  writer.varint(sequence);
  writer.raw(encoded);
  const key = entryKeys[sequence % 2]!;
  return { partition: LOG_PARTITION, key, row: writer.view(), canUseReserve };
}

function readEntryRow(reader: ByteReader): Omit<LogTail, "previous"> | undefined {
  const [ballot, sequence] = [readBallot(reader), reader.varint()];
  const entry = decodeEntry(reader.raw(reader.remaining));
  if (entry === undefined) reader.fail();
  return entry && { ballot, sequence, entry };
}

function onCompleted(now: Instant, result: DiskWriteResult, { done }: { done: Done }): void {
  // Rule L2: A vote is reported from here, because a crash could undo it until now.
  if (result === "durable") done(now);
}
