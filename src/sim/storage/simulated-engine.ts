/**
 * An in-memory storage engine whose writes become durable after a delay, unless it crashes first.
 *
 *     write a   write b   write c            visible immediately: get returns c
 *     ├ durable ┤├── uncompleted ──┤         a crash keeps a random prefix of these:
 *                                            nothing · b · b and c
 *
 * This models a log engine with group commit: writes complete in order, and a crash keeps the log
 * up to some point. An undo log holds the row that each write replaced, so that a crash can roll it
 * back.
 *
 * A full disk stores no part of a write, so `get` never sees it, and reports the rejection when the
 * write would have completed. Earlier writes still become durable. Removals and writes with
 * `canUseReserve` succeed, as they do with the log's reserve.
 *
 * The engine represents the data directory and outlives the process. `model-identity.ts` describes
 * the kinds of restart.
 */
import { assert } from "../../core/base/assert.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { Random } from "../../core/base/random.ts";
import { type Key, keyspaceOf } from "../../core/model/keys/key.ts";
import { HINT_PARTITIONS } from "../../core/dynamo/handoff/hint-store.ts";
import {
  type DiskWriteResult,
  type DueRow,
  type LeafSlice,
  type Engine,
  type EngineStats,
  type RangeRow,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
  DAMAGED,
} from "../../core/storage/engine.ts";
import type { MerkleTree } from "../../core/storage/merkle-tree.ts";
import { RowIndex, scanLeavesInMemory, summaryOf } from "../../core/storage/row-index.ts";

/** The latency of a simulated disk, in virtual milliseconds. */
export interface DiskOptions {
  /** The minimum sync latency. An exponential delay with mean `syncMsMean` is added. */
  readonly syncMs: number;
  /** The mean of the random delay that is added to `syncMs`. */
  readonly syncMsMean: number;
  /** The probability that a sync stalls, for at most `stallMsMax`. */
  readonly stallRate: number;
  /** The maximum duration of a stall. */
  readonly stallMsMax: number;
  /** The mean latency of a read. If it is not 0, nodes load their rows in the background. */
  readonly readMsMean: number;
}

export const FAST_DISK: DiskOptions = {
  syncMs: 0.1,
  syncMsMean: 0.4,
  stallRate: 0,
  stallMsMax: 0,
  readMsMean: 0,
};

/** A row cache of this size holds a few rows, so that most reads need a load. */
export const SIMULATED_CACHE_BYTES = 1_500;

/** The clock and timer that the engine needs. */
export interface DiskQueue {
  readonly now: Instant;
  /** Schedules a call of `completeWrite(write)` after the delay. Never calls it directly. */
  complete(delayMs: number, write: number): void;
  onStall(): void;
}

/** The result of a write. */
export interface WriteResult {
  readonly token: number;
  readonly answer: DiskWriteResult;
}

interface Undo {
  /** The sequence number of the write. Tokens are not unique, since a node may reuse one. */
  readonly write: number;
  /** The number of the first write with which this one is combined, or else its own. */
  readonly first: number;
  readonly token: number;
  readonly partition: number;
  readonly key: Key;
  readonly before: RowRead;
}

type Rows = Map<Key, Uint8Array>;

/** A snapshot of all visible rows, by partition. */
export type RowsCopy = ReadonlyMap<number, ReadonlyMap<Key, Uint8Array>>;

export class SimulatedEngine implements Engine {
  disk: DiskOptions;
  /** Rejects writes, except removals and those that may use the reserve. Reads still work. */
  isFull = false;
  readonly #random: Random;
  readonly #queue: DiskQueue;
  readonly #partitions = new Map<number, Rows>();
  /** Rows that cannot be read, by partition and key. */
  readonly #damaged = new Set<string>();
  /** The damaged rows that nothing has read yet. The index still counts them as intact. */
  readonly #unnoticed = new Set<string>();
  #index: RowIndex<Key> = new RowIndex();
  readonly #deadEntriesMin: number | undefined;
  /** The undo log, oldest first. The first `#completedCount` entries are durable. */
  #undo: Undo[] = [];
  /** The tokens of rejected writes that have not completed yet, by sequence number. */
  readonly #rejected = new Map<number, number>();
  #completedCount = 0;
  #lastWrite = 0;
  /** The first number of a combined write that has not ended. */
  #combinedFrom: number | undefined = undefined;
  /** The completion time of the last write, which later writes never overtake. */
  #lastDoneAt: Instant = 0;

  constructor(random: Random, disk: DiskOptions, queue: DiskQueue, deadEntriesMin?: number) {
    this.#deadEntriesMin = deadEntriesMin;
    this.#random = random;
    this.disk = disk;
    this.#queue = queue;
  }

