/**
 * The public interface of a storage engine. docs/how-to/write-a-storage-engine.md explains it, and
 * `gramme/conformance` tests an implementation.
 */

/** A custom storage engine. Pass it to `open` as `engine`. */
export interface StorageEngine {
  /**
   * Identifies the format of the files, with 1 to 32 characters of `a-z`, `0-9` and `-`. A data
   * directory can be opened only by an engine with the name that wrote it.
   */
  readonly name: string;
  /**
   * Opens or creates a database, and recovers it after a crash. The directory exists, and no other
   * node uses it. All data must be in it, because a node discards its rows by renaming it. Throw if
   * the data is unreadable, instead of starting empty or dropping completed writes. Everything that
   * `open` recovers must be durable before it returns, so sync the files that it has read.
   */
  open(directory: string): EngineDatabase | Promise<EngineDatabase>;
}

/**
 * An ordered map from bytes to bytes. Keys have at most 1,900 bytes, and neither keys nor values
 * are empty. Gramme never modifies an array that it has passed or received, and the database must
 * not do so either. Reads must reflect every completed write, and may reflect the one in progress.
 */
export interface EngineDatabase {
  /** Returns the value synchronously, or undefined if there is none. Throw if it is unreadable. */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Returns the first `limit` entries in the range synchronously, or all if there are fewer. Throw
   * if a part of the range is unreadable.
   */
  entries(range: EngineKeyRange): readonly EngineEntry[];
  /**
   * Applies the changes atomically, and returns or resolves only when they would survive a power
   * failure. Each key occurs once, and only one write is in progress at a time. If it fails, the
   * node stops.
   */
  write(changes: EngineChange[]): void | Promise<void>;
  /** Like `get`, but off the event loop. Gramme calls it while `get` has to wait for the disk. */
  getLater?(key: Uint8Array): Promise<Uint8Array | undefined>;
  /** Reads a range off the event loop, so that `entries` then finds it in a cache. */
  prefetch?(range: EngineKeyRange): Promise<void>;
  /** Drops the old values in a range. Gramme calls it on a full disk, and after many removals. */
  compact?(gte: Uint8Array, lt: Uint8Array): Promise<void>;
  /**
   * Set this if checksums cover the keys and the structure of the files, so that corruption cannot
   * hide a key. Otherwise Gramme confirms with a second read that a row is absent.
   */
  readonly hasChecksums?: boolean;
  /** The memory that grows with the number of keys. It counts toward the node's `maxMemory`. */
  readonly indexBytes?: number;
  /** The disk space that completed writes will still take, such as a write buffer's flush. */
  readonly unflushedBytes?: number;
  /** Releases the files. It is called once, when no other call is in progress. */
  close(): void | Promise<void>;
}

/** A key and its value. */
export interface EngineEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Sets or deletes one key. A deleted key need not exist. */
export type EngineChange =
  | { readonly type: "put"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: "del"; readonly key: Uint8Array };

/** The keys from `gte` up to, but not including, `lt`, in the order of `Buffer.compare`. */
export interface EngineKeyRange {
  /** It is always less than `lt`. */
  readonly gte: Uint8Array;
  readonly lt: Uint8Array;
  /** Starts at the greatest key, and returns the entries in descending order. */
  readonly reverse: boolean;
  readonly limit: number;
}
