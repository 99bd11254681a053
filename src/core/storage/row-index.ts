/**
 * What an engine derives from each row of a key, so that background work need not read the row:
 *
 *     digest        for the partition's Merkle tree, and for listing the keys of a leaf
 *     due second    for finding tombstones and expired values in the order of time
 *
 * `RowIndex` keeps both indexes for the engines that have all keys in memory. An engine on an
 * ordered database stores them beside the rows.
 */
import { ABSENT_DIGEST, type RecordDigest } from "../model/causality/record-codec.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { DueList } from "./due-list.ts";
import {
  DAMAGED,
  type DueRow,
  type LeafSlice,
  type RowRead,
  type RowScanner,
  type ScanPosition,
} from "./engine.ts";
import { LEAVES } from "./merkle-shape.ts";
import { keyHash, leafOf, MerkleTree } from "./merkle-tree.ts";
import { PartitionTable } from "./partition-table.ts";
import { collectableFromMs, hasSameVersion, rowDigest } from "./row.ts";
import type { SavedArrays } from "./saved-arrays.ts";

/** See `TombstoneGcConfig.deadEntriesMin`. Only the simulator uses another value. */
export const DEAD_ENTRIES_MIN = 4;

export interface RowSummary extends RecordDigest {
  /** See `DueRow.dueSecond`. All fields are unsigned 32-bit integers. */
  readonly dueSecond: number;
}

/** A row that expires later counts as due in this second, which is in the year 2106. */
export const DUE_SECOND_MAX = 0xffff_fffd;
/** The summary of an absent row, and of any row that is not indexed. */
export const NO_SUMMARY: RowSummary = { ...ABSENT_DIGEST, dueSecond: DUE_SECOND_MAX + 2 };
export const DAMAGED_SUMMARY: RowSummary = { ...ABSENT_DIGEST, dueSecond: DUE_SECOND_MAX + 1 };

const DIGEST = { high: 0, low: 0 };

/** Hints and the node's own state are in higher partitions, and their rows have other formats. */
export function isIndexed(partition: number): boolean {
  return partition < PARTITION_COUNT_MAX;
}

/** A new summary has three boxed numbers, so a caller on the path of each write reuses one. */
export function summaryOf(
  partition: number,
  row: RowRead,
  deadEntriesMin: number = DEAD_ENTRIES_MIN,
  result: { high: number; low: number; dueSecond: number } = { ...NO_SUMMARY },
): RowSummary {
  if (row === undefined || !isIndexed(partition)) return NO_SUMMARY;
  if (row === DAMAGED) return DAMAGED_SUMMARY;
  const { high, low } = rowDigest(row, DIGEST);
  const fromMs = collectableFromMs(row, deadEntriesMin);
  result.high = high;
  result.low = low;
  result.dueSecond = fromMs === Infinity ? NO_SUMMARY.dueSecond : dueSecondOf(fromMs);
  return result;
}

export function dueSecondOf(wallMs: number): number {
  return Math.min(Math.ceil(wallMs / 1_000), DUE_SECOND_MAX);
}

export function willBeDue({ dueSecond }: RowSummary): boolean {
  return dueSecond <= DUE_SECOND_MAX;
}

export function isDamagedSummary({ dueSecond }: RowSummary): boolean {
  return dueSecond === DAMAGED_SUMMARY.dueSecond;
}

/** Whether a write has changed the record of a key. */
export function hasOtherRecord(before: RowRead, after: RowRead): boolean {
  if (typeof before !== "object" || typeof after !== "object") return before !== after;
  return !hasSameVersion(before, after);
}

class IndexedPartition {
  readonly tree: MerkleTree = new MerkleTree();
  /** Counts the rows that are known to be unreadable, by bucket. They add nothing to the tree. */
  readonly damaged: Map<string, number> = new Map();

  countDamaged(bucket: string, change: number): void {
    const count = (this.damaged.get(bucket) ?? 0) + change;
    if (count === 0) this.damaged.delete(bucket);
    else this.damaged.set(bucket, count);
  }
}

