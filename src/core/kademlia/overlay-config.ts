/**
 * The overlay's tuning parameters. docs/internals/kademlia.md has measurements for the defaults.
 *
 * In the terms of the Kademlia paper, `bucketSize` is k and `lookupConcurrency` is alpha.
 * `replicas` is N for overlay records only; in a cluster, the layout determines the replicas.
 *
 * A bucket here is a k-bucket of the routing table (see `k-bucket.ts`), not a bucket of keys.
 */

/** The overlay's tuning parameters. Use the same values on all nodes. */
export interface OverlayConfig {
  /** Contacts per bucket, and per reply. */
  readonly bucketSize: number;
  /** Limit on contacts from one subnet per bucket. Use `bucketSize` if all nodes are trusted. */
  readonly subnetContactsMax: number;
  /** Concurrent queries per lookup. */
  readonly lookupConcurrency: number;
  /** The longest wait for one reply. The actual timeout adapts to round-trip times. */
  readonly rpcTimeoutMs: number;
  /** Limit on the total queries of one lookup. */
  readonly lookupQueriesMax: number;
  /** Time limit for one lookup. */
  readonly lookupTimeoutMs: number;
  /** Limit on concurrent lookups, reads and writes. Further requests fail with OVERLOADED. */
  readonly requestsMax: number;
  /** Interval between pings to the longest-idle contact. */
  readonly pingIntervalMs: number;
  /** Interval between refreshes of each bucket. */
  readonly refreshIntervalMs: number;
  /** Interval between lookups of the nearest neighbors, which are the most important contacts. */
  readonly neighborIntervalMs: number;
  /** How many of the nodes closest to a key store its record. */
  readonly replicas: number;
  /** Interval at which each record is sent to the closest nodes again. */
  readonly republishIntervalMs: number;
  /**
   * Record lifetime after a write. Tombstones live longer, so that they outlive the deleted values.
   */
  readonly recordTtlMs: number;
  /** Limit on the records that one node stores. */
  readonly recordsMax: number;
  /** Limit on a record's encoded size, including its siblings. */
  readonly recordBytesMax: number;
}

const HOUR_MS = 3_600_000;

/** Defaults for nodes that trust each other. */
export const CLUSTER_OVERLAY: OverlayConfig = {
  bucketSize: 20,
  subnetContactsMax: 20,
  lookupConcurrency: 3,
  rpcTimeoutMs: 500,
  lookupQueriesMax: 100,
  lookupTimeoutMs: 10_000,
  requestsMax: 1_024,
  pingIntervalMs: 10_000,
  refreshIntervalMs: HOUR_MS,
  neighborIntervalMs: HOUR_MS / 6,
  replicas: 3,
  republishIntervalMs: HOUR_MS,
  recordTtlMs: 24 * HOUR_MS,
  recordsMax: 10_000,
  recordBytesMax: 65_536,
};
