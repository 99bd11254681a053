/**
 * The admin API of a node: the name, parameters and result of every method. The native protocol
 * carries both as JSON (see `core/wire/admin.ts`), and the HTTP and gRPC gateways call the
 * same methods. `npm run generate` derives their schemas from the types in `AdminApi`, and
 * `admin-rules.ts` adds the rules that types cannot express.
 *
 * Parameters and results are untrusted input, so the receiver validates them. Unknown fields are
 * rejected in parameters and ignored in results, which lets a newer node report more.
 */
import * as v from "valibot";
import type {
  LayoutChangeRequest,
  LayoutCommandResult,
  LayoutRejection,
  LayoutReport,
  Standby,
} from "../core/cluster/rebalance/admin.ts";
import type { LogRecoveryReport } from "../core/commit-log/admin.ts";
import type { BucketSettingsChange, MoveFailure } from "../core/model/buckets/catalogue.ts";
import type { Contact, KademliaReply, KademliaRequest } from "../core/kademlia/messages.ts";
import type { NodeId } from "../core/model/node-id.ts";
import type { EventFilter, EventList } from "../core/node/reports/cluster-view.ts";
import type { AgedReading, HistorySpan } from "../core/node/reports/history.ts";
import type { WorkReport } from "../core/node/reports/status.ts";
import type { MemberTopReport } from "../core/node/reports/top-report.ts";
import type { RequestClient } from "../core/protocol/request-client.ts";
import type { RepairReport } from "../core/repair/anti-entropy/admin.ts";
import type { HintReport } from "../core/dynamo/handoff/admin.ts";
import type { AdminFrame } from "../core/wire/admin.ts";
import type { Permission } from "./auth/grant.ts";
import type { Count } from "../core/base/count.ts";
import type { RuleSchema } from "./admin-rules.ts";
import { METHOD_SCHEMAS } from "./generated/method-schemas.ts";

type NoParams = Record<string, never>;

interface PartitionFilter {
  /** Defaults to all partitions. */
  readonly partition?: Count | undefined;
}

interface UpgradeFinalized {
  readonly kind: "finalized";
  readonly formatVersion: Count;
}

/** The state of a bucket move. `share` is how much of its rows the member has sent. */
type MoveStatus =
  | { readonly kind: "moving"; readonly share: number }
  | { readonly kind: "moved"; readonly epoch: Count }
  | { readonly kind: "canceled"; readonly failure?: MoveFailure | undefined };

export interface ClientsResult {
  /** The number of connections that were closed or unblocked. */
  readonly count: Count;
  readonly lines: readonly string[];
  /** The `after` of the next page, or 0 if this is the last one. */
  readonly next: Count;
}

/** The keys of a keyspace in some partitions. */
export interface KeyCounts {
  readonly keyspace: string;
  readonly keys: Count;
  /** If false, the share of the rows that are deleted or expired is an estimate. */
  readonly isExact: boolean;
  /** The keys that have a TTL, and the sum of their remaining lifetimes. */
  readonly expiring: Count;
  /** @minValue 0 */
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
  /** @regex BUCKET_PATTERN */
  readonly bucket?: string | undefined;
  /** The operation covers only the keys with some prefix, which is not reported. */
  readonly hasPrefix?: boolean | undefined;
  readonly result: "started" | "succeeded" | "failed";
  /** The number of keys that were deleted, copied or restored. */
  readonly keys?: Count | undefined;
  /**
   * The error code of a failure.
   * @regex ERROR_CODE_PATTERN
   */
  readonly code?: string | undefined;
}

export interface RoutingTableReport {
  readonly kind: "table";
  readonly self: Contact;
  /**
   * The closest first. `bucket` is the number of leading bits that an id shares with `self`.
   * @maxItems UNLIMITED
   */
  readonly contacts: readonly (Contact & {
    readonly bucket: Count;
    readonly lastSeenMs: Count;
    readonly isStale: boolean;
  })[];
}

