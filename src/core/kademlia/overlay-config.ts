/**
 * The knobs of an overlay. docs/internals/kademlia.md says what these values measured.
 *
 * The names of the paper: bucketSize is k, parallelAsks is alpha. `ownersCount` is N of the open
 * mode, and nothing else: in a cluster the layout says who owns what.
 */
import { CONTACTS_MAX, OVERLAY_RECORD_BYTES_MAX } from "./messages.ts";

export interface OverlayConfig {
  readonly bucketSize: number;
  /** Contacts of one subnet in a bucket; as many as there is room for where all are trusted. */
  readonly subnetContactsMax: number;
  /** Questions of one look-up that wait for answers at a time. */
  readonly lookupConcurrency: number;
  readonly rpcTimeoutMs: number;
  /** The most that one look-up asks, whatever it is told. */
  readonly lookupQueriesMax: number;
  readonly lookupTimeoutMs: number;
  /** Look-ups, reads and writes at a time; more are refused. */
  readonly requestsMax: number;
  /** The contact that was silent for longest is pinged so often. */
  readonly pingIntervalMs: number;
  /** A bucket nobody looked into for so long is filled again. */
  readonly refreshIntervalMs: number;
  /** The same for the closest neighbours, who matter most. */
  readonly neighborIntervalMs: number;
  /** The closest nodes to a place that hold its record. */
  readonly replicas: number;
  readonly republishIntervalMs: number;
  /** From the write on. Deletions live longer, so that nothing they delete outlives them. */
  readonly recordTtlMs: number;
  readonly recordsMax: number;
  readonly recordBytesMax: number;
}

const HOUR_MS = 3_600_000;

/** For nodes that trust each other. */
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

/** For nodes of strangers. */
export const OPEN_OVERLAY: OverlayConfig = { ...CLUSTER_OVERLAY, subnetContactsMax: 2 };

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

/** The given fields over the others, or the sentence that says which cannot be. */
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
    return { problem: `overlay.replicas ${replicas} is above bucketSize ${bucketSize}` };
  }
  if (recordTtlMs > republishIntervalMs) return config;
  return {
    problem:
      `overlay.recordTtlMs ${recordTtlMs} must be above ` +
      `republishIntervalMs ${republishIntervalMs}`,
  };
}