  get(partition: number, key: Key): RowRead {
    if (this.#damaged.size > 0 && this.#damaged.has(nameOf(partition, key))) return DAMAGED;
    return this.#partitions.get(partition)?.get(key);
  }

  /** Reports that the node has read a damaged row, so that its Merkle leaf differs from now on. */
  notice(partition: number, key: Key): void {
    const before = this.#indexed(partition, key);
    if (this.#unnoticed.delete(nameOf(partition, key))) this.#reindex(partition, key, before);
  }

  /** Finds all damaged rows. */
  scrub(): void {
    for (const name of [...this.#unnoticed]) {
      const at = name.indexOf(" ");
      this.notice(Number(name.slice(0, at)), name.slice(at + 1) as Key);
    }
  }

  tree(partition: number): MerkleTree {
    return this.#index.tree(partition);
  }

  hasDamagedRows(partition: number, bucket?: string): boolean {
    return this.#index.hasDamagedRows(partition, bucket);
  }

  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice {
    return scanLeavesInMemory(this, partition, leaves, from, limit);
  }

  scanDue(after: DueRow | undefined, limit: number): readonly DueRow[] {
    return this.#index.scanDue(after, limit, (key) => key);
  }

  /** Returns true if the disk would accept these writes now. */
  hasSpaceFor(writes: readonly RowWrite[]): boolean {
    return (
      !this.isFull || writes.every(({ row, canUseReserve }) => row === undefined || canUseReserve)
    );
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    const write = ++this.#lastWrite;
    const hasSpace = this.hasSpaceFor(writes);
    if (hasSpace) this.#store(writes, write, token);
    else this.#rejected.set(write, token);
    if (this.#combinedFrom === undefined) this.#sync(write);
    return hasSpace;
  }

  beginCombined(): boolean {
    if (!this.isFull) this.#combinedFrom = this.#lastWrite + 1;
    return !this.isFull;
  }

  endCombined(last: readonly RowWrite[], token: number): void {
    this.#store(last, ++this.#lastWrite, token);
    this.#sync(this.#combinedFrom!);
    this.#combinedFrom = undefined;
  }

  /** Schedules the completions of the writes from this number on. */
  #sync(from: number): void {
    const { now } = this.#queue;
    const doneAt = Math.max(now + this.syncMs(), this.#lastDoneAt);
    this.#lastDoneAt = doneAt;
    for (let write = from; write <= this.#lastWrite; write++) {
      this.#queue.complete(doneAt - now, write);
    }
  }

  /** Completes a write that is due. It is now durable, unless it was rejected. */
  completeWrite(write: number): WriteResult {
    const rejected = this.#rejected.get(write);
    if (rejected !== undefined) {
      this.#rejected.delete(write);
      return { token: rejected, answer: "full" };
    }
    const undo = this.#undo;
    const first = undo[this.#completedCount];
    assert(first?.write === write, "write {} completed out of order", write);
    while (undo[this.#completedCount]?.write === write) this.#completedCount++;
    if (this.#completedCount === undo.length) {
      undo.length = 0;
      this.#completedCount = 0;
    }
    return { token: first.token, answer: "durable" };
  }

  /** Simulates a crash, which a random prefix of the uncompleted writes survives. */
  crash(): void {
    const pending = this.#undo.slice(this.#completedCount);
    const oldest = pending[0]?.write ?? this.#lastWrite + 1;
    const lost = this.#random.between(oldest, this.#lastWrite + 1);
    for (const { first, partition, key, before } of pending.toReversed()) {
      if (first >= lost || first === this.#combinedFrom) this.#put(partition, key, before);
    }
    this.completeAll();
  }

  /** Makes all writes durable, as a graceful stop does. */
  completeAll(): void {
    this.#undo = [];
    this.#combinedFrom = undefined;
    this.#rejected.clear();
    this.#completedCount = 0;
    this.#lastDoneAt = 0;
  }

  /** Replaces the disk with an empty one. */
  wipe(): void {
    this.#partitions.clear();
    this.#damaged.clear();
    this.#unnoticed.clear();
    this.#index = new RowIndex();
    this.isFull = false;
    this.completeAll();
  }

  copy(): RowsCopy {
    return new Map([...this.#partitions].map(([number, rows]) => [number, new Map(rows)]));
  }

  /** Replaces all rows with those of the copy, which is not modified. */
  restore(copy: RowsCopy): void {
    this.wipe();
    for (const [number, rows] of copy) for (const [key, row] of rows) this.#put(number, key, row);
  }

  /** Makes a row unreadable until it is overwritten. Returns false if there is no such row. */
  damage(partition: number, key: Key): boolean {
    if (this.#partitions.get(partition)?.has(key) !== true) return false;
    if (this.get(partition, key) !== DAMAGED) this.#unnoticed.add(nameOf(partition, key));
    this.#damaged.add(nameOf(partition, key));
    return true;
  }

  /** Returns the row that remains if a crash loses every uncompleted write. */
  durable(partition: number, key: Key): RowRead {
    for (let i = this.#completedCount; i < this.#undo.length; i++) {
      const undo = this.#undo[i]!;
      if (undo.key === key && undo.partition === partition) return undo.before;
    }
    return this.get(partition, key);
  }

  flush(): void {
    // Each write schedules its own completion.
  }

  scan(partition: number, from: ScanPosition | undefined, limit: number, keyspace = ""): ScanSlice {
    const rows = this.#partitions.get(partition);
    if (rows === undefined) return { entries: [], next: undefined };
    const keys = [...rows.keys()]
      .filter((key) => key.startsWith(keyspace) && (from === undefined || key > from))
      .sort(byKey);
    const slice = keys.slice(0, limit);
    const isDamaged = (key: Key): boolean => this.#damaged.has(nameOf(partition, key));
    const damaged = slice.filter(isDamaged);
    const entries = slice
      .filter((key) => !isDamaged(key))
      .map((key) => ({ key, row: rows.get(key)! }));
    const next = slice.length < keys.length ? slice.at(-1) : undefined;
    return damaged.length > 0 ? { entries, next, damaged } : { entries, next };
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    const all = this.#partitions.get(partition)?.keys() ?? [];
    const keys = [...all].filter((key) => key >= from && key < to).sort(byKey);
    if (isReverse) keys.reverse();
    return keys.slice(0, limit).map((key) => ({ key, row: this.get(partition, key)! }));
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    const totals = new Map<string, EngineStats>();
    for (const [key, row] of this.#partitions.get(partition) ?? []) {
      const { keys = 0, bytes = 0 } = totals.get(keyspaceOf(key)) ?? {};
      totals.set(keyspaceOf(key), { keys: keys + 1, bytes: bytes + key.length + row.length });
    }
    return totals;
  }

  /** Yields every readable data row, ordered by partition and key. Hints are excluded. */
  *rows(): IterableIterator<RowEntry> {
    for (const partition of [...this.#partitions.keys()].sort((left, right) => left - right)) {
      if (partition >= HINT_PARTITIONS) break;
      yield* this.scan(partition, undefined, Infinity).entries;
    }
  }

  stats(): EngineStats {
    let keys = 0;
    let bytes = 0;
    for (const rows of this.#partitions.values()) {
      keys += rows.size;
      for (const [key, row] of rows) bytes += key.length + row.length;
    }
    return { keys, bytes };
  }

  close(closed: () => void): void {
    this.completeAll();
    closed();
  }

  /** Draws the latency of the next sync. */
  syncMs(): number {
    const { syncMs, syncMsMean, stallRate, stallMsMax } = this.disk;
    const baseMs = syncMs + this.#random.exponential(syncMsMean);
    if (stallRate === 0 || !this.#random.chance(stallRate)) return baseMs;
    this.#queue.onStall();
    return baseMs + this.#random.fraction() * stallMsMax;
  }

  #store(writes: readonly RowWrite[], write: number, token: number): void {
    const first = this.#combinedFrom ?? write;
    for (const { partition, key, row } of writes) {
      this.#undo.push({ write, first, token, partition, key, before: this.get(partition, key) });
      this.#put(partition, key, row);
    }
  }

  /** Returns the row as the index knows it. */
  #indexed(partition: number, key: Key): RowRead {
    const isUnnoticed = this.#unnoticed.size > 0 && this.#unnoticed.has(nameOf(partition, key));
    return isUnnoticed ? this.#partitions.get(partition)!.get(key) : this.get(partition, key);
  }

  #reindex(partition: number, key: Key, before: RowRead): void {
    const [from, to] = [before, this.#indexed(partition, key)].map((row) =>
      summaryOf(partition, row, this.#deadEntriesMin),
    );
    this.#index.update(partition, key, from!, to!, key);
  }

  #put(partition: number, key: Key, row: RowRead): void {
    const before = this.#indexed(partition, key);
    if (this.#unnoticed.size > 0) this.#unnoticed.delete(nameOf(partition, key));
    this.#replace(partition, key, row);
    this.#reindex(partition, key, before);
  }

  #replace(partition: number, key: Key, row: RowRead): void {
    if (row === DAMAGED) {
      this.#damaged.add(nameOf(partition, key));
      return;
    }
    if (this.#damaged.size > 0) this.#damaged.delete(nameOf(partition, key));
    let rows = this.#partitions.get(partition);
    if (rows === undefined) {
      rows = new Map();
      this.#partitions.set(partition, rows);
    }
    if (row === undefined) rows.delete(key);
    else rows.set(key, row);
  }
}

function nameOf(partition: number, key: Key): string {
  return `${partition} ${key}`;
}

function byKey(left: Key, right: Key): number {
  return left < right ? -1 : left > right ? 1 : 0;
}
