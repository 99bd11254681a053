/**
 * Lists the keys and digests of a few Merkle leaves by scanning the partition.
 *
 * There is no index from leaves to keys, because it would permanently cost memory per key for a
 * rare query. The scan runs in slices while writes continue. It can miss only rows that are being
 * written, and a round skips those anyway.
 *
 * If there are too many keys, the listing drops the second half of its leaves, repeatedly if
 * needed. `covered` is the number of leaves, counted from the first, that are listed completely. A
 * single leaf is never truncated; it holds about 1/4,096 of the partition's keys.
 */
import type { Key } from "../../model/ring/key.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { type CursorSlice, PartitionCursor } from "../../storage/partition-cursor.ts";
import type { KeyHasher } from "./key-hasher.ts";
import type { DigestRead, RowScan } from "./store.ts";
import { isAbsentDigest } from "./store.ts";

export class LeafListing {
  readonly partition: number;
  readonly leaves: readonly number[];
  readonly states: Map<Key, DigestRead> = new Map();
  readonly #hasher: KeyHasher;
  readonly #rows: RowScan;
  readonly #keysMax: number;
  /** The index of each leaf in `leaves`. Only indexes below `covered` are listed. */
  readonly #indexes: Map<number, number>;
  readonly #cursor: PartitionCursor;
  #covered: number;

  constructor(
    partition: number,
    leaves: readonly number[],
    hasher: KeyHasher,
    rows: RowScan,
    keysMax: number,
  ) {
    this.partition = partition;
    this.leaves = leaves;
    this.#hasher = hasher;
    this.#rows = rows;
    this.#cursor = new PartitionCursor(rows, partition);
    this.#keysMax = keysMax;
    this.#indexes = new Map(leaves.map((leaf, index) => [leaf, index]));
    this.#covered = leaves.length;
  }

  get covered(): number {
    return this.#covered;
  }

  get isComplete(): boolean {
    return this.#cursor.isDone;
  }

  hasLeaves(leaves: readonly number[]): boolean {
    if (leaves.length !== this.leaves.length) return false;
    return this.leaves.every((leaf, index) => leaf === leaves[index]);
  }

  /** Scans the next slice, unless the scan is complete. */
  work(sliceRows: number): void {
    if (!this.isComplete) this.#onSlice(this.#cursor.read(sliceRows));
  }

  /** Whether the key belongs to one of the first `covered` leaves. */
  covers(key: Key, covered: number): boolean {
    const index = this.#indexes.get(this.#hasher.leafOf(key));
    return index !== undefined && index < covered;
  }

  #onSlice({ entries, damaged }: CursorSlice): void {
    for (const { key, row } of entries) {
      if (!this.covers(key, this.#covered)) continue;
      const digest = this.#rows.rowDigest(row);
      if (!isAbsentDigest(digest)) this.states.set(key, digest);
    }
    for (const key of damaged) {
      if (this.covers(key, this.#covered)) this.states.set(key, DAMAGED);
    }
    while (this.states.size > this.#keysMax && this.#covered > 1) this.#dropUpperHalf();
  }

  #dropUpperHalf(): void {
    this.#covered = Math.ceil(this.#covered / 2);
    for (const key of this.states.keys()) {
      if (!this.covers(key, this.#covered)) this.states.delete(key);
    }
  }
}
