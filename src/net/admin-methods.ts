/**
 * The admin API of a node: the name, parameters and result of every method. The native protocol
 * carries both as JSON (see `core/wire/admin.ts`), and the HTTP and gRPC gateways call the
 * same methods.
 *
 * Parameters and results are untrusted input, so the receiver validates them. Unknown fields are
 * rejected in parameters and ignored in results, which lets a newer node report more.
 */
import * as v from "valibot";
import {
  type LayoutChangeRequest,
  type LayoutCommandResult,
  type LayoutRejection,
  type LayoutReport,
  WAIT_REASONS,
  type Standby,
} from "../core/cluster/rebalance/admin.ts";
import {
  LOG_RECOVERY_WAIT_REASONS,
  type LogRecoveryReport,
} from "../core/consensus/commit-log/admin.ts";
import {
  type BucketSettingsChange,
  DECLARED_MODES,
  KEYSPACE_EVENT_FLAGS,
  MOVE_FAILURES,
  type MoveFailure,
  LIMIT_POLICIES,
  QUORUM_KINDS,
} from "../core/model/ring/catalogue.ts";
import {
  CONTACTS_MAX,
  type Contact,
  type KademliaReply,
  type KademliaRequest,
  RECORD_BYTES_MAX,
} from "../core/kademlia/messages.ts";
import type { OverlayId } from "../core/kademlia/overlay-id.ts";
import { LAYOUT_NODES_MAX, REPLICAS_MAX } from "../core/model/ring/layout.ts";
import { checkNodeId, type NodeId } from "../core/model/ring/node-id.ts";
import { checkPartitionCount, PARTITION_COUNT_MAX } from "../core/model/ring/slot.ts";
import { REGION_PATTERN } from "../core/model/ring/regions.ts";
import { STRATEGIES, VIRTUAL_NODES_MAX } from "../core/model/ring/placement/strategies.ts";
import { WORKERS_MAX } from "../core/model/ring/workers.ts";
import {
  EVENT_LEVELS,
  type EventFilter,
  type EventList,
} from "../core/node/reports/cluster-view.ts";
import { type AgedReading, HISTORY_SPANS, type HistorySpan } from "../core/node/reports/history.ts";
import type { WorkReport } from "../core/node/reports/status.ts";
import {
  type MemberTopReport,
  TIME_CAUSES,
  TOP_ENTRIES_MAX,
} from "../core/node/reports/top-report.ts";
import { ADDRESS_BYTES_MAX } from "../core/protocol/layout-codec.ts";
import { CLIENT_PROTOCOLS, type RequestClient } from "../core/protocol/request-client.ts";
import {
  PAIR_STATES,
  PAIRS_PER_PAGE_MAX,
  type RepairReport,
} from "../core/replication/anti-entropy/admin.ts";
import { HINT_STATES, type HintReport } from "../core/replication/handoff/admin.ts";
import type { AdminFrame } from "../core/wire/admin.ts";
import type { Permission } from "./auth/grant.ts";
import { NAMED_LEVELS } from "../core/model/ring/level.ts";

type NoParams = Record<string, never>;

interface PartitionFilter {
  /** Defaults to all partitions. */
  readonly partition?: number | undefined;
}

interface UpgradeFinalized {
  readonly kind: "finalized";
  readonly formatVersion: number;
}

/** The state of a bucket move. `share` is how much of its rows the member has sent. */
type MoveStatus =
  | { readonly kind: "moving"; readonly share: number }
  | { readonly kind: "moved"; readonly epoch: number }
  | { readonly kind: "canceled"; readonly failure?: MoveFailure | undefined };

export interface ClientsResult {
  /** The number of connections that were closed or unblocked. */
  readonly count: number;
  readonly lines: readonly string[];
  /** The `after` of the next page, or 0 if this is the last one. */
  readonly next: number;
}

/** The keys of a keyspace in some partitions. */
export interface KeyCounts {
  readonly keyspace: string;
  readonly keys: number;
  /** If false, the share of the rows that are deleted or expired is an estimate. */
  readonly isExact: boolean;
  /** The keys that have a TTL, and the sum of their remaining lifetimes. */
  readonly expiring: number;
  readonly ttlMs: number;
}