interface KademliaReplied {
  readonly kind: "replied";
  readonly sender: Contact;
  /**
   * The number of partitions, from which a client computes the position of a key.
   * @schema PARTITION_COUNT
   */
  readonly partitions: number;
  readonly reply: KademliaReply;
}

/** A method that only reads, or is part of the routine traffic between nodes. */
interface Unaudited<Params, Result, Grant extends Permission | "token" = "admin"> {
  readonly params: Params;
  readonly result: Result;
  /** The grant that a token needs for all keys. With `token`, any valid token is enough. */
  readonly permission: Grant;
  readonly isAudited: false;
}

/** A method that needs the `admin` grant, and whose calls go to the audit log. */
interface Audited<Params, Result> extends Omit<Unaudited<Params, Result>, "isAudited"> {
  readonly isAudited: true;
}

interface AdminApi {
  "work.status": Unaudited<NoParams, WorkReport, "monitor">;
  /** Returns once the member's status shows whether its disk is stalled now. */
  "disk.probe": Unaudited<NoParams, NoParams, "monitor">;
  "events.list": Unaudited<
    EventFilter & { readonly limit?: Count | undefined },
    EventList,
    "monitor"
  >;
  "history.list": Unaudited<
    { readonly span: HistorySpan },
    {
      /** @maxItems READINGS_MAX */
      readonly readings: readonly AgedReading[];
    },
    "monitor"
  >;
  /** The parameters limit the lists. With 0 `keys`, the member starts no survey of its rows. */
  "top.report": Unaudited<
    {
      /** @maxValue TOP_ENTRIES_MAX */
      readonly keys: Count;
      readonly slowRequests: Count;
    },
    MemberTopReport
  >;
  "slow-requests.reset": Audited<NoParams, NoParams>;
  /** Counts the keyspaces that have rows. The result is null if the member lacks a partition. */
  "keys.count": Unaudited<
    {
      /** The default is every keyspace of plain or tuple keys. */
      readonly keyspaces?: readonly string[] | undefined;
      /** @maxItems PARTITION_COUNT_MAX */
      readonly partitions: readonly Count[];
    },
    { readonly counts: readonly KeyCounts[] | null },
    "read"
  >;
  "hints.list": Unaudited<NoParams, HintReport>;
  "hints.deliver": Audited<{ readonly target?: NodeId | undefined }, HintReport>;
  "hints.drop": Audited<{ readonly target: NodeId }, HintReport>;
  "repair.status": Unaudited<PartitionFilter, RepairReport>;
  "repair.compare": Audited<PartitionFilter, RepairReport>;
  "repair.list": Unaudited<PartitionFilter & { readonly from: Count }, RepairReport>;
  /** Removes a row that is listed in the node's `condition.damaged`. */
  "repair.discard": Audited<
    { readonly partition: Count; readonly keyHash: Count },
    {
      readonly isDiscarded: boolean;
    }
  >;
  "commit-log-recovery.list": Unaudited<NoParams, LogRecoveryReport>;
  "commit-log-recovery.force": Audited<NoParams, LogRecoveryReport>;
  "layout.status": Unaudited<NoParams, LayoutReport | LayoutRejection, "monitor">;
  "layout.change": Audited<LayoutChangeRequest, LayoutCommandResult>;
  "layout.revert": Audited<{ readonly changeId?: Count | undefined }, LayoutCommandResult>;
  "layout.pause": Audited<NoParams, LayoutCommandResult>;
  "layout.resume": Audited<NoParams, LayoutCommandResult>;
  /** Suspends or resumes the replacement of dead nodes. */
  "layout.maintenance": Audited<{ readonly isOn: boolean }, LayoutCommandResult>;
  /** Starts or ends the isolation of a group. See `core/model/ring/placement/isolation.ts`. */
  "layout.isolate": Audited<
    { readonly group: string; readonly isOn: boolean },
    LayoutCommandResult
  >;
  /** A standby calls this on each layout voter, every few seconds. */
  "layout.standby": Unaudited<Standby, NoParams>;
  /** Waits a bounded time for the node to adopt this epoch, and returns the node's epoch. */
  "layout.await": Unaudited<{ readonly epoch: Count }, { readonly epoch: Count }, "token">;
  /** Whether the caller may read all keys with a stored prefix. A denial is not audited. */
  "access.read": Unaudited<{ readonly prefix: string }, { readonly isAllowed: boolean }, "token">;
  /** After `moving`, the caller awaits the move, and then repeats the change. */
  "bucket.change": Audited<
    {
      readonly bucket: string;
      readonly change: BucketSettingsChange;
      /** Makes the change a declaration. See `withBucketSettings`. */
      readonly ifEmpty?: boolean | undefined;
      /** The result is `outdated` if the bucket may have got other settings after this epoch. */
      readonly baseEpoch?: Count | undefined;
    },
    LayoutCommandResult | { readonly kind: "unchanged" | "moving"; readonly epoch: Count }
  >;
  /** Waits a bounded time for the end of the move that was in progress at this epoch. */
  "bucket.await": Unaudited<
    {
      readonly bucket: string;
      readonly epoch: Count;
    },
    MoveStatus | LayoutRejection
  >;
  "keyspace-events.change": Audited<
    {
      /** @regex KEYSPACE_EVENT_FLAGS */
      readonly flags: string;
    },
    LayoutCommandResult
  >;
  "subscribers.report": Unaudited<
    {
      readonly node: NodeId;
      readonly listener: string;
      /** Counts the listener's reports. 0 replaces all earlier ones. */
      readonly sequence: Count;
      /** @schema SUBSCRIBER_COUNTS */
      readonly counts: readonly (readonly [name: string, count: Count])[];
    },
    { readonly isApplied: boolean }
  >;
  /** Runs `CLIENT LIST`, `KILL` or `UNBLOCK` on the node's standalone Redis listener. */
  "clients.command": Audited<
    {
      readonly args: readonly string[];
      /** The ID of the calling connection. */
      readonly caller: Count;
      /** A listing starts after the connection with this ID. */
      readonly after: Count;
    },
    ClientsResult
  >;
  /** Adds the report to the audit log, under the name of the caller's token. */
  "audit.report": Unaudited<OperationReport, NoParams>;
  "upgrade.finalize": Audited<NoParams, UpgradeFinalized | LayoutRejection>;
  /** A request of the Kademlia overlay, with its ids in hex and its value in base64. */
  "kademlia.rpc": Unaudited<
    {
      /** Set by a node, which the receiver may add to its routing table. */
      readonly sender?: Contact | undefined;
      readonly request: KademliaRequest;
    },
    KademliaReplied | { readonly kind: "no-overlay" } | LayoutRejection
  >;
  "kademlia.table": Unaudited<NoParams, RoutingTableReport | LayoutRejection, "monitor">;
}

export type AdminMethod = keyof AdminApi;
export type AdminParams<Method extends AdminMethod> = AdminApi[Method]["params"];
export type AdminResult<Method extends AdminMethod> = AdminApi[Method]["result"];

/** `client` is the caller, for the audit log. The default is the node's own process. */
export type AdminHandlers = {
  readonly [Method in AdminMethod]: (
    params: AdminParams<Method>,
    client?: RequestClient,
  ) => AdminResult<Method> | Promise<AdminResult<Method>>;
};

const METHODS: {
  readonly [Method in AdminMethod]: Pick<AdminApi[Method], "permission" | "isAudited"> & {
    readonly params: RuleSchema<AdminParams<Method>>;
    readonly result: RuleSchema<AdminResult<Method>>;
  };
} = METHOD_SCHEMAS;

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
  const { permission } = METHODS[method];
  return action === "clear" || action === "drop" || permission === "token" ? undefined : permission;
}

export function isAudited(method: AdminMethod): boolean {
  return METHODS[method].isAudited;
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

function parseJson<Value>(schema: RuleSchema<Value>, json: string): Value | undefined {
  try {
    return v.parse(schema, JSON.parse(json), { abortEarly: true });
  } catch {
    return undefined;
  }
}
