/** The section `kademlia`: the tuning parameters of an overlay. */
import { CONTACTS_MAX, OVERLAY_RECORD_BYTES_MAX } from "../core/kademlia/messages.ts";
import {
  CLUSTER_OVERLAY as DEFAULTS,
  type OverlayConfig,
} from "../core/kademlia/overlay-config.ts";
import { REPLICAS_MAX } from "../core/model/ring/layout.ts";
import { section, setting } from "../server/config/setting.ts";
import { SettingsError } from "../server/config/settings-error.ts";
import {
  DAY,
  duration,
  integer,
  MINUTE,
  type SettingSchema,
  size,
} from "../server/config/value-schemas.ts";

/** The tuning parameters of an overlay. See docs/reference/configuration.md. */
export interface KademliaSettings extends Omit<
  OverlayConfig,
  "bucketSize" | "lookupConcurrency" | "subnetContactsMax" | "republishIntervalMs"
> {
  /** Contacts per k-bucket, and per reply. */
  readonly k: number;
  /** Concurrent queries per lookup. */
  readonly alpha: number;
  /** Limit on contacts from one subnet per k-bucket. Default: `k`. */
  readonly subnetContactsMax?: number;
  /** Time between republications of a record. Default: 1 hour, at most a quarter of the TTL. */
  readonly republishIntervalMs?: number;
}

const HOUR = 60 * MINUTE;
const INTERVAL = duration(1_000, DAY);
/**
 * A busy process can respond more slowly than any network, so this is longer than in the simulator.
 * Dead nodes rarely cost the full timeout, because their machine rejects the connection.
 */
const RPC_TIMEOUT_MS = 2_000;

export const KADEMLIA: SettingSchema<KademliaSettings> = section<KademliaSettings>({
  k: setting(
    integer(1, CONTACTS_MAX),
    DEFAULTS.bucketSize,
    "Contacts per k-bucket of the routing table, and per reply",
    { flag: "--k <count>", isClusterWide: true },
  ),
  alpha: setting(integer(1, 32), DEFAULTS.lookupConcurrency, "Concurrent queries per lookup", {
    flag: "--alpha <count>",
  }),
  rpcTimeoutMs: setting(
    duration(5, MINUTE),
    RPC_TIMEOUT_MS,
    "Longest wait for one reply; the timeout adapts to round-trip times, down to a tenth of this",
    { flag: "--rpc-timeout <time>" },
  ),
  refreshIntervalMs: setting(
    INTERVAL,
    DEFAULTS.refreshIntervalMs,
    "Time between refreshes of each k-bucket",
    { flag: "--refresh-interval <time>" },
  ),
  neighborIntervalMs: setting(
    INTERVAL,
    DEFAULTS.neighborIntervalMs,
    "Time between lookups of the nearest neighbors",
  ),
  pingIntervalMs: setting(
    duration(10, HOUR),
    DEFAULTS.pingIntervalMs,
    "Time between pings to the longest-idle contact",
  ),
  subnetContactsMax: setting(
    integer(1, CONTACTS_MAX),
    undefined,
    "Maximum number of contacts from one IPv4 /24 or IPv6 /48 per k-bucket",
    { defaultText: "k" },
  ),
  lookupQueriesMax: setting(
    integer(1, 10_000),
    DEFAULTS.lookupQueriesMax,
    "Maximum number of queries in one lookup",
  ),
  lookupTimeoutMs: setting(
    duration(10, HOUR),
    DEFAULTS.lookupTimeoutMs,
    "Time limit for one lookup",
  ),
  requestsMax: setting(
    integer(1, 65_536),
    DEFAULTS.requestsMax,
    "Maximum number of concurrent requests; further requests fail with OVERLOADED",
  ),
  replicas: setting(
    integer(1, REPLICAS_MAX),
    DEFAULTS.replicas,
    "Number of nodes that store each record (N)",
    { flag: "--replicas <count>", isClusterWide: true },
  ),
  republishIntervalMs: setting(
    INTERVAL,
    undefined,
    "Time between republications of a record to its closest nodes",
    { defaultText: "1 h, at most recordTtlMs / 4", isClusterWide: true },
  ),
  recordTtlMs: setting(
    duration(1_000, 365 * DAY),
    DEFAULTS.recordTtlMs,
    "Lifetime of a record after a write; tombstones live twice as long",
    { flag: "--ttl <time>", isClusterWide: true },
  ),
  recordsMax: setting(
    integer(0, 10_000_000),
    DEFAULTS.recordsMax,
    "Maximum number of records on this node; further records are rejected",
  ),
  recordBytesMax: setting(
    size(64, OVERLAY_RECORD_BYTES_MAX),
    DEFAULTS.recordBytesMax,
    "Maximum size of a record, including its siblings",
    { isClusterWide: true },
  ),
});

/** Checks the rules that involve several settings. Throws a SettingsError. */
export function resolveKademlia(settings: KademliaSettings): OverlayConfig {
  const { k, alpha, subnetContactsMax = k, ...others } = settings;
  const { replicas, recordTtlMs } = others;
  const republishIntervalMs =
    others.republishIntervalMs ??
    Math.min(DEFAULTS.republishIntervalMs, Math.floor(recordTtlMs / 4));
  if (replicas > k) {
    const hint = "raise kademlia.k, or lower kademlia.replicas";
    throw new SettingsError(
      "kademlia.replicas",
      replicas,
      `must not exceed k, which is ${k}`,
      hint,
    );
  }
  if (recordTtlMs <= republishIntervalMs) {
    const problem = `must be greater than republishIntervalMs, which is ${republishIntervalMs}`;
    const hint = "raise it, or lower kademlia.republishIntervalMs";
    throw new SettingsError("kademlia.recordTtlMs", recordTtlMs, problem, hint);
  }
  return {
    ...others,
    republishIntervalMs,
    bucketSize: k,
    lookupConcurrency: alpha,
    subnetContactsMax,
  };
}
