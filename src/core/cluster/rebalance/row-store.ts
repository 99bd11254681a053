/** The access to this node's rows that partition transfers and cleanup need. */
import type { Key } from "../../model/ring/key.ts";
import type { OnCompleted } from "../../protocol/completions.ts";
import type { RowReader, RowScanner, RowWrite } from "../../storage/engine.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";

export interface RowStore extends RowReader, RowScanner {
  /** Merges a record from another owner. Returns false if that is not possible right now. */
  merge(partition: number, key: Key, record: Uint8Array): boolean;
  /** Whether the local row is readable and includes everything in a record with this metadata. */
  dominates(partition: number, key: Key, metadata: Uint8Array): boolean;
  /** Deletes a local row that other nodes hold, without leaving a tombstone. */
  erase(partition: number, key: Key): void;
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