const OPERATIONS = [
  "backup",
  "restore",
  "client-kill",
  "clear",
  "drop",
  "flushdb",
  "flushall",
  "script-flush",
] as const;

/** The start or the end of an operation that is not a single admin method. */
export interface OperationReport {
  readonly action: (typeof OPERATIONS)[number];
  readonly bucket?: string | undefined;
  /** The operation covers only the keys with some prefix, which is not reported. */
  readonly hasPrefix?: boolean | undefined;
  readonly result: "started" | "succeeded" | "failed";
  /** The number of keys that were deleted, copied or restored. */
  readonly keys?: number | undefined;
  /** The error code of a failure. */
  readonly code?: string | undefined;
}

export interface RoutingTableReport {
  readonly kind: "table";
  readonly self: Contact;
  /** The closest first. `bucket` is the number of leading bits that an id shares with `self`. */
  readonly contacts: readonly (Contact & {
    readonly bucket: number;
    readonly lastSeenMs: number;
    readonly isStale: boolean;
  })[];
}

interface KademliaReplied {
  readonly kind: "replied";
  readonly sender: Contact;
  /** The number of partitions, from which a client computes the position of a key. */
  readonly partitions: number;
  readonly reply: KademliaReply;
}

interface AdminApi {
  "work.status": (params: NoParams) => WorkReport;
  "events.list": (params: EventFilter & { readonly limit?: number | undefined }) => EventList;
  "history.list": (params: { readonly span: HistorySpan }) => {
    readonly readings: readonly AgedReading[];
  };
  /** The parameters limit the lists. With 0 `keys`, the member starts no survey of its rows. */
  "top.report": (params: {
    readonly keys: number;
    readonly slowRequests: number;
  }) => MemberTopReport;
  "slow-requests.reset": (params: NoParams) => NoParams;
  /** Counts the keyspaces that have rows. The result is null if the member lacks a partition. */
  "keys.count": (params: {
    /** The default is every keyspace of plain or tuple keys. */
    readonly keyspaces?: readonly string[] | undefined;
    readonly partitions: readonly number[];
  }) => { readonly counts: readonly KeyCounts[] | null };
  "hints.list": (params: NoParams) => HintReport;
  "hints.deliver": (params: { readonly target?: NodeId | undefined }) => HintReport;
  "hints.drop": (params: { readonly target: NodeId }) => HintReport;
  "repair.status": (params: PartitionFilter) => RepairReport;
  "repair.compare": (params: PartitionFilter) => RepairReport;
  "repair.list": (params: PartitionFilter & { readonly from: number }) => RepairReport;
  /** Removes a row that is listed in the node's `condition.damaged`. */
  "repair.discard": (params: { readonly partition: number; readonly keyHash: number }) => {
    readonly isDiscarded: boolean;
  };
  "log-recovery.list": (params: NoParams) => LogRecoveryReport;
  "log-recovery.force": (params: NoParams) => LogRecoveryReport;
  "layout.status": (params: NoParams) => LayoutReport | LayoutRejection;
  "layout.change": (params: LayoutChangeRequest) => LayoutCommandResult;
  "layout.revert": (params: { readonly changeId?: number | undefined }) => LayoutCommandResult;
  "layout.pause": (params: NoParams) => LayoutCommandResult;
  "layout.resume": (params: NoParams) => LayoutCommandResult;
  /** Suspends or resumes the replacement of dead nodes. */
  "layout.maintenance": (params: { readonly isOn: boolean }) => LayoutCommandResult;
  /** A standby calls this on each layout voter, every few seconds. */
  "layout.standby": (params: Standby) => NoParams;
  /** Waits a bounded time for the node to adopt this epoch, and returns the node's epoch. */
  "layout.await": (params: { readonly epoch: number }) => { readonly epoch: number };
  /** After `moving`, the caller awaits the move, and then repeats the change. */
  "bucket.change": (params: {
    readonly bucket: string;
    readonly change: BucketSettingsChange;
  }) => LayoutCommandResult | { readonly kind: "unchanged" | "moving"; readonly epoch: number };
  /** Waits a bounded time for the end of the move that was in progress at this epoch. */
  "bucket.await": (params: {
    readonly bucket: string;
    readonly epoch: number;
  }) => MoveStatus | LayoutRejection;
  "keyspace-events.change": (params: { readonly flags: string }) => LayoutCommandResult;
  "subscribers.report": (params: {
    readonly node: NodeId;
    readonly listener: string;
    /** Counts the listener's reports. 0 replaces all earlier ones. */
    readonly sequence: number;
    readonly counts: readonly (readonly [name: string, count: number])[];
  }) => { readonly isApplied: boolean };
  /** Runs `CLIENT LIST`, `KILL` or `UNBLOCK` on the node's standalone Redis listener. */
  "clients.command": (params: {
    readonly args: readonly string[];
    /** The ID of the calling connection. */
    readonly caller: number;
    /** A listing starts after the connection with this ID. */
    readonly after: number;
  }) => ClientsResult;
  /** Adds the report to the audit log, under the name of the caller's token. */
  "audit.report": (params: OperationReport) => NoParams;
  "upgrade.finalize": (params: NoParams) => UpgradeFinalized | LayoutRejection;
  /** A request of the Kademlia overlay, with its ids in hex and its value in base64. */
  "kademlia.rpc": (params: {
    /** Set by a node, which the receiver may add to its routing table. */
    readonly sender?: Contact | undefined;
    readonly request: KademliaRequest;
  }) => KademliaReplied | { readonly kind: "no-overlay" } | LayoutRejection;
  "kademlia.table": (params: NoParams) => RoutingTableReport | LayoutRejection;
}

