/** The access to this node's rows that partition transfers and cleanup need. */
import type { Key } from "../../model/keys/key.ts";
import type { OnCompleted } from "../../protocol/completions.ts";
import type {
  EngineReader,
  LeafSlice,
  RowReader,
  RowScanner,
  RowWrite,
} from "../../storage/engine.ts";
import type { SliceReader } from "../../storage/key-order-scanner.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { Loading } from "../../storage/row-cache.ts";
import type { AddressedRecord } from "../../stream/block.ts";
import type { OnBlockStored } from "../../stream/stream-receiver.ts";

export interface RowStore
  extends RowReader, RowScanner, Pick<EngineReader, "keyspaces" | "tree" | "hasDamagedRows"> {
  /** Merges records from another owner. When they are durable, all earlier writes are too. */
  storeBlock(rows: readonly AddressedRecord[], done: OnBlockStored): void;
  /** See `keyOrderScanner`. */
  scanner(partition: number): SliceReader;
  /** Starts to load the rows that `scanner` would return, if the disk is slow. */
  loadScan(partition: number, from: string, limit: number): Loading;
  /** Returns undefined if the engine has failed, so that keys could be missing. */
  scanLeaves(...range: Parameters<EngineReader["scanLeaves"]>): LeafSlice | undefined;
  /** Whether the local row is readable and includes everything in a record with this metadata. */
  dominates(partition: number, key: Key, metadata: Uint8Array): boolean;
  /** See `Replica.storeCopies`. */
  storeCopies(rows: readonly AddressedRecord[], done: OnBlockStored): boolean;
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
