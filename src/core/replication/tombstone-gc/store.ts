/** The interface through which tombstone GC accesses this node's rows and hints. */
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import type { RowReader, RowScanner, RowWrite } from "../../storage/engine.ts";

/**
 * The two kinds of row that a GC round can collect. All values of a `dead` row are deleted or
 * expired. A `prunable` row has live values, and context entries that none of them needs.
 */
export type Collectable = "dead" | "prunable";

export interface TombstoneGcStore extends RowReader, RowScanner {
  /** A fast, conservative check of whether the row is collectable or will expire completely. */
  mayBeCollectable(row: Uint8Array): boolean;
  /** Returns the row's digest if it is collectable now, and undefined otherwise. */
  collectableDigest(row: Uint8Array): RecordDigest | undefined;
  /** Returns the kind of this node's row if it is collectable and has exactly that digest. */
  match(partition: number, key: Key, digest: RecordDigest): Collectable | undefined;
  /** Whether this node stores a hint for the key. */
  hasHint(partition: number, key: Key): boolean;
  /**
   * Removes or rewrites the row if it has that digest. An unreadable row is removed if
   * `isConfirmedDead` is true.
   */
  collect(partition: number, key: Key, digest: RecordDigest, isConfirmedDead: boolean): void;
  persist(write: RowWrite, token: number): void;
}
