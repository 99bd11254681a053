/** The access to this node's rows that partition transfers and cleanup need. */
import type { Key } from "../../model/ring/key.ts";
import type { OnCompleted } from "../../protocol/completions.ts";
import type { EngineReader, RowReader, RowScanner, RowWrite } from "../../storage/engine.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";

export interface RowStore extends RowReader, RowScanner, Pick<EngineReader, "keyspaces"> {
  /** Merges a record from another owner. Returns false if that is not possible right now. */
  merge(partition: number, key: Key, record: Uint8Array): boolean;
  /** Whether the local row is readable and includes everything in a record with this metadata. */
  dominates(partition: number, key: Key, metadata: Uint8Array): boolean;
  /** Merges a record into the partition that its key will have after a bucket move. */
  storeCopy(partition: number, key: Key, record: Uint8Array): "stored" | "full" | "later";
  /** Deletes a local row without leaving a tombstone. Returns false if the disk is too full. */
  erase(partition: number, key: Key): boolean;
  persist(write: RowWrite, onCompleted: OnCompleted): void;
}

/** Whether the partition has any row, readable or not. */
export function hasRows(rows: RowScanner, partition: number): boolean {
  const cursor = new PartitionCursor(rows, partition);
  while (!cursor.isDone) {
    const { entries, damaged } = cursor.read(1);
    if (entries.length + damaged.length > 0) return true;
  }
  return false;
}
