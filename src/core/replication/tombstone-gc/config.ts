/** How the purging of tombstones paces itself. */
export interface TombstoneGcConfig {
  /** From one round of a leader to its next; a tombstone rests as long before its first. */
  readonly intervalMs: number;
  /**
   * An era lasts so long at least. What takes two of them is given up, so it is longer than
   * requests usually take.
   */
  readonly gcEpochMs: number;
  /** A round that takes longer is given up. */
  readonly roundTimeoutMs: number;
  /** A question is asked again after so long. */
  readonly resendMs: number;
  /** Tombstones of one round. */
  readonly keysMax: number;
  /** Keys that are remembered as deleted; beyond that their partitions are scanned. */
  readonly trackedMax: number;
  /** Partitions with values that expire are scanned so often for those that have. */
  readonly expiryScanMs: number;
  /** Rows that are scanned at once, and the pause after them. */
  readonly sliceRows: number;
  readonly slicePauseMs: number;
}

export const DEFAULT_TOMBSTONE_GC_CONFIG: TombstoneGcConfig = {
  intervalMs: 30_000,
  gcEpochMs: 5_000,
  roundTimeoutMs: 60_000,
  resendMs: 1_000,
  keysMax: 4_096,
  trackedMax: 65_536,
  expiryScanMs: 600_000,
  sliceRows: 256,
  slicePauseMs: 20,
};