/** `Id` is the engine's name for a key, which is unique within its partition. */
export class RowIndex<Id extends number | string> {
  readonly #partitions: PartitionTable<IndexedPartition> = new PartitionTable();
  readonly #due: DueList<Id> = new DueList();

  /** The memory that grows with the rows. */
  get bytes(): number {
    return this.#due.bytes;
  }

  tree(partition: number): MerkleTree {
    return this.#of(partition).tree;
  }

  hasDamagedRows(partition: number, bucket?: string): boolean {
    const { damaged } = this.#of(partition);
    return bucket === undefined ? damaged.size > 0 : damaged.has(bucket);
  }

  /** Replaces the summary of a key, whose ID may change with it. */
  update(
    partition: number,
    key: Key,
    before: RowSummary,
    after: RowSummary,
    idBefore: Id,
    id: Id = idBefore,
  ): void {
    if (!isIndexed(partition)) return;
    if (before.high !== after.high || before.low !== after.low) {
      this.#of(partition).tree.update(keyHash(key), before, after);
    }
    if (before.dueSecond === after.dueSecond && id === idBefore) return;
    if (willBeDue(before)) this.#due.remove(orderOf(before.dueSecond, partition), idBefore);
    if (willBeDue(after)) this.#due.add(orderOf(after.dueSecond, partition), id);
    if (isDamagedSummary(before)) this.#of(partition).countDamaged(bucketOf(key), -1);
    if (isDamagedSummary(after)) this.#of(partition).countDamaged(bucketOf(key), 1);
  }

  /** Implements `IndexReader.scanDue`. */
  scanDue(after: DueRow | undefined, limit: number, keyOf: (id: Id) => Key): readonly DueRow[] {
    const position =
      after && ([orderOf(after.dueSecond, after.partition), after.id as Id] as const);
    return this.#due.read(position, limit).map(([order, id]) => ({
      partition: order % PARTITION_COUNT_MAX,
      key: keyOf(id),
      dueSecond: Math.floor(order / PARTITION_COUNT_MAX),
      id,
    }));
  }

  /** No row may be damaged. */
  *save(this: RowIndex<number>): SavedArrays {
    yield* this.#partitions.save(({ tree }) => tree.leaves.save());
    yield* this.#due.save();
  }

  *load(this: RowIndex<number>): SavedArrays {
    yield* this.#partitions.load(function* () {
      const partition = new IndexedPartition();
      yield* partition.tree.leaves.load();
      return partition;
    });
    yield* this.#due.load();
  }

  #of(partition: number): IndexedPartition {
    return (
      this.#partitions.get(partition) ?? this.#partitions.set(partition, new IndexedPartition())
    );
  }
}

function orderOf(dueSecond: number, partition: number): number {
  return dueSecond * PARTITION_COUNT_MAX + partition;
}

/** Returns a test of whether a key is in one of these Merkle leaves. */
export function leafFilter(leaves: readonly number[]): (key: Key) => boolean {
  const isWanted = new Uint8Array(LEAVES);
  for (const leaf of leaves) isWanted[leaf] = 1;
  return (key) => isWanted[leafOf(keyHash(key))] === 1;
}

/** Implements `IndexReader.scanLeaves` for an engine whose rows are all in memory. */
export function scanLeavesInMemory(
  rows: RowScanner,
  partition: number,
  leaves: readonly number[],
  from: ScanPosition | undefined,
  limit: number,
): LeafSlice {
  const isWanted = leafFilter(leaves);
  const slice = rows.scan(partition, from, limit);
  const entries: LeafSlice["entries"][number][] = [];
  for (const { key, row } of slice.entries) {
    if (isWanted(key)) entries.push({ key, digest: rowDigest(row) });
  }
  for (const key of slice.damaged ?? []) if (isWanted(key)) entries.push({ key, digest: DAMAGED });
  return { entries, next: slice.next };
}
