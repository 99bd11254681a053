/**
 * Buffers writes that have not been applied to the Merkle trees yet.
 *
 *     write a, write b, write a, write a   ──later──▶   a: old digest ─▶ current digest
 *                                                       b: old digest ─▶ current digest
 *
 * A tree update hashes two digests, which costs more than the write itself. A write therefore only
 * records the previous digest, and only the first write of a key does. The updates are applied
 * later in batches. Every reader of a tree flushes that partition first, so the delay is not
 * observable.
 */
import type { Key } from "../../model/ring/key.ts";
import type { RowRead } from "../../storage/engine.ts";
import { ABSENT_DIGEST } from "../../model/causality/record-codec.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { DigestRead, RowScan } from "./store.ts";

export type ApplyTreeUpdate = (partition: number, key: Key, before: DigestRead) => void;

export class PendingTreeUpdates {
  readonly #rows: RowScan;
  readonly #byPartition: (Map<Key, DigestRead> | undefined)[] = [];
  /** The partitions with pending updates. Some of them may have been flushed already. */
  #touched: number[] = [];
  #count = 0;

  constructor(rows: RowScan) {
    this.#rows = rows;
  }

  get count(): number {
    return this.#count;
  }

  /** Records that a row is about to replace `before`. Returns the partition's number of updates. */
  add(partition: number, key: Key, before: RowRead): number {
    let writes = this.#byPartition[partition];
    if (writes === undefined) {
      writes = new Map();
      this.#byPartition[partition] = writes;
      this.#touched.push(partition);
    } else if (writes.has(key)) {
      return writes.size;
    }
    writes.set(key, this.#digestOf(before));
    this.#count++;
    return writes.size;
  }

  /** Applies all pending updates of one partition. */
  flushPartition(partition: number, apply: ApplyTreeUpdate): void {
    const writes = this.#byPartition[partition];
    if (writes === undefined) return;
    this.#byPartition[partition] = undefined;
    this.#count -= writes.size;
    for (const [key, before] of writes) apply(partition, key, before);
  }

  /** Applies about `count` updates, one whole partition at a time. */
  flushSome(count: number, apply: ApplyTreeUpdate): void {
    let left = count;
    while (left > 0) {
      const partition = this.#touched.pop();
      if (partition === undefined) return;
      left -= this.#byPartition[partition]?.size ?? 0;
      this.flushPartition(partition, apply);
    }
  }

  #digestOf(row: RowRead): DigestRead {
    if (row === undefined) return ABSENT_DIGEST;
    return row === DAMAGED ? DAMAGED : this.#rows.rowDigest(row);
  }
}
