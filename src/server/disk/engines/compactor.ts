/**
 * Has an ordered database compact a partition when its own schedule would be too late. RocksDB
 * drops deleted rows only in a compaction, and starts one only after many new bytes.
 *
 *     the disk is full        It accepts no new bytes. Each partition is compacted once, and again
 *                             after a write.
 *     most rows were removed  Each range would step over the removed rows, as in a queue.
 *
 * One partition is compacted at a time, so that it needs little space and a close waits briefly.
 */
import { PARTITION_BOUNDS, parseKey, partitionBounds } from "./database-keys.ts";
import { type CommitBatch, REMOVED } from "./database.ts";
import type { OrderedStore } from "./ordered-store.ts";

/** A range steps over this many removed rows in about 5 ms. */
const REMOVED_ROWS_MIN = 32_768;

export class Compactor {
  readonly #store: OrderedStore;
  readonly #partitions: Set<number> = new Set();
  /** The rows that were removed from each partition since the start or its last compaction. */
  readonly #removedRows: Map<number, number> = new Map();
  #wasFull = false;
  #isRunning = false;

  constructor(store: OrderedStore) {
    this.#store = store;
  }

  onCommitted(batch: CommitBatch, hasRejected: boolean): void {
    const { database, summary, space } = this.#store;
    if (!database.canCompact) return;
    const wasFull = this.#wasFull;
    this.#wasFull = hasRejected || space.isFull;
    if (this.#wasFull && !wasFull) {
      for (const partition of summary.allPartitions()) this.#partitions.add(partition);
    }
    for (const [key, value] of batch) {
      if ((value !== REMOVED && !this.#wasFull) || key >= PARTITION_BOUNDS.to) continue;
      const { partition, isRow } = parseKey(key);
      const isDue = this.#wasFull || (isRow && this.#countRemoval(partition));
      if (isDue) this.#partitions.add(partition);
    }
    if (!this.#isRunning && this.#partitions.size > 0) void this.#run();
  }

  /** Returns whether more rows were removed than are left, so that they pay for the compaction. */
  #countRemoval(partition: number): boolean {
    const removed = (this.#removedRows.get(partition) ?? 0) + 1;
    this.#removedRows.set(partition, removed);
    if (removed % REMOVED_ROWS_MIN !== 0) return false;
    const totals = [...this.#store.summary.totals.of(partition).values()];
    return removed > totals.reduce((sum, { keys }) => sum + keys, 0);
  }

  async #run(): Promise<void> {
    const { database, space } = this.#store;
    this.#isRunning = true;
    for (const partition of this.#partitions) {
      // A compaction that runs out of space would fail all later writes.
      if (database.isClosed || !space.canCompact) break;
      this.#partitions.delete(partition);
      this.#removedRows.delete(partition);
      await database.compact(partitionBounds(partition));
    }
    this.#isRunning = false;
  }
}
