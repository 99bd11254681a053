/** The interface through which tombstone GC accesses this node's rows and hints. */
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import type { RowReader, RowScanner, RowWrite } from "../../storage/engine.ts";

export interface TombstoneGcStore extends RowReader, RowScanner {
  /** A fast, conservative check of whether the row is a tombstone or will expire completely. */
  mayBeDead(row: Uint8Array): boolean;
  /** Returns the row's digest if all its values are deleted or expired, and undefined otherwise. */
  tombstoneDigest(row: Uint8Array): RecordDigest | undefined;
  /** Whether this node stores exactly that tombstone. */
  isTombstone(partition: number, key: Key, digest: RecordDigest): boolean;
  /** Whether this node stores a hint for the key. */
  hasHint(partition: number, key: Key): boolean;
  /** Removes the row if it is that tombstone, or if it is unreadable and `isConfirmed` is true. */
  remove(partition: number, key: Key, digest: RecordDigest, isConfirmed: boolean): void;
  persist(write: RowWrite, token: number): void;
}
