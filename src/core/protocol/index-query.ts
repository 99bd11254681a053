/** The query for a page of a secondary index that each member gets, and its result. */
import type { DeclaredLevel } from "../model/buckets/catalogue.ts";
import type { Key, KeyBounds } from "../model/keys/key.ts";

export const INDEX_PAGE_MAX = 1_024;
/** The `progress` of an index that has all rows. */
export const COMPLETE = 1_000;

/** The bounds are positions. */
export interface IndexQuery extends KeyBounds {
  /** The layout epoch of the sender. */
  readonly epoch: number;
  readonly bucket: string;
  readonly paths: readonly string[];
  readonly reverse: boolean;
  /** Includes the writes that are still in a commit log. */
  readonly isLinearizable: boolean;
  readonly limit: number;
}

export interface IndexResult {
  /** The layout epoch of the member. */
  readonly epoch: number;
  /** The read quorum of requests that specify none. */
  readonly r: DeclaredLevel;
  /** The share of the member's rows that are in the index, in thousandths. */
  readonly progress: number;
  /** The partitions for which the result must not count. */
  readonly lacking: readonly number[];
  /** See `skipped-entries.ts`. */
  readonly msSinceSkip: number;
  /** The keys that have no positions on the member, and are candidates for every page. */
  readonly unindexed: readonly Key[];
  readonly positions: readonly string[];
  readonly hasMore: boolean;
}
