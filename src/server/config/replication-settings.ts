/** The sections that together form the core's `NodeConfig`. */
import * as v from "valibot";
import { REPLICAS_MAX } from "../../core/model/ring/layout.ts";
import { CONFIG_BOUNDS, DEFAULT_CONFIG, type NodeConfig } from "../../core/protocol/config.ts";
import {
  listSettings,
  RELOADABLE,
  section,
  setting,
  type SettingDetails,
  type SettingEntries,
  type ValuesOf,
} from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import {
  BOOLEAN,
  consistencyLevel,
  duration,
  integer,
  RATIO,
  type SettingSchema,
  size,
} from "./value-schemas.ts";

/** Default consistency levels, timeouts and limits for requests. Sizes are in bytes. */
export type RequestSettings = ValuesOf<typeof REQUEST>;
/** Settings of hinted handoff. Sizes are in bytes. */
export type HintSettings = ValuesOf<typeof HINTS>;
/** Settings of tombstone GC. */
export type TombstoneSettings = ValuesOf<typeof TOMBSTONES>;
/** Settings of the scheduler for background work. */
export type BackgroundSettings = ValuesOf<typeof BACKGROUND>;
/** Settings of the gossip protocol, which spreads the state of members. */
export type GossipSettings = ValuesOf<typeof GOSSIP>;
/** Settings of anti-entropy. */
export type AntiEntropySettings = ValuesOf<typeof ANTI_ENTROPY>;
/** Settings of the automatic replacement of dead nodes. */
export type ReplacementSettings = ValuesOf<typeof REPLACEMENT>;

export interface ReplicationSettings {
  /** Consistency levels, timeouts and size limits. Default: see `RequestSettings`. */
  readonly request: RequestSettings;
  /** Hinted handoff. Default: see `HintSettings`. */
  readonly hints: HintSettings;
  /** Tombstone GC. Default: see `TombstoneSettings`. */
  readonly tombstones: TombstoneSettings;
  /** Background work. Default: see `BackgroundSettings`. */
  readonly background: BackgroundSettings;
  /** Gossip. Default: see `GossipSettings`. */
  readonly gossip: GossipSettings;
  /** Anti-entropy. Default: see `AntiEntropySettings`. */
  readonly antiEntropy: AntiEntropySettings;
  /** The replacement of dead nodes. Default: see `ReplacementSettings`. */
  readonly replacement: ReplacementSettings;
}

export type ReplicationOptions = {
  readonly [Section in keyof ReplicationSettings]?: Partial<ReplicationSettings[Section]>;
};

const LEVEL = consistencyLevel(REPLICAS_MAX);
const DYNAMO_ONLY = "; this and local levels apply only to Dynamo buckets";
const CLUSTER_WIDE = { isClusterWide: true };

export const REQUEST = section({
  r: coreSetting("r", LEVEL, "Number of replicas that must respond to a read" + DYNAMO_ONLY, {
    ...CLUSTER_WIDE,
    flag: "--r <level>",
    helpAll: "Cluster-wide settings",
  }),
  w: coreSetting("w", LEVEL, "Number of replicas that must store a write" + DYNAMO_ONLY, {
    ...CLUSTER_WIDE,
    flag: "--w <level>",
    helpAll: "Cluster-wide settings",
  }),
  timeoutMs: boundedSetting(
    "requestTimeoutMs",
    duration,
    "Timeout for requests that do not set their own; " +
      "a write to a collection gets 1 s more per 1,000 members",
    RELOADABLE,
  ),
  timeoutMsMax: boundedSetting(
    "requestTimeoutMsMax",
    duration,
    "Longest timeout that a request may set",
    RELOADABLE,
  ),
  speculativeReadDelayMs: boundedSetting(
    "speculativeReadDelayMs",
    duration,
    "Time to wait for the first replicas before a read also queries the others",
    RELOADABLE,
  ),
  hedgeRatio: coreSetting(
    "hedgeRatio",
    RATIO,
    "Fraction of reads that may query one extra replica early when a replica is slower than normal",
  ),
  readRepair: coreSetting(
    "readRepair",
    BOOLEAN,
    "Update the stale replicas that a read finds; damaged rows are always repaired",
    RELOADABLE,
  ),
  fallbackDelayMs: boundedSetting(
    "fallbackDelayMs",
    duration,
    "Time to wait for an unresponsive replica before a write goes to a fallback node",
    RELOADABLE,
  ),
  inFlightMax: boundedSetting(
    "inFlightMax",
    integer,
    "Maximum number of concurrent requests on a node; further requests fail with OVERLOADED",
    RELOADABLE,
  ),
  inFlightBytesMax: boundedSetting(
    "inFlightBytesMax",
    size,
    "Maximum total size of the concurrent requests on a node",
    RELOADABLE,
  ),
  valueBytesMax: boundedSetting("valueBytesMax", size, "Maximum size of one value", CLUSTER_WIDE),
  recordBytesMax: boundedSetting(
    "recordBytesMax",
    size,
    "Maximum total size of a key's siblings after a put",
    CLUSTER_WIDE,
  ),
  siblingsMax: boundedSetting(
    "siblingsMax",
    integer,
    "Maximum number of siblings of a key after a put",
    { ...CLUSTER_WIDE, ...RELOADABLE },
  ),
});

