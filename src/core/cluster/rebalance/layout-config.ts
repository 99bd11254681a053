/** Limits and timeouts for layout changes and refills. */
import type { StreamConfig } from "../../stream/streams.ts";

export interface LayoutConfig extends StreamConfig {
  /** The maximum number of partitions that a node receives at the same time. */
  readonly transfersMax: number;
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
  blockBytes: 256 * 1024,
  transfersMax: 16,
  repeatMs: 1_000,
  downTimeoutMs: 10_000,
  waitsForDamagedRows: true,
  stepEveryMs: 100,
  cleanupDelayMsMax: 24 * 60 * 60 * 1000,
};
