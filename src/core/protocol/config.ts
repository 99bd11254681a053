/**
 * The tunable values of the core and their defaults. The core does not validate them: the bounds
 * are declared in `server/config/replication-settings.ts`.
 */
export interface NodeConfig {
  /** Owners that must answer a read, and hold a write, when the request does not say. */
  readonly r: number | "one" | "quorum" | "all";
  readonly w: number | "one" | "quorum" | "all";
  /**
   * Of those, owners proper: others may stand in for the rest while they cannot be reached. With
   * the same level as `r` and `w` nobody stands in.
   */
  readonly pr: number | "one" | "quorum" | "all";
  readonly pw: number | "one" | "quorum" | "all";
  readonly requestTimeoutMs: number;
  readonly requestTimeoutMsMax: number;
  /** How long the asked owners may be silent before a read asks the others too. */
  readonly speculativeReadDelayMs: number;
  /**
   * The share of the reads, 0 to 1, that may ask one further owner sooner than that, because the
   * asked ones take longer than they usually do.
   */
  readonly hedgeRatio: number;
  /** How long owners may be silent before another node stands in for a write that needs it. */
  readonly fallbackDelayMs: number;
  /** Requests that a node coordinates or forwards at one time; more are refused with OVERLOADED. */
  readonly inFlightMax: number;
  /** Bytes of keys, values and contexts of those requests. */
  readonly inFlightBytesMax: number;
  readonly valueBytesMax: number;
  /**
   * Bytes of all siblings that a client's put may leave together. A record travels in one frame,
   * and each owner may add as much before it hears of the others.
   */
  readonly recordBytesMax: number;
  /** Siblings that a client's put may leave behind. Replication is never refused. */
  readonly siblingsMax: number;
  /** Entries that a client's context may carry. */
  readonly vectorEntriesMax: number;
  /** Bytes of writes that are kept for owners that cannot be reached: for one of them, for all. */
  readonly hintBytesPerTargetMax: number;
  readonly hintBytesMax: number;
  /** For an owner that is away longer nothing more is kept: anti-entropy mends it. */
  readonly hintWindowMs: number;
  /** How long an owner is left in peace that can be reached again … */
  readonly hintDeliveryDelayMs: number;
  /** … and how many it is told in a second then. */
  readonly handoffRowsPerSecond: number;
  /** How often a node looks whether deletions can be forgotten. */
  readonly gcIntervalMs: number;
  /** How long an era lasts at least: what takes two of them is given up while deletions go. */
  readonly gcEpochMs: number;
}

export const DEFAULT_CONFIG: NodeConfig = {
  r: "quorum",
  w: "quorum",
  pr: "one",
  pw: "one",
  requestTimeoutMs: 1_000,
  requestTimeoutMsMax: 60_000,
  speculativeReadDelayMs: 20,
  hedgeRatio: 0.05,
  fallbackDelayMs: 200,
  inFlightMax: 4_096,
  inFlightBytesMax: 64 * 1024 * 1024,
  valueBytesMax: 16 * 1024 * 1024,
  recordBytesMax: 64 * 1024 * 1024,
  siblingsMax: 100,
  vectorEntriesMax: 4_096,
  hintBytesPerTargetMax: 256 * 1024 * 1024,
  hintBytesMax: 1024 * 1024 * 1024,
  hintWindowMs: 3 * 60 * 60 * 1000,
  hintDeliveryDelayMs: 1_000,
  handoffRowsPerSecond: 2_000,
  gcIntervalMs: 30_000,
  gcEpochMs: 5_000,
};
