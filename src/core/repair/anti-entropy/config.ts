/** The timing and size limits of anti-entropy. */
import { SLICE_ROWS } from "../../base/background-scheduler.ts";
import { DEFAULT_CONFIG } from "../../protocol/config.ts";

export interface AntiEntropyConfig {
  /**
   * Leaves and keys written within this time are skipped. It is twice the default write timeout,
   * so an older write has most likely arrived or is lost.
   */
  readonly recentMs: number;
  /** The interval at which a request is resent until its response arrives. */
  readonly resendMs: number;
  /** A round ends if the peer does not respond for this long. */
  readonly responseTimeoutMs: number;
  /** The maximum duration of a round, and its extension for each million keys of the partition. */
  readonly roundTimeoutMs: number;
  /** Each pair of a partition and a peer is compared about once per interval. */
  readonly intervalMs: number;
  /** A pair that is repeatedly in sync backs off to at most this many intervals. */
  readonly intervalsMax: number;
  /** The initial delay before retrying a pair that could not be verified. */
  readonly retryMs: number;
  /** The maximum number of rounds that other nodes may have open with this node. */
  readonly respondersMax: number;
  /** The maximum number of keys in one listing of the keys in differing Merkle leaves. */
  readonly listingKeysMax: number;
  /** The approximate limit on the listed keys per message, in bytes. */
  readonly messageBytesMax: number;
  /** The number of rows per slice (one batch of a scan). */
  readonly sliceRows: number;
}

export const DEFAULT_ANTI_ENTROPY_CONFIG: AntiEntropyConfig = {
  recentMs: 2_000,
  resendMs: 1_000,
  responseTimeoutMs: 10_000,
  roundTimeoutMs: 600_000,
  intervalMs: DEFAULT_CONFIG.antiEntropyIntervalMs,
  intervalsMax: 8,
  retryMs: 5_000,
  respondersMax: 2,
  listingKeysMax: 16_384,
  messageBytesMax: 128 * 1024,
  sliceRows: SLICE_ROWS,
};
