/**
 * Tracks when the rows of the partitions that this node leads become collectable. Rows are tracked
 * as they are written, and those of earlier boots are found by one scan of each partition.
 *
 *     written ─▶ tracked ──due──▶ taken ─▶ collected
 *                 ▲   │             └─ blocked: tracked again, with a growing delay
 *               scan  └─ no capacity: dropped, and the partition is scanned when it is due
 *
 * Each partition has a queue with a fixed capacity. A full queue drops its later half and records
 * only when the first dropped row is due. A partition is therefore scanned again only when it is
 * known to have a collectable row, and each scan finds at least half a queue of rows.
 *
 * A scan takes its turn in the same order of due times as the rows. Neither can starve the other,
 * and a scan advances only as fast as its results are taken.
 *
 * An entry is not updated when its row gets a later expiry, so the caller must check the row.
 */
import { Heap } from "../../base/heap.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { TombstoneGcConfig } from "./config.ts";
import type { TombstoneGcStore } from "./store.ts";

type Rows = Pick<TombstoneGcStore, "scan" | "collectableInMs" | "onVisit">;

export interface TrackedRow {
  readonly partition: number;
  readonly key: Key;
  /** The number of rounds that failed to collect the row. */
  readonly attempts: number;
}

/** Times are on the index's clock. See `TombstoneIndex.observeWall`. */
interface Entry extends TrackedRow {
  readonly collectableAt: number;
  readonly dueAt: number;
  readonly sequence: number;
}

const NEVER = Number.POSITIVE_INFINITY;
/** Bounds the time that it takes to sort a full queue. */
const QUEUE_CAPACITY_MAX = 2_048;
/** Bounds the exponent of the retry delay. */
const DOUBLINGS_MAX = 20;

function compareEntries(left: Entry, right: Entry): number {
  return left.dueAt - right.dueAt || left.sequence - right.sequence;
}

class PartitionQueue {
  readonly partition: number;
  /** The current entry of each key. The heap may also contain entries that were replaced. */
  readonly entries: Map<Key, Entry> = new Map();
  readonly heap: Heap<Entry> = new Heap((left, right) => compareEntries(left, right) < 0);
  /** When the next scan must start, because an untracked row may be due. */
  rescanAt: number;
  /** The running scan. `overdueSince` is NEVER for the first scan, which may find nothing. */
  scan: { cursor: PartitionCursor; sliceAt: number; overdueSince: number } | undefined = undefined;
  hasBeenScanned = false;

  constructor(partition: number, scanAt: number) {
    this.partition = partition;
    this.rescanAt = scanAt;
  }

  get scanAt(): number {
    return this.scan?.sliceAt ?? this.rescanAt;
  }

  get entryAt(): number {
    return this.heap.peek()?.dueAt ?? NEVER;
  }

  get dueAt(): number {
    return Math.min(this.entryAt, this.scanAt);
  }
}

export class TombstoneIndex {
  readonly #store: Rows;
  readonly #config: TombstoneGcConfig;
  #queues: readonly PartitionQueue[] = [];
  #byPartition: (PartitionQueue | undefined)[] = [];
  #capacity = 0;
  #sequence = 0;
  /** The earliest due time of any queue. */
  #dueAt = NEVER;
  /** The index's clock minus the node's monotonic clock. */
  #offsetMs = 0;
  #wallOffsetMs: number | undefined = undefined;

  constructor(store: Rows, config: TombstoneGcConfig) {
    this.#store = store;
    this.#config = config;
  }

  /** When `take` next has work to do. */
  get dueAt(): Instant {
    return this.#dueAt - this.#offsetMs;
  }

  /**
   * Moves the index's clock ahead when the wall clock gains on the monotonic one, so that expiry is
   * noticed after a clock jump. It never slows down, so a stalled wall clock delays no tombstone.
   */
  observeWall(now: Instant, wallMs: number): void {
    const offsetMs = Math.floor(wallMs - now);
    const highest = this.#wallOffsetMs ?? offsetMs;
    this.#offsetMs += Math.max(0, offsetMs - highest);
    this.#wallOffsetMs = Math.max(highest, offsetMs);
  }

