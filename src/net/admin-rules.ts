/**
 * The rules of the admin API that its types cannot express. The generated schemas use them:
 *
 * - A schema here replaces the type of the same name, as `NODE_ID` replaces `NodeId`.
 * - A field with the tag `@schema NAME` in its comment gets that schema.
 * - A list has at most `RESULT_ITEMS_MAX` items, unless the tag `@maxItems` sets another limit.
 * - Any other tag, such as `@maxLength 256`, names a valibot action. Its value is a number or an
 *   export of this file.
 */
import * as v from "valibot";
import {
  type BucketSettingsChange,
  BUCKET_KINDS,
  CONFLICT_RULES,
  LIMIT_POLICIES,
  QUORUM_KINDS,
} from "../core/model/buckets/catalogue.ts";
import { CONTACTS_MAX, RECORD_BYTES_MAX } from "../core/kademlia/messages.ts";
import type { OverlayId } from "../core/kademlia/overlay-id.ts";
import { LAYOUT_NODES_MAX, REPLICAS_MAX } from "../core/model/ring/layout.ts";
import { checkNodeId, type NodeId } from "../core/model/node-id.ts";
import { checkPartitionCount } from "../core/model/ring/slot.ts";
import { REGION_PATTERN } from "../core/model/ring/regions.ts";
import { STRATEGIES, VIRTUAL_NODES_MAX } from "../core/model/ring/placement/strategies.ts";
import { PROCESSES_MAX } from "../core/model/ring/processes.ts";
import { ADDRESS_BYTES_MAX } from "../core/protocol/layout-codec.ts";
import { NAMED_LEVELS } from "../core/model/buckets/level.ts";
import type { EngineKind } from "../core/storage/engine.ts";

export { KEYSPACE_EVENT_FLAGS } from "../core/model/buckets/catalogue.ts";
export { LAYOUT_NODES_MAX } from "../core/model/ring/layout.ts";
export { PARTITION_COUNT_MAX } from "../core/model/ring/slot.ts";
export { TOP_ENTRIES_MAX } from "../core/node/reports/top-report.ts";
export { PAIRS_PER_PAGE_MAX } from "../core/repair/anti-entropy/admin.ts";

/** The longest list in a result. A node truncates longer lists. */
export const RESULT_ITEMS_MAX = 4_096;
/** The longest rejection message in a result. A node truncates longer messages. */
export const PROBLEM_LENGTH_MAX = 1_024;
/** The number of recent events that a node keeps. */
export const EVENTS_MAX = 200;
/** No span of a node's history has more readings. */
export const READINGS_MAX = 160;
export const UNLIMITED = Infinity;

export type RuleSchema<Value> = v.GenericSchema<unknown, Value>;

export function list<Item>(
  item: RuleSchema<Item>,
  lengthMax = RESULT_ITEMS_MAX,
): RuleSchema<Item[]> {
  return v.pipe(v.array(item), v.maxLength(lengthMax));
}

/** JSON omits a field that is undefined. This schema restores it. */
export function orUndefined<Value>(
  schema: RuleSchema<Value>,
): v.OptionalSchema<RuleSchema<Value>, () => undefined> {
  return v.optional(schema, () => undefined);
}

export const COUNT = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
export const NODE_ID = v.custom<NodeId>(
  (input) => typeof input === "string" && checkNodeId(input) === undefined,
  "a node id has 1 to 64 characters from A-Z a-z 0-9 . _ - ~",
);
export const NODE_IDS = list(NODE_ID);

