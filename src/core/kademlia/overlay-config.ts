/**
 * The overlay's tuning parameters. docs/internals/kademlia.md has measurements for the defaults.
 *
 * In the terms of the Kademlia paper, `bucketSize` is k and `lookupConcurrency` is alpha.
 * `replicas` is N for overlay records only; in a cluster, the layout determines the replicas.
 *
 * A bucket here is a k-bucket of the routing table (see `k-bucket.ts`), not a bucket of keys.
 */
import { CONTACTS_MAX, OVERLAY_RECORD_BYTES_MAX } from "./messages.ts";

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

const BOUNDS: { readonly [Field in keyof OverlayConfig]: readonly [min: number, max: number] } = {
  bucketSize: [1, CONTACTS_MAX],
  subnetContactsMax: [1, CONTACTS_MAX],
  lookupConcurrency: [1, 32],
  rpcTimeoutMs: [5, 60_000],
  lookupQueriesMax: [1, 10_000],
  lookupTimeoutMs: [10, HOUR_MS],
  requestsMax: [1, 65_536],
  pingIntervalMs: [10, HOUR_MS],
  refreshIntervalMs: [1_000, 24 * HOUR_MS],
  neighborIntervalMs: [1_000, 24 * HOUR_MS],
  replicas: [1, CONTACTS_MAX],
  republishIntervalMs: [1_000, 24 * HOUR_MS],
  recordTtlMs: [1_000, 365 * 24 * HOUR_MS],
  recordsMax: [0, 10_000_000],
  recordBytesMax: [64, OVERLAY_RECORD_BYTES_MAX],
};

/** Applies the overrides to the defaults. Returns a problem description if a field is invalid. */
export function overlayConfig(
  overrides: Partial<OverlayConfig>,
  defaults: OverlayConfig = CLUSTER_OVERLAY,
): OverlayConfig | { readonly problem: string } {
  for (const field of Object.keys(overrides)) {
    if (!(field in BOUNDS)) return { problem: `overlay.${field} is not a known field` };
  }
  const config: OverlayConfig = { ...defaults, ...overrides };
  for (const field of Object.keys(BOUNDS) as (keyof OverlayConfig)[]) {
    const [min, max] = BOUNDS[field];
    const value = config[field];
    if (Number.isInteger(value) && value >= min && value <= max) continue;
    return { problem: `overlay.${field} must be an integer from ${min} to ${max}, got ${value}` };
  }
  const { replicas, bucketSize, republishIntervalMs, recordTtlMs } = config;
  if (replicas > bucketSize) {
    return { problem: `overlay.replicas ${replicas} must not exceed bucketSize ${bucketSize}` };
  }
  if (recordTtlMs > republishIntervalMs) return config;
  return {
    problem:
      `overlay.recordTtlMs ${recordTtlMs} must be greater than republishIntervalMs ` +
      `${republishIntervalMs}`,
  };
}
