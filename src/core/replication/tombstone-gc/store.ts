/** What purging needs of whoever holds the rows and the hints of this node. */
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import type { RowReader, RowScanner, RowWrite } from "../../storage/engine.ts";

export interface TombstoneGcStore extends RowReader, RowScanner {
  /** Whether nothing is alive in a row, or nothing will be at some time; quickly, so maybe. */
  mayBeDead(row: Uint8Array): boolean;
  /** The digest of a row in which nothing is alive: deleted, or expired; undefined of others. */
  tombstoneDigest(row: Uint8Array): RecordDigest | undefined;
  /** Whether this node holds exactly that tombstone. */
  isTombstone(partition: number, key: Key, digest: RecordDigest): boolean;
  /** Whether anything is kept of the key for an owner that cannot be reached. */
  hasHint(partition: number, key: Key): boolean;
  /**
   * Removes the row, if it is that tombstone. One that cannot be read any more is, if
   * `isVouchedFor`.
   */
  remove(partition: number, key: Key, digest: RecordDigest, isConfirmed: boolean): void;
  persist(write: RowWrite, token: number): void;
}