const REGION = v.pipe(v.string(), v.regex(REGION_PATTERN));
export const NODE_SPEC = v.strictObject({
  id: NODE_ID,
  address: v.pipe(v.string(), v.maxBytes(ADDRESS_BYTES_MAX)),
  weight: COUNT,
  zone: v.pipe(v.string(), v.regex(/^[\w.-]{0,64}$/)),
  region: v.optional(REGION),
  processes: v.optional(v.pipe(COUNT, v.minValue(1), v.maxValue(PROCESSES_MAX))),
});
export const TARGET_LAYOUT = v.strictObject({
  replicas: v.pipe(COUNT, v.maxValue(REPLICAS_MAX)),
  regionReplicas: v.optional(v.record(REGION, COUNT)),
  strategy: v.picklist(STRATEGIES),
  virtualNodes: orUndefined(v.pipe(COUNT, v.minValue(1), v.maxValue(VIRTUAL_NODES_MAX))),
  nodes: list(NODE_SPEC, LAYOUT_NODES_MAX),
  isForced: v.boolean(),
});

const LEVEL = v.nullish(v.union([v.picklist(NAMED_LEVELS), COUNT]));

/** The catalogue checks the ranges and the combinations. */
export const BUCKET_SETTINGS_CHANGE: RuleSchema<BucketSettingsChange> = v.strictObject({
  kind: v.nullish(v.picklist(BUCKET_KINDS)),
  conflicts: v.nullish(v.picklist(CONFLICT_RULES)),
  group: v.nullish(v.union([v.string(), v.literal(false)])),
  sharded: v.nullish(v.boolean()),
  r: LEVEL,
  w: LEVEL,
  quorums: v.nullish(v.picklist(QUORUM_KINDS)),
  ttlMs: v.nullish(COUNT),
  maxBytes: v.nullish(COUNT),
  maxKeys: v.nullish(COUNT),
  tenantLimit: v.nullish(COUNT),
  policy: v.nullish(v.picklist(LIMIT_POLICIES)),
  journal: v.nullish(v.strictObject({ retentionMs: COUNT, maxBytes: v.exactOptional(COUNT) })),
  indexes: v.nullish(
    v.record(
      v.string(),
      v.nullable(
        v.strictObject({
          paths: v.array(v.string()),
          unique: v.exactOptional(v.boolean()),
          isUnverified: v.exactOptional(v.boolean()),
        }),
      ),
    ),
  ),
  database: v.nullish(COUNT),
});

export const OVERLAY_ID = v.custom<OverlayId>(
  (id) => typeof id === "string" && /^[0-9a-f]{40}$/.test(id),
);
export const CONTACT = v.object({
  id: OVERLAY_ID,
  node: NODE_ID,
  address: v.pipe(v.string(), v.nonEmpty(), v.maxBytes(ADDRESS_BYTES_MAX)),
});
const OVERLAY_RECORD = v.object({
  value: v.pipe(v.string(), v.maxLength(4 * Math.ceil(RECORD_BYTES_MAX / 3)), v.base64()),
  remainingMs: v.pipe(v.number(), v.minValue(0)),
});

export const KADEMLIA_REQUEST = v.variant("kind", [
  v.strictObject({ kind: v.literal("ping") }),
  v.strictObject({ kind: v.picklist(["find-node", "find-value"]), target: OVERLAY_ID }),
  v.strictObject({ kind: v.literal("store"), target: OVERLAY_ID, record: OVERLAY_RECORD }),
]);

export const KADEMLIA_REPLY = v.variant("kind", [
  v.object({ kind: v.literal("pong") }),
  v.object({
    kind: v.literal("nodes"),
    contacts: list(CONTACT, CONTACTS_MAX),
    record: v.optional(OVERLAY_RECORD),
  }),
  v.object({ kind: v.literal("stored"), isStored: v.boolean() }),
]);

export const PARTITION_COUNT = v.pipe(
  COUNT,
  v.check((count) => checkPartitionCount(count) === undefined),
);
export const SUBSCRIBER_COUNTS = list(
  v.tuple([v.pipe(v.string(), v.regex(/^[cps]/), v.maxLength(1_025)), COUNT]),
);
export const BUCKET_PATTERN = /^[\w.-]{1,64}$/;
export const ERROR_CODE_PATTERN = /^[A-Z_]{1,32}$/;
/** The name of a custom engine is any text. */
export const ENGINE_KIND = v.string() as RuleSchema<EngineKind>;
