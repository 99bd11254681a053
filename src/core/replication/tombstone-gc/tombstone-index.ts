/**
 * Tracks the tombstones of the keys for which this node leads GC. Tombstones written during this
 * boot are tracked as they are stored, and older ones are found by one scan of each partition.
 *
 *     stored ─▶ fresh ──one round later──▶ eligible ─▶ in a round ─▶ done
 *                                             ▲                   └─ blocked: skips one round
 *
 * A round is one attempt to collect a batch of tombstones, and a tombstone is blocked if its round
 * could not collect it. The index has a fixed capacity. Keys in a round do not count toward it
 * until the next round starts, even if a scan finds them again. Blocked keys are then retried but
 * may fill only part of the index, which leaves room for new tombstones.
 *
 * Values with a TTL expire without a write, so their partitions are rescanned periodically.
 * Tombstones beyond the capacity are also left to a later scan. An entry means only that the key
 * once had a tombstone, so the caller must check the row.
 */
import type { Key } from "../../model/ring/key.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { TombstoneGcStore } from "./store.ts";

type Rows = Pick<TombstoneGcStore, "scan" | "mayBeCollectable" | "collectableDigest">;

export interface TombstoneRef {
  readonly partition: number;
  readonly key: Key;
}

/** The limits on the tombstones of one round. */
export interface RoundSize {
  readonly keysMax: number;
  readonly bytesMax: number;
}

/** Retried keys may fill at most this fraction of the capacity. */
const RETRY_RATIO = 3 / 4;

/** The encoded size of a tombstone in a request, excluding its key. */
const TOMBSTONE_BYTES = 10;

export class TombstoneIndex {
  readonly #store: Rows;
  readonly #trackedMax: number;
  #owned: ReadonlySet<number> = new Set();
  #fresh: Map<Key, number> = new Map();
  #eligible: Map<Key, number> = new Map();
  readonly #inRound: Map<Key, number> = new Map();
  /** The partitions to scan. `#cursor` is the position in the first one. */
  #unscanned: Set<number> = new Set();
  /** The partitions to scan again, for example because a tombstone did not fit in the index. */
  #missed: Set<number> = new Set();
  /** The partitions that contain values with a TTL. */
  readonly #expiring: Set<number> = new Set();
  /** The scan of the first unscanned partition, once it has started. */
  #cursor: PartitionCursor | undefined = undefined;

  constructor(store: Rows, trackedMax: number) {
    this.#store = store;
    this.#trackedMax = trackedMax;
  }

  get count(): number {
    return this.#fresh.size + this.#eligible.size;
  }

  get isScanned(): boolean {
    return this.#unscanned.size === 0 && this.#missed.size === 0;
  }

  /** Sets the partitions to track. Only those that are new need a scan. */
  setPartitions(partitions: readonly number[]): void {
    const before = this.#owned;
    const owned = (this.#owned = new Set(partitions));
    for (const tombstones of [this.#fresh, this.#eligible, this.#inRound]) {
      for (const [key, partition] of tombstones) if (!owned.has(partition)) tombstones.delete(key);
    }
    const [first] = this.#unscanned;
    for (const some of [this.#unscanned, this.#missed, this.#expiring]) {
      for (const partition of some) if (!owned.has(partition)) some.delete(partition);
    }
    for (const partition of owned) if (!before.has(partition)) this.#unscanned.add(partition);
    // Keep the cursor only if the partition that it is scanning is still tracked.
    if (first === undefined || !owned.has(first)) this.#cursor = undefined;
  }

  /** Tracks a row that is a tombstone or may expire completely. */
  onRow(partition: number, key: Key, row: Uint8Array): void {
    if (!this.#track(partition, key, row)) this.#missed.add(partition);
  }

  /** Schedules a scan of the partitions with TTL values, some of which may have expired. */
  rescanExpiring(): void {
    for (const partition of this.#expiring) this.#missed.add(partition);
    this.#expiring.clear();
  }

  /** Removes a key of the current round that no longer has a tombstone. */
  done(key: Key): void {
    this.#inRound.delete(key);
  }

  /** Scans up to `rows` more rows for untracked tombstones. */
  scan(rows: number): void {
    const capacity = this.#trackedMax - this.count;
    if (capacity <= 0) return;
    if (this.#unscanned.size === 0) {
      [this.#unscanned, this.#missed] = [this.#missed, this.#unscanned];
    }
    const [partition] = this.#unscanned;
    if (partition === undefined) return;
    // Read no more rows than the index can take, so that no row has to be read twice.
    const limit = Math.min(rows, capacity);
    const cursor = this.#cursor ?? new PartitionCursor(this.#store, partition);
    for (const { key, row } of cursor.read(limit).entries) {
      if (this.#store.mayBeCollectable(row)) this.onRow(partition, key, row);
    }
    this.#cursor = cursor.isDone ? undefined : cursor;
    if (cursor.isDone) this.#unscanned.delete(partition);
  }

  /** Returns the next round's batch of eligible keys, and makes the fresh keys eligible. */
  takeBatch({ keysMax, bytesMax }: RoundSize): readonly TombstoneRef[] {
    const tried: TombstoneRef[] = [];
    let bytes = 0;
    for (const [key, partition] of this.#eligible) {
      bytes += key.length + TOMBSTONE_BYTES;
      if (tried.length === keysMax || (bytes > bytesMax && tried.length > 0)) break;
      tried.push({ partition, key });
    }
    for (const { key } of tried) this.#eligible.delete(key);
    for (const [key, partition] of this.#fresh) this.#eligible.set(key, partition);
    this.#fresh.clear();
    this.#requeue();
    this.#inRound.clear();
    for (const { key, partition } of tried) this.#inRound.set(key, partition);
    return tried;
  }

  #track(partition: number, key: Key, row: Uint8Array): boolean {
    if (this.#store.collectableDigest(row) === undefined) this.#expiring.add(partition);
    else if (!this.#eligible.has(key) && !this.#inRound.has(key) && !this.#fresh.has(key)) {
      if (this.count >= this.#trackedMax) return false;
      this.#fresh.set(key, partition);
    }
    return true;
  }

  #requeue(): void {
    const max = Math.floor(this.#trackedMax * RETRY_RATIO);
    for (const [key, partition] of this.#inRound) {
      if (this.#eligible.size < max) this.#eligible.set(key, partition);
      else this.#missed.add(partition);
    }
  }
}