export const HINTS = section({
  enabled: coreSetting(
    "hintedHandoff",
    BOOLEAN,
    "Store hints for unavailable replicas; without them, writes cannot use fallback nodes",
    CLUSTER_WIDE,
  ),
  bytesPerTargetMax: boundedSetting(
    "hintBytesPerTargetMax",
    size,
    "Maximum size of the hints stored for one unavailable replica",
    RELOADABLE,
  ),
  bytesMax: boundedSetting(
    "hintBytesMax",
    size,
    "Maximum total size of the hints stored on a node",
    RELOADABLE,
  ),
  windowMs: boundedSetting(
    "hintWindowMs",
    duration,
    "Stop storing hints for a replica that has been down this long; anti-entropy repairs it",
    RELOADABLE,
  ),
  expiryMs: boundedSetting(
    "hintExpiryMs",
    duration,
    "Remove the hints for a replica that has been down this long, once all other replicas " +
      "store them; 0 disables expiry",
    CLUSTER_WIDE,
  ),
  deliveryDelayMs: boundedSetting(
    "hintDeliveryDelayMs",
    duration,
    "Delay between a replica reconnecting and the start of hint delivery",
    RELOADABLE,
  ),
});

export const TOMBSTONES = section({
  gcIntervalMs: boundedSetting(
    "gcIntervalMs",
    duration,
    "Interval between checks for tombstones that can be collected",
    RELOADABLE,
  ),
  gcEpochMs: boundedSetting(
    "gcEpochMs",
    duration,
    "Minimum length of a GC epoch; collecting a tombstone takes two epochs",
  ),
});

export const BACKGROUND = section({
  percentMax: boundedSetting(
    "backgroundPercentMax",
    integer,
    "Maximum percentage of a node's time for background work, even when idle",
    RELOADABLE,
  ),
});

export const GOSSIP = section({
  intervalMs: boundedSetting(
    "gossipIntervalMs",
    duration,
    "Interval at which a node sends membership updates to other members",
    RELOADABLE,
  ),
});

export const ANTI_ENTROPY = section({
  intervalMs: boundedSetting(
    "antiEntropyIntervalMs",
    duration,
    "Interval between comparisons of a partition with another replica; it grows up to eightfold " +
      "while they agree",
    RELOADABLE,
  ),
});

export const REPLACEMENT = section({
  afterMs: boundedSetting(
    "replaceAfterMs",
    duration,
    "Replace a node that has been silent this long; with kademlia, the default is 1 min",
    { ...CLUSTER_WIDE, ...RELOADABLE, flag: "--replace-after <time>", helpAll: "Membership" },
  ),
});

export const REPLICATION_ENTRIES: SettingEntries<ReplicationSettings> = {
  request: v.optional(REQUEST, {}),
  hints: v.optional(HINTS, {}),
  tombstones: v.optional(TOMBSTONES, {}),
  background: v.optional(BACKGROUND, {}),
  gossip: v.optional(GOSSIP, {}),
  antiEntropy: v.optional(ANTI_ENTROPY, {}),
  replacement: v.optional(REPLACEMENT, {}),
};

/** Flattens the validated sections into the form that the core uses. */
export function toNodeConfig(values: ReplicationSettings): NodeConfig {
  const { timeoutMs, timeoutMsMax } = values.request;
  if (timeoutMs > timeoutMsMax) {
    const problem = `must not exceed request.timeoutMsMax, which is ${timeoutMsMax}`;
    throw new SettingsError(
      "request.timeoutMs",
      timeoutMs,
      problem,
      "lower request.timeoutMs, or raise request.timeoutMsMax",
    );
  }
  const fields = listSettings(section(REPLICATION_ENTRIES)).map((each) => [
    each.configField,
    Reflect.get(values[each.section as keyof ReplicationSettings], each.field),
  ]);
  return Object.fromEntries(fields) as NodeConfig;
}

/** Declares a setting of the core. Its default is in the core, because the simulator needs it. */
function coreSetting<Field extends keyof NodeConfig>(
  configField: Field,
  type: SettingSchema<NodeConfig[Field]>,
  description: string,
  details?: SettingDetails,
): SettingSchema<NodeConfig[Field]> {
  return setting(type, DEFAULT_CONFIG[configField], description, { configField, ...details });
}

/** Declares an integer setting of the core, with the bounds that the simulator also enforces. */
function boundedSetting(
  configField: keyof typeof CONFIG_BOUNDS,
  type: (min: number, max: number) => SettingSchema<number>,
  description: string,
  details?: SettingDetails,
): SettingSchema<number> {
  return coreSetting(configField, type(...CONFIG_BOUNDS[configField]), description, details);
}