  /** Sets the partitions to track. Only those that are new need a scan. */
  setPartitions(now: Instant, partitions: readonly number[]): void {
    const scanAt = this.#batchTime(this.#clock(now));
    this.#queues = partitions.map((at) => this.#byPartition[at] ?? new PartitionQueue(at, scanAt));
    this.#byPartition = [];
    for (const queue of this.#queues) this.#byPartition[queue.partition] = queue;
    const share = Math.floor(this.#config.trackedMax / Math.max(1, partitions.length));
    this.#capacity = Math.max(2, Math.min(share, QUEUE_CAPACITY_MAX));
    this.#dueAt = this.#earliest()?.dueAt ?? NEVER;
  }

  isTracking(partition: number): boolean {
    return this.#byPartition[partition] !== undefined;
  }

  /** Tracks a row if it is collectable or will expire. */
  onRow(now: Instant, partition: number, key: Key, row: Uint8Array): void {
    const queue = this.#byPartition[partition];
    if (queue === undefined) return;
    const inMs = this.#store.collectableInMs(row);
    if (inMs !== NEVER) this.#trackFrom(queue, key, this.#clock(now) + inMs);
  }

  /** Tracks a row again after a round failed to collect it. */
  retry(now: Instant, { partition, key, attempts }: TrackedRow): void {
    const queue = this.#byPartition[partition];
    if (queue === undefined) return;
    const { intervalMs, retryMsMax } = this.#config;
    const at = this.#clock(now);
    const delayMs = Math.min(intervalMs * (1 << Math.min(attempts, DOUBLINGS_MAX)), retryMsMax);
    const dueAt = Math.ceil((at + delayMs) / intervalMs) * intervalMs;
    if (dueAt < queue.rescanAt) this.#track(queue, key, at, dueAt, attempts + 1);
  }

  /**
   * Moves due rows to `batch`, oldest first, until it is full or a slice of work is done. Returns
   * the cost of the scans in rows and bytes.
   */
  take(
    now: Instant,
    batch: Map<Key, TrackedRow>,
  ): { readonly rows: number; readonly bytes: number } {
    const { keysMax } = this.#config;
    const at = this.#clock(now);
    let cost = { rows: 0, bytes: 0 };
    let steps = 0;
    while (cost.rows === 0 && steps < keysMax && batch.size < keysMax && this.#dueAt <= at) {
      const queue = this.#earliest()!;
      if (queue.scanAt < queue.entryAt) cost = this.#scan(queue, at);
      const until = Math.min(at, queue.scanAt);
      for (; queue.entryAt <= until && steps < keysMax && batch.size < keysMax; steps++) {
        const entry = queue.heap.pop()!;
        if (queue.entries.get(entry.key) !== entry) continue;
        queue.entries.delete(entry.key);
        batch.set(entry.key, entry);
      }
      this.#dueAt = this.#earliest()!.dueAt;
    }
    return cost;
  }

  /** Returns how long the oldest due row has been waiting. */
  lagMs(now: Instant): number {
    let since = NEVER;
    for (const { entryAt, scan, rescanAt, hasBeenScanned } of this.#queues) {
      const scanSince = scan?.overdueSince ?? (hasBeenScanned ? rescanAt : NEVER);
      since = Math.min(since, entryAt, scanSince);
    }
    return Math.max(0, this.#clock(now) - since);
  }

  /** Counts the tracked rows that are collectable. There may be more unless `isScanned`. */
  report(now: Instant): { collectable: number; blocked: number; isScanned: boolean } {
    const at = this.#clock(now);
    const report = { collectable: 0, blocked: 0, isScanned: true };
    for (const { entries, scan, rescanAt, hasBeenScanned } of this.#queues) {
      if (!hasBeenScanned || scan !== undefined || rescanAt <= at) report.isScanned = false;
      for (const { collectableAt, attempts } of entries.values()) {
        if (collectableAt <= at) report.collectable++;
        if (attempts > 0) report.blocked++;
      }
    }
    return report;
  }

  /** Due times are integers, so that converting between the clocks is exact. */
  #clock(now: Instant): number {
    return Math.floor(now) + this.#offsetMs;
  }

  /** Returns the due time of a row that becomes collectable at this time. */
  #batchTime(at: number): number {
    const { intervalMs } = this.#config;
    return (Math.ceil(at / intervalMs) + 1) * intervalMs;
  }

  #earliest(): PartitionQueue | undefined {
    let earliest = this.#queues[0];
    for (const queue of this.#queues) if (queue.dueAt < earliest!.dueAt) earliest = queue;
    return earliest;
  }

  #scan(queue: PartitionQueue, at: number): { rows: number; bytes: number } {
    if (queue.scan === undefined) {
      const cursor = new PartitionCursor(this.#store, queue.partition);
      const overdueSince = queue.hasBeenScanned ? queue.rescanAt : NEVER;
      queue.scan = { cursor, sliceAt: queue.rescanAt, overdueSince };
      queue.rescanAt = NEVER;
    }
    const { scan } = queue;
    // The collectable rows sort first and fill at most half of the queue, so none is dropped.
    const { entries } = scan.cursor.read(Math.min(this.#config.keysMax, this.#capacity >> 1));
    let bytes = 0;
    for (const { key, row } of entries) {
      bytes += row.length;
      this.#store.onVisit?.(queue.partition, key, row);
      const inMs = this.#store.collectableInMs(row);
      if (inMs === 0) this.#track(queue, key, at, scan.sliceAt, 0);
      else if (inMs !== NEVER) this.#trackFrom(queue, key, at + inMs);
    }
    scan.sliceAt = at;
    if (scan.cursor.isDone) {
      queue.scan = undefined;
      queue.hasBeenScanned = true;
      // The rows of this slice must be taken before the next scan can displace them.
      queue.rescanAt = Math.max(queue.rescanAt, at);
    }
    return { rows: Math.max(1, entries.length), bytes };
  }

  #trackFrom(queue: PartitionQueue, key: Key, collectableAt: number): void {
    const dueAt = this.#batchTime(collectableAt);
    if (dueAt < queue.rescanAt || !queue.hasBeenScanned) {
      this.#track(queue, key, collectableAt, dueAt, 0);
    }
  }

  #track(
    queue: PartitionQueue,
    key: Key,
    collectableAt: number,
    dueAt: number,
    attempts: number,
  ): void {
    const known = queue.entries.get(key);
    if (known !== undefined && (known.dueAt <= dueAt || known.attempts > 0)) return;
    const { partition } = queue;
    const entry = { partition, key, attempts, collectableAt, dueAt, sequence: this.#sequence++ };
    queue.entries.set(key, entry);
    queue.heap.push(entry);
    if (dueAt < this.#dueAt) this.#dueAt = dueAt;
    if (queue.heap.size > this.#capacity) this.#dropLaterHalf(queue);
  }

  #dropLaterHalf(queue: PartitionQueue): void {
    const sorted = [...queue.entries.values()].sort(compareEntries);
    for (const { key, dueAt, attempts } of sorted.splice(this.#capacity >> 1)) {
      queue.entries.delete(key);
      // A scan cannot know that a row was blocked, so it must not come sooner than any retry.
      const scanAt = attempts === 0 ? dueAt : dueAt + this.#config.retryMsMax;
      queue.rescanAt = Math.min(queue.rescanAt, scanAt);
    }
    queue.heap.clear();
    for (const entry of sorted) queue.heap.push(entry);
    this.#dueAt = this.#earliest()!.dueAt;
  }
}
