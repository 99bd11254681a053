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
 * An ordered map from bytes to bytes. Keys can be somewhat longer than 4 KiB, and neither keys nor
 * values are empty. Gramme never modifies an array that it has passed or received, and the database
 * must not do so either.
 */
export interface EngineDatabase {
  /**
   * Returns the value synchronously, or undefined if the key is absent. Throw if the value is
   * unreadable. The result must reflect every completed write, and may reflect the one in progress.
   */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Applies the changes atomically, and returns or resolves only when they would survive a power
   * failure. Each key occurs once, and only one write is in progress at a time. If it fails, the
   * node stops.
   */
  write(changes: EngineChange[]): void | Promise<void>;
  /** Returns the first `limit` keys in the range, or all of them if there are fewer. */
  keys(range: EngineKeyRange): readonly Uint8Array[] | Promise<readonly Uint8Array[]>;
  /** Releases the files. It is called once, when no other call is in progress. */
  close(): void | Promise<void>;
}

/** Sets or deletes one key. A deleted key need not exist. */
export type EngineChange =
  | { readonly type: "put"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: "del"; readonly key: Uint8Array };

/** The keys greater than `gt` and less than `lt`, in the order of `Buffer.compare`. */
export interface EngineKeyRange {
  readonly gt: Uint8Array;
  readonly lt: Uint8Array;
  /** Starts at the greatest key, and returns the keys in descending order. */
  readonly reverse: boolean;
  readonly limit: number;
}
