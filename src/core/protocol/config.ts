/**
 * The tunable values of the core, with their defaults and bounds. The server derives its settings
 * from them in `server/config/replication-settings.ts`, and the simulator checks them directly.
 */
import { REPLICAS_MAX } from "../model/ring/layout.ts";
import { isNamedLevel, NAMED_LEVELS_TEXT, type NamedLevel } from "../model/buckets/level.ts";

export interface NodeConfig {
  /** Default number of replicas that must respond to a read (`r`) or store a write (`w`). */
  readonly r: number | NamedLevel;
  readonly w: number | NamedLevel;
  readonly requestTimeoutMs: number;
  readonly requestTimeoutMsMax: number;
  /** Time to wait for the first replicas before a read also queries the others. */
  readonly speculativeReadDelayMs: number;
  /**
   * Fraction of reads, from 0 to 1, that may query one extra replica before that delay because the
   * first replicas are slower than normal.
   */
  readonly hedgeRatio: number;
  /** Whether a read updates the stale replicas that it finds. Damaged rows are always repaired. */
  readonly readRepair: boolean;
  /** Time to wait for unresponsive replicas before a write that needs a fallback uses one. */
  readonly fallbackDelayMs: number;
  /**
   * Maximum number of requests that a node coordinates or forwards at a time. Further requests fail
   * with OVERLOADED.
   */
  readonly inFlightMax: number;
  /** Maximum total size of the keys, values and contexts of those requests. */
  readonly inFlightBytesMax: number;
  readonly valueBytesMax: number;
  /**
   * Maximum total size of a key's siblings after a client's put. A record must fit in one frame,
   * and each replica may accept this much before it receives the writes of the others.
   */
  readonly recordBytesMax: number;
  /** Maximum number of siblings after a client's put. Replicated writes are exempt. */
  readonly siblingsMax: number;
  /** Whether new hints are stored. Without them, a write cannot use fallbacks. */
  readonly hintedHandoff: boolean;
  /** Maximum size of the hints stored for one target, and (`hintBytesMax`) for all targets. */
  readonly hintBytesPerTargetMax: number;
  readonly hintBytesMax: number;
  /** No more hints are stored for a replica that has been down longer. Anti-entropy repairs it. */
  readonly hintWindowMs: number;
  /**
   * The hints for a replica that has been down this long go to the key's other replicas instead,
   * and are then removed. With 0, hints never expire.
   */
  readonly hintExpiryMs: number;
  /** Delay between a replica reconnecting and the start of hint delivery. */
  readonly hintDeliveryDelayMs: number;
  /** The largest percentage of the node's time that background work may use, even when idle. */
  readonly backgroundPercentMax: number;
  /** Interval over which new tombstones and expired values are batched for collection. */
  readonly gcIntervalMs: number;
  /**
   * Minimum length of a GC epoch. While tombstones are being collected, work that spans two epochs
   * is abandoned.
   */
  readonly gcEpochMs: number;
  /** Interval at which a node sends queued membership updates to other members. */
  readonly gossipIntervalMs: number;
  /** Each partition is compared with each of its other replicas about once per interval. */
  readonly antiEntropyIntervalMs: number;
  /** The time for which a node must be silent before the cluster replaces it. */
  readonly replaceAfterMs: number;
}

export const DEFAULT_CONFIG: NodeConfig = {
  r: "quorum",
  w: "quorum",
  requestTimeoutMs: 1_000,
  requestTimeoutMsMax: 60_000,
  speculativeReadDelayMs: 20,
  hedgeRatio: 0.05,
  readRepair: true,
  fallbackDelayMs: 200,
  inFlightMax: 4_096,
  inFlightBytesMax: 64 * 1024 * 1024,
  valueBytesMax: 16 * 1024 * 1024,
  recordBytesMax: 64 * 1024 * 1024,
  siblingsMax: 100,
  hintedHandoff: true,
  hintBytesPerTargetMax: 256 * 1024 * 1024,
  hintBytesMax: 1024 * 1024 * 1024,
  hintWindowMs: 3 * 60 * 60 * 1000,
  hintExpiryMs: 0,
  hintDeliveryDelayMs: 1_000,
  backgroundPercentMax: 100,
  gcIntervalMs: 1_000,
  gcEpochMs: 5_000,
  gossipIntervalMs: 200,
  antiEntropyIntervalMs: 600_000,
  replaceAfterMs: 900_000,
};

const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;
const MINUTE = 60_000;
const DAY = 24 * 60 * MINUTE;

type IntegerField = Exclude<
  keyof NodeConfig,
  "r" | "w" | "hedgeRatio" | "readRepair" | "hintedHandoff"
>;

/** The inclusive range of each integer field. */
export const CONFIG_BOUNDS: Readonly<Record<IntegerField, readonly [min: number, max: number]>> = {
  requestTimeoutMs: [1, 10 * MINUTE],
  requestTimeoutMsMax: [1, 10 * MINUTE],
  speculativeReadDelayMs: [1, MINUTE],
  fallbackDelayMs: [1, MINUTE],
  inFlightMax: [1, 1_000_000],
  inFlightBytesMax: [KIB, 16 * GIB],
  valueBytesMax: [1, 64 * MIB],
  recordBytesMax: [KIB, 64 * MIB],
  siblingsMax: [1, 1_000],
  hintBytesPerTargetMax: [0, 1024 * GIB],
  hintBytesMax: [0, 1024 * GIB],
  hintWindowMs: [1_000, 30 * DAY],
  hintExpiryMs: [0, 365 * DAY],
  hintDeliveryDelayMs: [1, 10 * MINUTE],
  backgroundPercentMax: [1, 100],
  gcIntervalMs: [10, DAY],
  gcEpochMs: [10, 10 * MINUTE],
  gossipIntervalMs: [10, 5_000],
  antiEntropyIntervalMs: [1_000, 7 * DAY],
  replaceAfterMs: [1_000, 365 * DAY],
};

/** Describes the first unknown key or invalid value. Returns undefined if there is none. */
export function findConfigProblem(config: NodeConfig): string | undefined {
  for (const [key, value] of Object.entries(config)) {
    if (!Object.hasOwn(DEFAULT_CONFIG, key)) return `${key} is not a setting`;
    const expected = unmetExpectation(key as keyof NodeConfig, value);
    if (expected !== undefined) return `${key} must be ${expected}, got ${String(value)}`;
  }
  return config.requestTimeoutMs > config.requestTimeoutMsMax
    ? "requestTimeoutMs must not exceed requestTimeoutMsMax"
    : undefined;
}

/** Returns the allowed values of the field if `value` is not one of them. */
function unmetExpectation(field: keyof NodeConfig, value: unknown): string | undefined {
  switch (field) {
    case "r":
    case "w":
      if (isNamedLevel(value)) return undefined;
      if (isIntegerIn(value, 1, REPLICAS_MAX)) return undefined;
      return `${NAMED_LEVELS_TEXT}, or an integer from 1 to ${REPLICAS_MAX}`;
    case "hedgeRatio":
      if (typeof value === "number" && value >= 0 && value <= 1) return undefined;
      return "a number from 0 to 1";
    case "readRepair":
    case "hintedHandoff":
      return typeof value === "boolean" ? undefined : "true or false";
    default: {
      const [min, max] = CONFIG_BOUNDS[field];
      return isIntegerIn(value, min, max) ? undefined : `an integer from ${min} to ${max}`;
    }
  }
}

function isIntegerIn(value: unknown, min: number, max: number): boolean {
  return typeof value === "number" && Number.isInteger(value) && value >= min && value <= max;
}
