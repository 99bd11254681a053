/** Limits and timeouts for layout changes and refills. */
export interface LayoutConfig {
  /** The largest size of the rows in one page. The last record may exceed it. */
  readonly pageBytes: number;
  /** The maximum number of partitions that a node receives at the same time. */
  readonly transfersMax: number;
  /** The retry interval for requests and reports that may have been lost. */
  readonly repeatMs: number;
  /** How long to wait for an old owner that is down before reading from the other old owners. */
  readonly downTimeoutMs: number;
  /** Whether a refill waits while the only row of a key is damaged. See `refill.ts`. */
  readonly waitsForDamagedRows: boolean;
  /** The interval between steps of a change. Each step advances all partitions that are ready. */
  readonly stepEveryMs: number;
  /** The longest time for which the cleanup of a former partition waits for a change to end. */
  readonly cleanupDelayMsMax: number;
}

export const DEFAULT_LAYOUT_CONFIG: LayoutConfig = {
  pageBytes: 1024 * 1024,
  transfersMax: 8,
  repeatMs: 1_000,
  downTimeoutMs: 10_000,
  waitsForDamagedRows: true,
  stepEveryMs: 250,
  cleanupDelayMsMax: 24 * 60 * 60 * 1000,
};
