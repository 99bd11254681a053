/** The configuration of tombstone GC. */
import { SLICE_ROWS } from "../../base/background-scheduler.ts";
import { DEAD_ENTRIES_MIN } from "../../storage/row-index.ts";

/** The timing and size limits of tombstone GC. */
export interface TombstoneGcConfig {
  /**
   * Rows that become collectable within one interval enter rounds together, one interval later. By
   * then their writes have normally reached all replicas.
   */
  readonly intervalMs: number;
  /**
   * The minimum duration of a GC epoch. A message that is in flight for over half of it may be
   * rejected, and a request that lasts so long may delay the collection of its keys.
   */
  readonly gcEpochMs: number;
  /** A round is aborted if it takes longer than this plus two GC epochs. */
  readonly roundTimeoutMs: number;
  /** The interval at which a request is resent until its response arrives. */
  readonly resendMs: number;
  /** The delay before a blocked key is retried doubles with each attempt, up to this limit. */
  readonly retryMsMax: number;
  /** The maximum number of rows in one round, and in one slice of a scan. */
  readonly keysMax: number;
  /**
   * The maximum number of rows tracked in memory. Further ones are found in the index. An overdue
   * backlog that grows by this many rows causes the strongest write stall.
   */
  readonly trackedMax: number;
  /** The memory that a member uses for the rounds of all leaders together. */
  readonly watchedBytesMax: number;
  /**
   * A live row is pruned once its context has this many entries without a live dot. A key that was
   * merely written through each of its replicas stays below it, and costs no GC work.
   */
  readonly deadEntriesMin: number;
}

export const DEFAULT_TOMBSTONE_GC_CONFIG: TombstoneGcConfig = {
  intervalMs: 1_000,
  gcEpochMs: 5_000,
  roundTimeoutMs: 60_000,
  resendMs: 1_000,
  retryMsMax: 30_000,
  keysMax: SLICE_ROWS,
  trackedMax: 131_072,
  watchedBytesMax: 48 * 1024 * 1024,
  deadEntriesMin: DEAD_ENTRIES_MIN,
};

/** Returns the time after which both the leader and the members give up a round. */
export function roundLifetimeMs({ roundTimeoutMs, gcEpochMs }: TombstoneGcConfig): number {
  return roundTimeoutMs + 2 * gcEpochMs;
}
