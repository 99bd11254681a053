/** The sections `request`, `hints` and `tombstones`. Together they form the core's `NodeConfig`. */
import * as v from "valibot";
import { REPLICAS_MAX } from "../../core/model/ring/layout.ts";
import { DEFAULT_CONFIG, type NodeConfig } from "../../core/protocol/config.ts";
import {
  listSettings,
  section,
  setting,
  type SettingDetails,
  type SettingEntries,
} from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import {
  consistencyLevel,
  DAY,
  duration,
  GIB,
  integer,
  KIB,
  MIB,
  MINUTE,
  RATIO,
  type SettingSchema,
  size,
} from "./value-schemas.ts";

export interface RequestSettings extends Pick<NodeConfig, "r" | "w" | "pr" | "pw"> {
  readonly timeoutMs: number;
  readonly timeoutMsMax: number;
  readonly speculativeReadDelayMs: number;
  readonly hedgeRatio: number;
  readonly fallbackDelayMs: number;
  readonly inFlightMax: number;
  readonly inFlightBytesMax: number;
  readonly valueBytesMax: number;
  readonly recordBytesMax: number;
  readonly siblingsMax: number;
  readonly vectorEntriesMax: number;
}

export interface HintSettings {
  readonly bytesPerTargetMax: number;
  readonly bytesMax: number;
  readonly windowMs: number;
  readonly deliveryDelayMs: number;
  readonly rowsPerSecond: number;
}

export type TombstoneSettings = Pick<NodeConfig, "gcIntervalMs" | "gcEpochMs">;

export interface ReplicationSettings {
  readonly request: RequestSettings;
  readonly hints: HintSettings;
  readonly tombstones: TombstoneSettings;
}

export type ReplicationOptions = {
  readonly [Section in keyof ReplicationSettings]?: Partial<ReplicationSettings[Section]>;
};

const LEVEL = consistencyLevel(REPLICAS_MAX);
const CLUSTER_WIDE = { isClusterWide: true };

const REQUEST = section<RequestSettings>({
  r: coreSetting("r", LEVEL, "Number of replicas that must respond to a read", {
    ...CLUSTER_WIDE,
    flag: "--r <level>",
  }),
  w: coreSetting("w", LEVEL, "Number of replicas that must store a write", {
    ...CLUSTER_WIDE,
    flag: "--w <level>",
  }),
  pr: coreSetting(
    "pr",
    LEVEL,
    "Number of responses to a read that must come from primary replicas, not fallbacks",
    CLUSTER_WIDE,
  ),
  pw: coreSetting(
    "pw",
    LEVEL,
    "Number of copies of a write that must be on primary replicas, not fallbacks",
    CLUSTER_WIDE,
  ),
  timeoutMs: coreSetting(
    "requestTimeoutMs",
    duration(1, 10 * MINUTE),
    "Timeout for requests that do not set their own",
  ),
  timeoutMsMax: coreSetting(
    "requestTimeoutMsMax",
    duration(1, 10 * MINUTE),
    "Longest timeout that a request may set",
  ),
  speculativeReadDelayMs: coreSetting(
    "speculativeReadDelayMs",
    duration(1, MINUTE),
    "Time to wait for the first replicas before a read also queries the others",
  ),
  hedgeRatio: coreSetting(
    "hedgeRatio",
    RATIO,
    "Fraction of reads that may query one extra replica early when a replica is slower than normal",
  ),
  fallbackDelayMs: coreSetting(
    "fallbackDelayMs",
    duration(1, MINUTE),
    "Time to wait for an unresponsive replica before a write goes to a fallback node",
  ),
  inFlightMax: coreSetting(
    "inFlightMax",
    integer(1, 1_000_000),
    "Maximum number of concurrent requests on a node; further requests fail with OVERLOADED",
  ),
  inFlightBytesMax: coreSetting(
    "inFlightBytesMax",
    size(KIB, 16 * GIB),
    "Maximum total size of the concurrent requests on a node",
  ),
  valueBytesMax: coreSetting(
    "valueBytesMax",
    size(1, 64 * MIB),
    "Maximum size of one value",
    CLUSTER_WIDE,
  ),
  recordBytesMax: coreSetting(
    "recordBytesMax",
    size(KIB, 64 * MIB),
    "Maximum total size of a key's siblings after a put",
    CLUSTER_WIDE,
  ),
  siblingsMax: coreSetting(
    "siblingsMax",
    integer(1, 1_000),
    "Maximum number of siblings of a key after a put",
    CLUSTER_WIDE,
  ),
  vectorEntriesMax: coreSetting(
    "vectorEntriesMax",
    integer(1, 65_536),
    "Maximum number of entries in the context that a client sends",
    CLUSTER_WIDE,
  ),
});

const HINTS = section<HintSettings>({
  bytesPerTargetMax: coreSetting(
    "hintBytesPerTargetMax",
    size(0, 1024 * GIB),
    "Maximum size of the hints stored for one unavailable replica",
  ),
  bytesMax: coreSetting(
    "hintBytesMax",
    size(0, 1024 * GIB),
    "Maximum total size of the hints stored on a node",
  ),
  windowMs: coreSetting(
    "hintWindowMs",
    duration(1_000, 30 * DAY),
    "Stop storing hints for a replica that has been down this long; anti-entropy repairs it",
  ),
  deliveryDelayMs: coreSetting(
    "hintDeliveryDelayMs",
    duration(1, 10 * MINUTE),
    "Delay between a replica reconnecting and the start of hint delivery",
  ),
  rowsPerSecond: coreSetting(
    "handoffRowsPerSecond",
    integer(1, 1_000_000),
    "Maximum number of hints delivered to one replica per second",
  ),
});

const TOMBSTONES = section<TombstoneSettings>({
  gcIntervalMs: coreSetting(
    "gcIntervalMs",
    duration(10, DAY),
    "Interval between checks for tombstones that can be collected",
  ),
  gcEpochMs: coreSetting(
    "gcEpochMs",
    duration(10, 10 * MINUTE),
    "Minimum length of a GC epoch; collecting a tombstone takes two epochs",
  ),
});

export const REPLICATION_ENTRIES: SettingEntries<ReplicationSettings> = {
  request: v.optional(REQUEST, {}),
  hints: v.optional(HINTS, {}),
  tombstones: v.optional(TOMBSTONES, {}),
};

/** Flattens the validated sections into the form that the core uses. */
export function toNodeConfig(values: ReplicationSettings): NodeConfig {
  const { timeoutMs, timeoutMsMax } = values.request;
  if (timeoutMs > timeoutMsMax) {
    const problem = `must not exceed request.timeoutMsMax, which is ${timeoutMsMax}`;
    throw new SettingsError("request.timeoutMs", timeoutMs, problem, "change one of the two");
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
