/** The sizes and delays of large collections. The simulator makes them tiny. */
import { ROW_LIMITS, type RowLimits } from "../../model/crdt/collection.ts";

export interface CollectionsConfig {
  /** The size at which the header or a chunk takes no more parts. */
  readonly rowLimits: RowLimits;
  /** Above this much memory, the digests and indexes that are not in use are dropped. */
  readonly bytesMax: number;
  /** The number of rows that share a group digest. All nodes must use the same value. */
  readonly groupRows: number;
  /** The most rows that one read of the engine returns. */
  readonly pageRows: number;
  /** The most pages that one slice of a load adds to an index. */
  readonly slicePages: number;
  /** The most rows of one large write that a node plans, indexes or merges in one turn. */
  readonly sliceRows: number;
  /** A slice or a message ends after the row with which it reaches this size. */
  readonly pageBytes: number;
  /** The digests and the index of a collection are dropped when it is unused for this long. */
  readonly idleMs: number;
  /** The delay between a change to a chunk and the check of its collection's marker. */
  readonly checkDelayMs: number;
}

export const DEFAULT_COLLECTIONS_CONFIG: CollectionsConfig = {
  rowLimits: ROW_LIMITS,
  bytesMax: 256 * 1024 * 1024,
  groupRows: 128,
  pageRows: 8,
  slicePages: 4,
  sliceRows: 256,
  pageBytes: 256 * 1024,
  idleMs: 60 * 60 * 1000,
  checkDelayMs: 2_000,
};