export type AdminMethod = keyof AdminApi;
export type AdminParams<Method extends AdminMethod> = Parameters<AdminApi[Method]>[0];
export type AdminResult<Method extends AdminMethod> = ReturnType<AdminApi[Method]>;

/** `client` is the caller, for the audit log. The default is the node's own process. */
export type AdminHandlers = {
  readonly [Method in AdminMethod]: (
    params: AdminParams<Method>,
    client?: RequestClient,
  ) => AdminResult<Method> | Promise<AdminResult<Method>>;
};

/** The longest list in a result. A node truncates longer lists. */
export const RESULT_ITEMS_MAX = 4_096;
/** The longest rejection message in a result. A node truncates longer messages. */
export const PROBLEM_LENGTH_MAX = 1_024;
/** The number of recent events that a node keeps. */
export const EVENTS_MAX = 200;
/** No span of a node's history has more readings. */
export const READINGS_MAX = 160;

type Schema<Value> = v.GenericSchema<unknown, Value>;

function list<Item>(item: Schema<Item>, lengthMax = RESULT_ITEMS_MAX): Schema<Item[]> {
  return v.pipe(v.array(item), v.maxLength(lengthMax));
}

/** JSON omits a field that is undefined. This schema restores it. */
function orUndefined<Value>(
  schema: Schema<Value>,
): v.OptionalSchema<Schema<Value>, () => undefined> {
  return v.optional(schema, () => undefined);
}

const COUNT = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const NODE_ID = v.custom<NodeId>(
  (input) => typeof input === "string" && checkNodeId(input) === undefined,
  "a node id has 1 to 64 characters from A-Z a-z 0-9 . _ - ~",
);
const NO_PARAMS = v.strictObject({});
const PARTITION_FILTER = v.strictObject({ partition: v.optional(COUNT) });

const REGION = v.pipe(v.string(), v.regex(REGION_PATTERN));
const NODE_SPEC = v.strictObject({
  id: NODE_ID,
  address: v.pipe(v.string(), v.maxBytes(ADDRESS_BYTES_MAX)),
  weight: COUNT,
  zone: v.pipe(v.string(), v.regex(/^[\w.-]{0,64}$/)),
  region: v.optional(REGION),
  workers: v.optional(v.pipe(COUNT, v.minValue(1), v.maxValue(WORKERS_MAX))),
});
const LAYOUT_CHANGE = v.strictObject({
  baseEpoch: COUNT,
  target: v.strictObject({
    replicas: v.pipe(COUNT, v.maxValue(REPLICAS_MAX)),
    regionReplicas: v.optional(v.record(REGION, COUNT)),
    strategy: v.picklist(STRATEGIES),
    virtualNodes: orUndefined(v.pipe(COUNT, v.minValue(1), v.maxValue(VIRTUAL_NODES_MAX))),
    nodes: list(NODE_SPEC, LAYOUT_NODES_MAX),
    isForced: v.boolean(),
  }),
  lost: v.optional(list(NODE_ID, LAYOUT_NODES_MAX)),
});

