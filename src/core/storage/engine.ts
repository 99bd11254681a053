/**
 * The interface of a storage engine, which stores the rows of a node. The suite in src/conformance
 * runs against every implementation.
 *
 * Reads are synchronous, so a node can read, merge and write a key while handling one input,
 * without interleaving. A write is visible to the next `get` immediately and becomes durable later.
 * A node sends a message that promises durability only after the write has completed. On a slow
 * disk, the node first has the rows of an input loaded in the background (`RowLoads`).
 *
 * An unreadable row is reported as damaged, never as absent. Otherwise the node could reuse a dot
 * that it has already issued, and an acknowledged write would be lost.
 */
import type { RecordDigest } from "../model/causality/record-codec.ts";
import type { Key } from "../model/keys/key.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import type { MerkleTree } from "./merkle-tree.ts";

export type BuiltInEngineKind = "log" | "rocksdb" | "lmdb";
/** Names an engine in the status, and is the name of its directory. */
export type EngineKind = BuiltInEngineKind | `custom-${string}`;
export type SyncKind = "always" | "interval" | "never";

export const DAMAGED = "damaged";

/**
 * The bytes of a row, undefined if it is absent, or `DAMAGED` if it is unreadable. The bytes are
 * never modified, so the caller may keep them.
 */
export type RowRead = Uint8Array | undefined | typeof DAMAGED;

/** The reserved partition of the GC epoch. It follows the ring and hint partitions. */
export const GC_EPOCH_PARTITION: number = 2 * PARTITION_COUNT_MAX;
/** The reserved partition of the journals. It follows those of the hints and other system rows. */
export const JOURNAL_PARTITION: number = 2 * PARTITION_COUNT_MAX + 4;
/** The reserved partition of the secondary indexes. */
export const INDEX_PARTITION: number = JOURNAL_PARTITION + 1;
/** The reserved partition of the commit logs. */
export const LOG_PARTITION: number = 2 * PARTITION_COUNT_MAX + 3;

export const SMALL_ROW_BYTES = 4_096;

export interface RowAddress {
  readonly partition: number;
  readonly key: Key;
}

export interface RowWrite extends RowAddress {
  /**
   * The new row, or undefined to remove the key as if it had never been written. The key need not
   * exist. The caller never modifies the bytes. Fewer than `UNCOPIED_BYTES_MIN` may share a
   * short-lived buffer, so an engine must copy them to keep them.
   */
  readonly row: Uint8Array | undefined;
  /** Lets the write use the disk reserve, because the node cannot free space without this write. */
  readonly canUseReserve?: boolean;
}

export interface RowEntry {
  readonly key: Key;
  readonly row: Uint8Array;
}

export interface RangeRow {
  readonly key: Key;
  readonly row: Uint8Array | typeof DAMAGED;
}

/**
 * `durable`: the write is as safe as the sync policy promises. `full`: the disk had no space and
 * nothing was written.
 */
export type DiskWriteResult = "durable" | "full";

export interface EngineStats {
  readonly keys: number;
  /** The total size of keys and rows, excluding the engine's overhead. */
  readonly bytes: number;
}

/**
 * An opaque position at which a scan resumes. Only the engine that returned it can interpret it. It
 * stays valid while rows are written and removed. A number must be a non-negative integer.
 */
export type ScanPosition = number | string;

export interface ScanSlice {
  readonly entries: readonly RowEntry[];
  /** Undefined if this is the last slice. */
  readonly next: ScanPosition | undefined;
  /** The keys in this slice whose rows are unreadable, if there are any. */
  readonly damaged?: readonly Key[];
  /** Set if the slice may omit rows, because their keys are unreadable. The engine has failed. */
  readonly hasGap?: true;
}

/**
 * Callbacks from an engine. Only the memory engine calls them from inside `write`; the others call
 * them later.
 */
export interface EngineEvents {
  completed(token: number, result: DiskWriteResult): void;
  /**
   * Reports a disk failure. Pending writes will never complete, and the node must stop. `problem`
   * is a message for the operator.
   */
  failed(problem: string): void;
  /** Reports the end of a load that `RowLoads` has started. It is never called from inside one. */
  loaded?(token: number): void;
  /** Reports the first exception from a database read. The engine treats the data as damaged. */
  readFailed?(problem: string): void;
}

export interface RowReader {
  get(partition: number, key: Key): RowRead;
  /**
   * Announces that these rows will be read in this order. An engine can then wait for their cache
   * misses together. The call has no visible effect.
   */
  prefetch?(rows: readonly RowAddress[]): void;
}

export interface RowScanner {
  /**
   * Returns about `limit` rows of a partition, in an engine-specific order. A row that exists
   * before the first slice and is not written or removed during the scan is returned exactly once.
   * For a damaged row, only the key is returned. If the key is unreadable too, `hasGap` is set.
   *
   * With a `keyspace`, the scan returns only its rows, and its cost does not depend on other rows.
   * A position is valid only for the keyspace with which it was returned. In an ordered keyspace,
   * the rows are in key order, and a position is the lower bound of the remaining keys.
   */
  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice;
}

export interface RangeReader {
  /**
   * True if rows with unknown keys were lost, so that any range may be incomplete. A replica must
   * then treat the ranges of a partition as damaged until it has repaired that partition.
   */
  readonly hasLostKeys?: boolean;
  /** True once a range was unreadable and has omitted rows. The engine has failed. */
  readonly hasRangeFailed?: boolean;
  /** Set if a range may also end at `KEYS_END`. It then has corrupt keys of any keyspace too. */
  readonly spansKeyspaces?: true;
  /**
   * Returns the first `limit` rows with `from <= key < to`, in key order or its reverse. Like
   * `get`, it sees writes that are not durable yet. Both bounds must be in the same keyspace.
   * The cost is O(log n + limit).
   */
  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[];
}

