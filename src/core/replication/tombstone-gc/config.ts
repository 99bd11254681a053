/** The timing and size limits of tombstone GC. */
export interface TombstoneGcConfig {
  /**
   * The delay between the rounds that a node leads for the keys of which it is the preferred
   * coordinator. A new tombstone also waits one round before it is tried.
   */
  readonly intervalMs: number;
  /**
   * The minimum duration of a GC epoch. Work that spans two epoch changes is aborted, so this is
   * longer than a typical request.
   */
  readonly gcEpochMs: number;
  /** A round is aborted if it takes longer than this plus two GC epochs. */
  readonly roundTimeoutMs: number;
  /** The interval at which a request is resent until its response arrives. */
  readonly resendMs: number;
  /** The maximum number of tombstones per round. */
  readonly keysMax: number;
  /** The maximum number of tombstones tracked in memory. Further ones are found by scanning. */
  readonly trackedMax: number;
  /**
   * A live row is pruned once its context has this many entries without a live dot. A key that was
   * merely written through each of its replicas stays below it, and costs no GC work.
   */
  readonly deadEntriesMin: number;
  /** The interval at which partitions with TTL values are scanned for expired ones. */
  readonly expiryScanMs: number;
  /** The number of rows per scan slice. A pause of `slicePauseMs` follows each slice. */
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
  deadEntriesMin: 4,
  expiryScanMs: 600_000,
  sliceRows: 256,
  slicePauseMs: 20,
};
