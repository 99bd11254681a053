/**
 * Where the tombstones of the keys lie that this node leads: those that were stored in this life
 * are remembered, those of earlier lives are found by one scan of each partition.
 *
 *     stored ─▶ fresh ──a round later──▶ ripe ─▶ tried in a round ─▶ done
 *                                         ▲                       └─ not clear: the next but one
 *
 * What was tried takes nobody's room until the next round begins, found again or not, and later not
 * all of the room: those that cannot go for long leave some to others.
 *
 * Values that will expire become tombstones by themselves: their partitions are scanned again now
 * and then. More than can be remembered is left to another scan. That a key is here says only that
 * it had a tombstone: whoever takes it looks.
 */
import type { Key } from "../../model/ring/key.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { TombstoneGcStore } from "./store.ts";

type Rows = Pick<TombstoneGcStore, "scan" | "mayBeDead" | "tombstoneDigest">;

export interface TombstoneRef {
  readonly partition: number;
  readonly key: Key;
}

/** What a question of a round has room for. */
export interface RoundSize {
  readonly keysMax: number;
  readonly bytesMax: number;
}

/** What was tried takes so much of the room at most. */
const RETRY_RATIO = 3 / 4;

/** Of one in a question, besides its key. */
const TOMBSTONE_BYTES = 10;

export class TombstoneIndex {
  readonly #store: Rows;
  readonly #trackedMax: number;
  #owned: ReadonlySet<number> = new Set();
  #fresh: Map<Key, number> = new Map();
  #eligible: Map<Key, number> = new Map();
  readonly #inRound: Map<Key, number> = new Map();
  /** To be scanned; the first of them from there on. */
  #unscanned: Set<number> = new Set();
  /** There was no room for something of them: to be scanned again. */
  #missed: Set<number> = new Set();
  /** Values in them will expire. */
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

  /** Which partitions to look after. Of those that it has looked after before it knows the rest. */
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
    // The first one is in the middle of its scan.
    if (first === undefined || !owned.has(first)) this.#cursor = undefined;
  }

  /** A row that may be over, now or at some time. */
  onRow(partition: number, key: Key, row: Uint8Array): void {
    if (!this.#track(partition, key, row)) this.#missed.add(partition);
  }

  /** Of what was to expire, some may have. */
  rescanExpiring(): void {
    for (const partition of this.#expiring) this.#missed.add(partition);
    this.#expiring.clear();
  }

  /** It was tried, and is no tombstone any more. */
  done(key: Key): void {
    this.#inRound.delete(key);
  }

  /** Looks at the next rows that may be tombstones of an earlier life. */
  scan(rows: number): void {
    const capacity = this.#trackedMax - this.count;
    if (capacity <= 0) return;
    if (this.#unscanned.size === 0) {
      [this.#unscanned, this.#missed] = [this.#missed, this.#unscanned];
    }
    const [partition] = this.#unscanned;
    if (partition === undefined) return;
    // No more than there is room for, whatever they are: nothing is looked at twice.
    const limit = Math.min(rows, capacity);
    const cursor = this.#cursor ?? new PartitionCursor(this.#store, partition);
    for (const { key, row } of cursor.read(limit).entries) {
      if (this.#store.mayBeDead(row)) this.onRow(partition, key, row);
    }
    this.#cursor = cursor.isDone ? undefined : cursor;
    if (cursor.isDone) this.#unscanned.delete(partition);
  }

  /** The next round tries what is ripe, as much as it may; what was found meanwhile is ripe. */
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
    if (this.#store.tombstoneDigest(row) === undefined) this.#expiring.add(partition);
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
