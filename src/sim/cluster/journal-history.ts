/** What the readers of the journals have received in a run. */
import type { Instant } from "../../core/base/instant.ts";
import type { FeedRow } from "../../core/feed/change-filter.ts";
import type { FeedWrite } from "../../core/feed/feed-writes.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { JournalEntry } from "../../core/replication/journal/entry.ts";

export interface FeedRecord {
  readonly bucket: string;
  readonly isLinearizable: boolean;
  readonly hasClockOffsets: boolean;
  openedAt: Instant;
  /** The writes that the consumer has applied, including those that a restart has repeated. */
  readonly writes: FeedWrite[];
  /** The times of entries from before a cursor that was made or resumed without all journals. */
  readonly repeats: Set<number>;
  /** The rows whose values a majority of the replicas had when the feed asked for them. */
  readonly confirmed: Set<FeedRow>;
  /** The numbers of writes after which the consumer has resumed from a cursor. */
  readonly resumes: Set<number>;
  /** The writes from entries without a stamp, such as those of hints and repairs. */
  readonly unstamped: Set<FeedWrite>;
  gaps: number;
}

export interface ArchiveRecord {
  openedAt: Instant;
  readonly base: { readonly key: Key; readonly record: Uint8Array }[];
  readonly entries: JournalEntry[];
  /** Moments after the scan, with the latest cluster time and the earliest wall clock. */
  readonly moments: { readonly at: Instant; readonly time: number; readonly wallMs: number }[];
  gaps: number;
}

/** The records of a run with journals. It is empty in other runs. */
export interface JournalHistory {
  readonly feeds: FeedRecord[];
  readonly archives: ArchiveRecord[];
}
