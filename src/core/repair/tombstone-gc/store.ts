/** The interface through which tombstone GC accesses this node's rows and hints. */
import type { Instant } from "../../base/instant.ts";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { OnCompleted } from "../../protocol/completions.ts";
import type { IndexReader, RowReader, RowWrite } from "../../storage/engine.ts";
import type { KeyLoader } from "../../storage/row-cache.ts";
import type { Collectable } from "../../model/causality/collectable.ts";

/**
 * How an expired value is removed.
 *
 *     round           by a GC round
 *     log             through its commit log, which orders that with the writes of the key
 *     later           not before this node leads the commit log
 *     needs-members   not before some absent member is back, which may have extended the TTL
 */
type ExpiryMethod = "round" | "log" | "later" | "needs-members";

export interface TombstoneGcStore extends RowReader, Pick<IndexReader, "scanDue">, KeyLoader {
  /** The wall-clock time before which expired values may be collected. */
  cutoffMs(): number;
  /**
   * Returns the time until the row is collectable: 0 if it is now, and Infinity if it never will
   * be. This is fast for an ordinary row, because it runs for every write.
   */
  collectableInMs(row: Uint8Array): number;
  /** Returns the row's kind if it is collectable now. */
  kindOf(row: Uint8Array): Collectable | undefined;
  /** Reports a row that is due but not collectable, such as the header of an expired collection. */
  onVisit?(partition: number, key: Key, row: Uint8Array): void;
  expiryOf(now: Instant, partition: number, key: Key, absent: readonly NodeId[]): ExpiryMethod;
  /** Tries to delete an expired key through its commit log. `done` may be called at once. */
  expireInLog(now: Instant, key: Key, done: (now: Instant) => void): void;
  digestOf(row: Uint8Array): RecordDigest;
  /** Returns the kind of this node's row if it is collectable and has exactly that digest. */
  match(partition: number, key: Key, digest: RecordDigest): Collectable | undefined;
  /** Whether this node stores a delta of the key in a commit log, or a hint for other nodes. */
  hasHint(partition: number, key: Key, ignored: readonly NodeId[]): boolean;
  /** Whether the open writes of this node keep a value of the key in memory. */
  hasOpenValue(key: Key): boolean;
  /**
   * Removes or rewrites the row if it has that digest. `isConfirmed` means that this node confirmed
   * the row in the same round, and that it has not been written since.
   */
  collect(
    partition: number,
    key: Key,
    digest: RecordDigest,
    kind: Collectable,
    isConfirmed: boolean,
    isLeader: boolean,
  ): void;
  persist(write: RowWrite, onCompleted: OnCompleted): void;
}
