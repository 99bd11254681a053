/** What the readers of the journals have received in a run. */
import type { Instant } from "../../core/base/instant.ts";
import type { FeedWrite } from "../../core/feed/feed-filter.ts";
import type { MissingEntries, WeakQuorum } from "../../core/feed/incomplete-buckets.ts";
import type { FeedRow } from "../../core/feed/key-changes.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { JournalEntry } from "../../core/journal/entry.ts";

export interface FeedRecord {
  readonly bucket: string;
  readonly isLinearizable: boolean;
  openedAt: Instant;
  /** The writes that the consumer has applied, including those that a restart has repeated. */
  readonly writes: FeedWrite[];
  /** The rows from which the reads of the feed were answered. */
  readonly readRows: Pick<FeedRow, "key" | "record">[];
  gaps: number;
}

export interface ArchiveRecord {
  openedAt: Instant;
  readonly base: { readonly key: Key; readonly record: Uint8Array }[];
  readonly entries: JournalEntry[];
  /** Moments after the scan, with the latest cluster time and the earliest wall clock. */
  readonly moments: { readonly at: Instant; readonly time: number; readonly wallMs: number }[];
  readonly holes: MissingEntries[];
  unread: readonly MissingEntries[];
  weakQuorums: readonly WeakQuorum[];
  gaps: number;
}

/** The records of a run with journals. It is empty in other runs. */
export interface JournalHistory {
  readonly feeds: FeedRecord[];
  readonly archives: ArchiveRecord[];
}