/** The digest of a row's record, or `DAMAGED` if the row is unreadable. */
export type DigestRead = RecordDigest | typeof DAMAGED;

export interface LeafSlice {
  readonly entries: readonly { readonly key: Key; readonly digest: DigestRead }[];
  /** Undefined if this is the last slice. */
  readonly next: ScanPosition | undefined;
}

export interface DueRow extends RowAddress {
  /** The wall-clock second from which tombstone GC can collect the row. It is 0 for a tombstone. */
  readonly dueSecond: number;
  /** Orders the rows of one second and partition. Only the engine can interpret it. */
  readonly id: number | string;
}

/**
 * The indexes that an engine derives from the rows of keys, in the same write. They let background
 * work find its rows without reading others, also right after a restart. See `row-index.ts`.
 */
export interface IndexReader {
  /** Returns the Merkle tree of a partition. The caller must not change it. */
  tree(partition: number): MerkleTree;
  /**
   * Whether the engine knows of an unreadable row, in this bucket or else in any. Such a row makes
   * its Merkle leaf differ.
   */
  hasDamagedRows(partition: number, bucket?: string): boolean;
  /** Whether corruption can remove a row from a range, although the tree still counts it. */
  mayHideRows?(partition: number): boolean;
  /**
   * Lists the keys of these Merkle leaves, with about the work of `limit` rows and the guarantees
   * of `scan`. A later call of the same listing may leave out leaves at the end.
   */
  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice;
  /** Returns the next `limit` rows that are or will become collectable, in the order of time. */
  scanDue(after: DueRow | undefined, limit: number): readonly DueRow[];
}

/** A part of a keyspace. The fields are the arguments of `RangeReader.range`. */
export interface RowRange {
  readonly partition: number;
  readonly from: string;
  readonly to: string;
  readonly isReverse: boolean;
  readonly limit: number;
}

/**
 * Background reads. A load only makes later reads fast, and never changes what they return. Each
 * method returns false if there is nothing to wait for. Otherwise `EngineEvents.loaded` follows.
 * Without a token, a method returns the same result, but starts no load.
 */
export interface RowLoads {
  /** Whether reads have recently waited for the disk. If not, a load costs more than it saves. */
  readonly isSlow?: boolean;
  loadRow?(partition: number, key: Key, token: number | undefined): boolean;
  /** Loads the first `limit` rows of a partition from a bound on, in key order. */
  loadScan?(partition: number, from: string, limit: number, token: number): boolean;
  loadRange?(range: RowRange, token: number | undefined): boolean;
}

/** The most damaged rows that a node keeps track of. */
export const DAMAGED_ROWS_MAX = 256;

/** The read operations of an engine. */
export interface EngineReader extends RowReader, RowScanner, RangeReader, IndexReader, RowLoads {
  /** Whether the disk is so full that writes which add data are rejected. */
  readonly isFull?: boolean;
  /** Returns the damaged rows that the engine has found by itself since the last call. */
  takeDamaged?(): readonly RowAddress[];
  /**
   * Returns the totals of each keyspace that has rows in a partition, without reading any. The
   * result may change with the next write.
   */
  keyspaces(partition: number): ReadonlyMap<string, EngineStats>;
}

/**
 * A combined write makes several calls of `Engine.write` atomic, together with some last rows that
 * depend on them. Each call is still accepted or rejected by itself, and is visible at once.
 */
export interface CombinedWrites {
  /**
   * Sets space aside for last rows of this size. Returns false, and begins nothing, if there is
   * none. Otherwise nothing more goes to the disk until `endCombined`, which must precede `close`.
   */
  beginCombined(lastBytesMax: number): boolean;
  /** Like `Engine.write`, but it is never rejected. `last` must have at least one row. */
  endCombined(last: readonly RowWrite[], token: number): void;
}

export interface Engine extends EngineReader, CombinedWrites {
  /**
   * Applies the writes atomically. `token` is a number that the caller chooses to identify them,
   * and `EngineEvents.completed` is called once with it. Returns false if there is no space, in
   * which case nothing changes. An accepted write is never rejected later.
   */
  write(writes: readonly RowWrite[], token: number): boolean;
  /**
   * Submits the writes since the last flush to the disk as one batch. The host calls it at the end
   * of every tick, so that the writes of one tick share a sync.
   */
  flush(): void;
  stats(): EngineStats;
  /** The approximate memory for rows and indexes. Undefined if it does not grow with the rows. */
  readonly memoryBytes?: number;
  /** Set if only the keys take memory, so that overwriting a key needs none. */
  readonly keepsOnlyKeys?: true;
  /** How much of a fixed limit on the size of all keys is in use, from 0 to 1. */
  readonly keyLimitShare?: number;
  /** About how long a start after a crash takes. Undefined if that does not grow with the keys. */
  readonly rebuildMs?: number;
  /** The part of `memoryBytes` that is on the JavaScript heap. */
  readonly heapBytes?: number;
  /**
   * Returns about the length of a row. Any result below `SMALL_ROW_BYTES` may be an upper bound,
   * so that most calls need no lookup. Omitted if the length requires reading the row.
   */
  rowLength?(partition: number, key: Key): number;
  /** Completes the pending writes, and then stops accessing the disk. */
  close(onClosed: () => void): void;
}
