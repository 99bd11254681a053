/** What the moving of partitions needs of whoever holds the rows of this node. */
import type { Key } from "../../model/ring/key.ts";
import type { RowReader, RowScanner, RowWrite } from "../../storage/engine.ts";

export interface RowStore extends RowReader, RowScanner {
  /** The encoded record in a row: what others may know of it. */
  recordIn(row: Uint8Array): Uint8Array;
  /** Joins what another owner holds. False when that cannot be now. */
  merge(partition: number, key: Key, record: Uint8Array): boolean;
  /** Whether the own row can be read, and knows all that a record of this outline does. */
  dominates(partition: number, key: Key, metadata: Uint8Array): boolean;
  /** Forgets a row that others hold. */
  erase(partition: number, key: Key): void;
  persist(write: RowWrite, token: number): void;
}
