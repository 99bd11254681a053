/**
 * The overlay's tuning parameters. See docs/internals/kademlia.md.
 *
 * In the terms of the Kademlia paper, `bucketSize` is k and `lookupConcurrency` is alpha.
 *
 * A bucket here is a k-bucket of the routing table (see `k-bucket.ts`), not a bucket of keys.
 */

/** The overlay's tuning parameters. Use the same values on all nodes. */
export interface OverlayConfig {
  /** Contacts per bucket and per reply, and the number of nodes that store a record. */
  readonly bucketSize: number;
  /** Concurrent queries per lookup. */
  readonly lookupConcurrency: number;
  /** The longest wait for one reply. The actual timeout adapts to round-trip times. */
  readonly rpcTimeoutMs: number;
  /** Limit on the total queries of one lookup. */
  readonly lookupQueriesMax: number;
  /** Time limit for one lookup. */
  readonly lookupTimeoutMs: number;
  /** Interval between pings to the longest-idle contact. */
  readonly pingIntervalMs: number;
  /** Interval between refreshes of each bucket. */
  readonly refreshIntervalMs: number;
  /** Interval between lookups of the nearest neighbors, which are the most important contacts. */
  readonly neighborIntervalMs: number;
  /** Interval at which each record is sent to the closest nodes again. */
  readonly republishIntervalMs: number;
  /** The lifetime of a record after a client has stored it. */
  readonly recordTtlMs: number;
  /** Limit on the records that one node stores. */
  readonly recordsMax: number;
}

const HOUR_MS = 3_600_000;

export const DEFAULT_OVERLAY: OverlayConfig = {
  bucketSize: 20,
  lookupConcurrency: 3,
  rpcTimeoutMs: 5_000,
  lookupQueriesMax: 100,
  lookupTimeoutMs: 30_000,
  pingIntervalMs: 10_000,
  refreshIntervalMs: HOUR_MS,
  neighborIntervalMs: HOUR_MS / 6,
  republishIntervalMs: HOUR_MS,
  recordTtlMs: 24 * HOUR_MS,
  recordsMax: 10_000,
};