const LEVEL = v.nullish(v.union([v.picklist(NAMED_LEVELS), COUNT]));

/** The catalogue checks the ranges and the combinations. */
export const BUCKET_SETTINGS_CHANGE: Schema<BucketSettingsChange> = v.strictObject({
  mode: v.nullish(v.picklist(DECLARED_MODES)),
  sharded: v.nullish(v.boolean()),
  group: v.nullish(v.string()),
  r: LEVEL,
  w: LEVEL,
  quorums: v.nullish(v.picklist(QUORUM_KINDS)),
  ttlMs: v.nullish(COUNT),
  maxBytes: v.nullish(COUNT),
  maxKeys: v.nullish(COUNT),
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

const KEY_COUNTS = v.object({
  keyspace: v.string(),
  keys: COUNT,
  isExact: v.boolean(),
  expiring: COUNT,
  ttlMs: v.pipe(v.number(), v.minValue(0)),
});

const HINT_REPORT = v.object({
  isCounted: v.boolean(),
  targets: list(
    v.object({
      target: NODE_ID,
      keys: COUNT,
      bytes: COUNT,
      state: v.picklist(HINT_STATES),
      downMs: orUndefined(COUNT),
      rowsPerSecond: COUNT,
    }),
  ),
});

const REPAIR_REPORT = v.object({
  generation: COUNT,
  pairs: COUNT,
  verified: COUNT,
  oldestMs: orUndefined(COUNT),
  pending: v.record(v.picklist(PAIR_STATES), COUNT),
  etaMs: orUndefined(COUNT),
  keysMoved: COUNT,
  keysUnchanged: COUNT,
  pairStatuses: list(
    v.object({
      partition: COUNT,
      peer: NODE_ID,
      state: v.picklist(PAIR_STATES),
      isPending: v.boolean(),
      verifiedMs: orUndefined(COUNT),
    }),
    PAIRS_PER_PAGE_MAX,
  ),
  next: orUndefined(COUNT),
});

const LOG_RECOVERY_REPORT = v.object({
  partitions: COUNT,
  forced: COUNT,
  waits: list(
    v.object({ node: NODE_ID, reason: v.picklist(LOG_RECOVERY_WAIT_REASONS), partitions: COUNT }),
  ),
});

const LAYOUT_REPORT = v.object({
  epoch: COUNT,
  isChanging: v.boolean(),
  stages: v.pipe(v.array(COUNT), v.length(4)),
  waits: list(v.object({ node: NODE_ID, reason: v.picklist(WAIT_REASONS), partitions: COUNT })),
  transfers: list(
    v.object({ partition: COUNT, waitsFor: orUndefined(NODE_ID), rows: COUNT, bytes: COUNT }),
  ),
});

const WORK_REPORT = v.object({
  hints: HINT_REPORT,
  repair: REPAIR_REPORT,
  layout: LAYOUT_REPORT,
  verified: list(v.tuple([COUNT, COUNT]), PARTITION_COUNT_MAX),
  sizes: list(v.tuple([COUNT, COUNT, COUNT]), PARTITION_COUNT_MAX),
  incomingBytesPerSecond: COUNT,
  bucketMoves: v.array(
    v.object({ bucket: v.string(), keys: COUNT, bytes: COUNT, share: v.number() }),
  ),
});

const EVENT = v.object({
  time: COUNT,
  node: NODE_ID,
  level: v.picklist(EVENT_LEVELS),
  kind: v.string(),
  message: v.string(),
});

const FILTER_TEXT = v.optional(v.pipe(v.string(), v.maxLength(256)));

const READING = v.object({
  ageMs: COUNT,
  reads: COUNT,
  writes: COUNT,
  failed: COUNT,
  durations: list(COUNT, 64),
  cpuMs: COUNT,
  residentBytes: COUNT,
  bytes: COUNT,
  hints: COUNT,
});

const AMOUNT = v.pipe(v.number(), v.minValue(0));
const KEY_NAME = { bucket: v.string(), key: v.string() };

const SLOW_REQUEST = v.object({
  ...KEY_NAME,
  time: COUNT,
  node: NODE_ID,
  client: v.object({
    protocol: v.picklist(CLIENT_PROTOCOLS),
    address: v.string(),
    token: v.optional(v.string()),
    name: v.optional(v.string()),
    command: v.optional(v.string()),
  }),
  operation: v.string(),
  outcome: v.string(),
  elapsedMs: AMOUNT,
  spent: list(v.object({ cause: v.picklist(TIME_CAUSES), ms: AMOUNT, nodes: list(NODE_ID) })),
});

const TOP_REPORT = v.object({
  hotKeys: list(v.object({ ...KEY_NAME, readsPerSecond: AMOUNT, writesPerSecond: AMOUNT })),
  largeKeys: list(v.object({ ...KEY_NAME, bytes: COUNT })),
  surveyedShare: AMOUNT,
  surveyAgeMs: COUNT,
  slowRequests: list(SLOW_REQUEST),
  slowRequestCount: COUNT,
});

const LAYOUT_REJECTION = v.object({
  kind: v.literal("rejected"),
  problem: v.pipe(v.string(), v.maxLength(PROBLEM_LENGTH_MAX)),
});

const LAYOUT_RESULT = v.variant("kind", [
  v.object({ kind: v.literal("agreed"), epoch: COUNT }),
  v.object({ kind: v.literal("outdated"), epoch: COUNT }),
  v.object({ kind: v.literal("unavailable"), needed: COUNT, got: COUNT }),
  v.object({ kind: v.literal("unknown") }),
  LAYOUT_REJECTION,
]);

const FINALIZE_RESULT = v.variant("kind", [
  v.object({ kind: v.literal("finalized"), formatVersion: COUNT }),
  LAYOUT_REJECTION,
]);

const OVERLAY_ID = v.custom<OverlayId>((id) => typeof id === "string" && /^[0-9a-f]{40}$/.test(id));
const CONTACT = v.object({
  id: OVERLAY_ID,
  node: NODE_ID,
  address: v.pipe(v.string(), v.nonEmpty(), v.maxBytes(ADDRESS_BYTES_MAX)),
});
const OVERLAY_RECORD = v.object({
  value: v.pipe(v.string(), v.maxLength(4 * Math.ceil(RECORD_BYTES_MAX / 3)), v.base64()),
  remainingMs: AMOUNT,
});

const KADEMLIA_REQUEST = v.variant("kind", [
  v.strictObject({ kind: v.literal("ping") }),
  v.strictObject({ kind: v.picklist(["find-node", "find-value"]), target: OVERLAY_ID }),
  v.strictObject({ kind: v.literal("store"), target: OVERLAY_ID, record: OVERLAY_RECORD }),
]);

const KADEMLIA_RESULT = v.variant("kind", [
  v.object({
    kind: v.literal("replied"),
    sender: CONTACT,
    partitions: v.pipe(
      COUNT,
      v.check((count) => checkPartitionCount(count) === undefined),
    ),
    reply: v.variant("kind", [
      v.object({ kind: v.literal("pong") }),
      v.object({
        kind: v.literal("nodes"),
        contacts: list(CONTACT, CONTACTS_MAX),
        record: v.optional(OVERLAY_RECORD),
      }),
      v.object({ kind: v.literal("stored"), isStored: v.boolean() }),
    ]),
  }),
  v.object({ kind: v.literal("no-overlay") }),
  LAYOUT_REJECTION,
]);

const ROUTING_TABLE = v.variant("kind", [
  v.object({
    kind: v.literal("table"),
    self: CONTACT,
    contacts: v.array(
      v.object({ ...CONTACT.entries, bucket: COUNT, lastSeenMs: COUNT, isStale: v.boolean() }),
    ),
  }),
  LAYOUT_REJECTION,
]);

const METHODS: {
  readonly [Method in AdminMethod]: {
    /** The grant that a token needs for all keys. */
    readonly permission: Permission;
    readonly params: Schema<AdminParams<Method>>;
    readonly result: Schema<AdminResult<Method>>;
  };
} = {
  "work.status": { permission: "monitor", params: NO_PARAMS, result: WORK_REPORT },
  "events.list": {
    permission: "monitor",
    params: v.strictObject({
      limit: v.optional(COUNT),
      node: v.optional(NODE_ID),
      level: v.optional(v.picklist(EVENT_LEVELS)),
      kind: FILTER_TEXT,
      text: FILTER_TEXT,
    }),
    result: v.object({ events: list(EVENT, EVENTS_MAX), kinds: list(v.string(), EVENTS_MAX) }),
  },
  "history.list": {
    permission: "monitor",
    params: v.strictObject({ span: v.picklist(HISTORY_SPANS) }),
    result: v.object({ readings: list(READING, READINGS_MAX) }),
  },
  "top.report": {
    permission: "admin",
    params: v.strictObject({
      keys: v.pipe(COUNT, v.maxValue(TOP_ENTRIES_MAX)),
      slowRequests: COUNT,
    }),
    result: TOP_REPORT,
  },
  "slow-requests.reset": { permission: "admin", params: NO_PARAMS, result: v.object({}) },
  "keys.count": {
    permission: "read",
    params: v.strictObject({
      keyspaces: v.optional(list(v.string())),
      partitions: list(COUNT, PARTITION_COUNT_MAX),
    }),
    result: v.object({ counts: v.nullable(list(KEY_COUNTS)) }),
  },
  "hints.list": { permission: "admin", params: NO_PARAMS, result: HINT_REPORT },
  "hints.deliver": {
    permission: "admin",
    params: v.strictObject({ target: v.optional(NODE_ID) }),
    result: HINT_REPORT,
  },
  "hints.drop": {
    permission: "admin",
    params: v.strictObject({ target: NODE_ID }),
    result: HINT_REPORT,
  },
  "repair.status": { permission: "admin", params: PARTITION_FILTER, result: REPAIR_REPORT },
  "repair.compare": { permission: "admin", params: PARTITION_FILTER, result: REPAIR_REPORT },
  "repair.list": {
    permission: "admin",
    params: v.strictObject({ ...PARTITION_FILTER.entries, from: COUNT }),
    result: REPAIR_REPORT,
  },
  "repair.discard": {
    permission: "admin",
    params: v.strictObject({ partition: COUNT, keyHash: COUNT }),
    result: v.object({ isDiscarded: v.boolean() }),
  },
  "log-recovery.list": { permission: "admin", params: NO_PARAMS, result: LOG_RECOVERY_REPORT },
  "log-recovery.force": { permission: "admin", params: NO_PARAMS, result: LOG_RECOVERY_REPORT },
  "layout.status": {
    permission: "monitor",
    params: NO_PARAMS,
    result: v.union([LAYOUT_REPORT, LAYOUT_REJECTION]),
  },
  "layout.change": { permission: "admin", params: LAYOUT_CHANGE, result: LAYOUT_RESULT },
  "layout.revert": {
    permission: "admin",
    params: v.strictObject({ changeId: v.optional(COUNT) }),
    result: LAYOUT_RESULT,
  },
  "layout.pause": { permission: "admin", params: NO_PARAMS, result: LAYOUT_RESULT },
  "layout.resume": { permission: "admin", params: NO_PARAMS, result: LAYOUT_RESULT },
  "layout.maintenance": {
    permission: "admin",
    params: v.strictObject({ isOn: v.boolean() }),
    result: LAYOUT_RESULT,
  },
  "layout.standby": {
    permission: "admin",
    params: v.strictObject({ node: NODE_SPEC, freeBytes: COUNT }),
    result: NO_PARAMS,
  },
  "layout.await": {
    permission: "admin",
    params: v.strictObject({ epoch: COUNT }),
    result: v.object({ epoch: COUNT }),
  },
  "bucket.change": {
    permission: "admin",
    params: v.strictObject({
      bucket: v.string(),
      change: BUCKET_SETTINGS_CHANGE,
    }),
    result: v.union([
      LAYOUT_RESULT,
      v.object({ kind: v.picklist(["unchanged", "moving"]), epoch: COUNT }),
    ]),
  },
  "bucket.await": {
    permission: "admin",
    params: v.strictObject({ bucket: v.string(), epoch: COUNT }),
    result: v.variant("kind", [
      v.object({ kind: v.literal("moving"), share: v.number() }),
      v.object({ kind: v.literal("moved"), epoch: COUNT }),
      v.object({
        kind: v.literal("canceled"),
        failure: v.optional(v.object({ node: NODE_ID, reason: v.picklist(MOVE_FAILURES) })),
      }),
      LAYOUT_REJECTION,
    ]),
  },
  "keyspace-events.change": {
    permission: "admin",
    params: v.strictObject({ flags: v.pipe(v.string(), v.regex(KEYSPACE_EVENT_FLAGS)) }),
    result: LAYOUT_RESULT,
  },
  "subscribers.report": {
    permission: "admin",
    params: v.strictObject({
      node: NODE_ID,
      listener: v.string(),
      sequence: COUNT,
      counts: list(v.tuple([v.pipe(v.string(), v.regex(/^[cps]/), v.maxLength(1_025)), COUNT])),
    }),
    result: v.object({ isApplied: v.boolean() }),
  },
  "clients.command": {
    permission: "admin",
    params: v.strictObject({ args: list(v.string()), caller: COUNT, after: COUNT }),
    result: v.object({ count: COUNT, lines: list(v.string()), next: COUNT }),
  },
  "audit.report": {
    permission: "admin",
    params: v.strictObject({
      action: v.picklist(OPERATIONS),
      bucket: v.optional(v.pipe(v.string(), v.regex(/^[\w.-]{1,64}$/))),
      hasPrefix: v.optional(v.boolean()),
      result: v.picklist(["started", "succeeded", "failed"]),
      keys: v.optional(COUNT),
      code: v.optional(v.pipe(v.string(), v.regex(/^[A-Z_]{1,32}$/))),
    }),
    result: v.object({}),
  },
  "upgrade.finalize": { permission: "admin", params: NO_PARAMS, result: FINALIZE_RESULT },
  "kademlia.rpc": {
    permission: "admin",
    params: v.strictObject({ sender: v.optional(CONTACT), request: KADEMLIA_REQUEST }),
    result: KADEMLIA_RESULT,
  },
  "kademlia.table": { permission: "monitor", params: NO_PARAMS, result: ROUTING_TABLE },
};

export const ADMIN_METHODS = Object.keys(METHODS) as readonly AdminMethod[];

/**
 * Returns undefined if any token may make the call. Clearing a bucket needs no `admin` grant, and
 * neither does a Kademlia request that does not ask the node to dial its sender.
 */
export function adminPermission(method: AdminMethod, params: object): Permission | undefined {
  if (method === "kademlia.rpc") {
    const { sender, request } = params as AdminParams<typeof method>;
    const grants = {
      ping: undefined,
      "find-node": undefined,
      "find-value": "read",
      store: "write",
    } as const;
    if (sender === undefined) return grants[request.kind];
  }
  const action = method === "audit.report" ? (params as OperationReport).action : undefined;
  return action === "clear" || action === "drop" ? undefined : METHODS[method].permission;
}

export function isAdminMethod(name: string): name is AdminMethod {
  return Object.hasOwn(METHODS, name);
}

/** Validates parameters. The problem names the first invalid field. */
export function checkAdminParams<Method extends AdminMethod>(
  method: Method,
  input: unknown,
): { readonly params: AdminParams<Method> } | { readonly problem: string } {
  const parsed = v.safeParse(METHODS[method].params, input, { abortEarly: true });
  if (parsed.success) return { params: parsed.output };
  const [issue] = parsed.issues;
  return { problem: `${v.getDotPath(issue) ?? "params"}: ${issue.message}` };
}

/** Returns the parameters in a request frame, or undefined if they are invalid. */
export function parseAdminParams<Method extends AdminMethod>(
  method: Method,
  request: AdminFrame,
): AdminParams<Method> | undefined {
  return parseJson(METHODS[method].params, request.json);
}

/** Returns the result in a response frame, or undefined if it is not a valid result of `method`. */
export function parseAdminResult<Method extends AdminMethod>(
  method: Method,
  response: AdminFrame,
): AdminResult<Method> | undefined {
  return response.method === method ? parseJson(METHODS[method].result, response.json) : undefined;
}

function parseJson<Value>(schema: Schema<Value>, json: string): Value | undefined {
  try {
    return v.parse(schema, JSON.parse(json), { abortEarly: true });
  } catch {
    return undefined;
  }
}
