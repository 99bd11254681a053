/**
 * Reads one partition, or a range of partitions in ascending order, a slice at a time. The caller
 * sets the pace, and rows may change between slices (see `RowScanner.scan` for the guarantees).
 * It serves background work within a node. Peers and clients read through `page-reader.ts`.
 */
import { assert } from "../base/assert.ts";
import type { Key } from "../model/keys/key.ts";
import type { RowEntry, RowScanner, ScanPosition } from "./engine.ts";

export interface CursorSlice {
  readonly entries: readonly RowEntry[];
  /** The keys of unreadable rows. */
  readonly damaged: readonly Key[];
}

export class PartitionCursor {
  readonly #rows: RowScanner;
  readonly #end: number;
  #partition: number;
  #position: ScanPosition | undefined = undefined;

  /** Covers `count` partitions, starting at `first`. */
  constructor(rows: RowScanner, first: number, count = 1) {
    this.#rows = rows;
    this.#partition = first;
    this.#end = first + count;
  }

  /** The partition of the next slice. It increases after the last slice of a partition. */
  get partition(): number {
    return this.#partition;
  }

  get isDone(): boolean {
    return this.#partition >= this.#end;
  }

  /** Returns about `limit` rows of the current partition. An empty slice does not imply the end. */
  read(limit: number): CursorSlice {
    assert(!this.isDone, "the cursor has no more partitions to read");
    const { entries, damaged = [], next } = this.#rows.scan(this.#partition, this.#position, limit);
    this.#position = next;
    if (next === undefined) this.#partition++;
    return { entries, damaged };
  }

  /** Moves to the first row of a partition. */
  seek(partition: number): void {
    this.#partition = partition;
    this.#position = undefined;
  }
}
