/**
 * A client request in the form that the core processes, after keys and values have been encoded.
 *
 * Every request has all fields in the same order, for any operation, so that the hot path sees
 * a single object shape. The host stamps `wallMs` on the request, because the core reads no clock.
 */
import type { Key } from "../model/keys/key.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { type NamedLevel } from "../model/buckets/level.ts";
import type { CommandCall } from "../commands/command.ts";
import type { AtomicBatch } from "./atomic-batch.ts";
import type { CallId } from "./call-id.ts";
import type { CommitStep } from "./cross-partition.ts";
import type { RangeQuery } from "./range.ts";
import type { BucketKind, BucketRules, Catalogue } from "../model/buckets/catalogue.ts";
import type { Layout } from "../model/ring/layout.ts";

/**
 * `query` runs a command that only reads, and `mutate` any other; see `commands/command.ts`.
 * `range` reads tuple keys in order; see `range.ts`. `batch` checks and writes several keys
 * atomically; see `atomic-batch.ts`. `transaction` runs a program on the keys of one slot; see
 * `transaction.ts`. A body is not copied, so its caller must not change it.
 */
export type ClientRequest =
  | RequestOf<"get" | "put" | "delete" | "transaction", undefined>
  | RequestOf<"query" | "mutate", CommandCall>
  | RequestOf<"range", RangeQuery>
  | RequestOf<"batch", AtomicBatch>;

export type OperationKind = ClientRequest["operation"];
export type ClientRequestBody = ClientRequest["body"];

/** Whether the operation has no side effects, so that it can be retried on any node. */
export function isReadOnly(operation: OperationKind): boolean {
  return operation === "get" || operation === "query" || operation === "range";
}

/**
 * A consistency level: a number of replicas, a name that is resolved against the replication factor
 * N, or the node's default. A level above N is rejected, never lowered.
 */
export type Level = number | "default" | NamedLevel;

export interface RequestOf<Operation, Body> {
  /** The caller's ID for the request, which is returned with the outcome. */
  readonly id: number;
  readonly operation: Operation;
  readonly key: Key;
  /** The value of a put, which may be empty, or the program of a transaction. */
  readonly value: Uint8Array;
  readonly body: Body;
  /** A sealed causal context, or an empty array for none. */
  readonly context: Uint8Array;
  readonly r: Level;
  readonly w: Level;
  readonly pr: Level;
  readonly pw: Level;
  /**
   * Requests read-your-writes and monotonic reads. Only primary replicas count, at least a majority
   * is required, and a read completes only after a majority stores the value that it returns.
   */
  readonly session: boolean;
  /**
   * The time limit, counted from when the node receives the request. 0 selects the node's default.
   */
  readonly timeoutMs: number;
  readonly wallMs: number;
  /** The time to live of the values of a put or batch. 0 means that they never expire. */
  readonly ttlMs: number;
  /** Another node has forwarded the request, so the receiver coordinates or rejects it. */
  readonly forwarded: boolean;
  /** A bitmask of the key's replicas that have passed a forwarded request on, or refused it. */
  readonly declined: number;
  /** The W3C trace context, or an empty string if the request is not traced. */
  readonly traceparent: string;
  /** The caller ignores the context and version in the response, so the node may omit them. */
  readonly ignoresContext: boolean;
  /**
   * Asks for the key's preferred coordinator in a Dynamo bucket too, where any replica could run a
   * get or a put. The Redis port sets it, so that a key acts as on one server while no node fails.
   * A transaction has it if its caller may write `key`, and then starts in the queue of that key.
   */
  readonly isOrdered: boolean;
  /**
   * The leader may answer this get without a confirmation, so the result can be stale. Only a
   * caller that checks the version afterward may set it, and no option of the API does.
   */
  readonly isUnconfirmed: boolean;
  /** Set for a run of gets or puts from several connections, which must not wait for a key. */
  readonly isShared: boolean;
  /** The kind that a new handle expects of its bucket. A node refuses the request otherwise. */
  readonly statedKind: BucketKind | undefined;
  /** Set for a write that its caller resends after a lost response. It acts at most once. */
  readonly call: CallId | undefined;
  /** The commands that follow this one in its run. See `run.ts`. */
  readonly later: readonly ClientRequest[];
}

export const NO_COMMANDS: readonly ClientRequest[] = [];

/** Whether the request is a write to a linearizable bucket, whose log recognizes a repetition. */
export function takesCallId({ operation, key }: ClientRequest, catalogue: Catalogue): boolean {
  return !isReadOnly(operation) && catalogue.rulesOf(key).isLinearizable;
}

/** Whether the request may be sent again although its outcome is unknown. */
export function canResend(request: ClientRequest): boolean {
  return request.call !== undefined || isReadOnly(request.operation) || resolvesHold(request);
}

export function stepOf({ operation, body }: ClientRequest): CommitStep | undefined {
  return operation === "batch" ? body.step : undefined;
}

/** Whether a node has made the request for a transaction, so that no client waits for it. */
export function isPeerStep(request: ClientRequest): boolean {
  return (stepOf(request)?.kind ?? "decide") !== "decide";
}

/** Whether the request is a finish, or the question that leads to one. Neither has a part. */
export function resolvesHold(request: ClientRequest): boolean {
  const kind = stepOf(request)?.kind;
  // Rule X4: A prepare is not among these, because it must never be sent twice.
  return kind === "apply" || kind === "drop" || kind === "ask";
}

/** Whether the write depends on the key's current state, so that it can miss a concurrent one. */
function dependsOnState({ operation, context }: ClientRequest): boolean {
  if (operation === "batch" || operation === "transaction") return true;
  return operation === "mutate" || (operation === "delete" && context.length === 0);
}

/**
 * Whether the request runs on the key's first responsive replica, unless a follower answers it. In
 * a Dynamo bucket, any replica can run a get or a put. The writes that depend on the key's state
 * meet on one replica, so that they see each other while no node fails. So do the requests of the
 * Redis port and of a group.
 */
export function needsCoordinator(
  layout: Layout,
  request: ClientRequest,
  { isLinearizable }: BucketRules,
  readNeeded: number,
): boolean {
  const { key, operation } = request;
  if (isLinearizable || dependsOnState(request)) return true;
  if (isReadOnly(operation) && readNeeded === 1) return false;
  if (request.isOrdered) return true;
  const { catalogue, partitioner } = layout;
  return catalogue.entries.length > 0 && partitioner.groupPartitionOf(key) !== undefined;
}

export { TTL_MS_MAX } from "../model/buckets/catalogue.ts";

export type ClientRequestInit = Pick<ClientRequest, "operation" | "key"> &
  Partial<RequestOf<OperationKind, ClientRequestBody>>;

export function clientRequest(init: ClientRequestInit): ClientRequest {
  return {
    id: init.id ?? 0,
    operation: init.operation,
    key: init.key,
    value: init.value ?? EMPTY_BYTES,
    body: init.body,
    context: init.context ?? EMPTY_BYTES,
    r: init.r ?? "default",
    w: init.w ?? "default",
    pr: init.pr ?? "default",
    pw: init.pw ?? "default",
    session: init.session ?? false,
    timeoutMs: init.timeoutMs ?? 0,
    wallMs: init.wallMs ?? 0,
    ttlMs: init.ttlMs ?? 0,
    forwarded: init.forwarded ?? false,
    declined: init.declined ?? 0,
    traceparent: init.traceparent ?? "",
    ignoresContext: init.ignoresContext ?? false,
    isOrdered: init.isOrdered ?? false,
    isUnconfirmed: init.isUnconfirmed ?? false,
    isShared: init.isShared ?? false,
    statedKind: init.statedKind,
    call: init.call,
    later: init.later ?? NO_COMMANDS,
  } as ClientRequest;
}

export function commandRequest(key: Key, body: CommandCall): ClientRequest {
  return clientRequest({ operation: operationOf(body), key, body });
}

export function operationOf({ command }: CommandCall): "query" | "mutate" {
  return command.effect === "read" ? "query" : "mutate";
}

/**
 * Copies a request with the ID, timeout and wall-clock time of the node that runs or forwards it.
 */
export function withEnvelope(
  request: ClientRequest,
  envelope: Pick<ClientRequest, "id" | "timeoutMs" | "wallMs" | "forwarded"> &
    Partial<Pick<ClientRequest, "declined" | "isUnconfirmed" | "isShared" | "call" | "later">>,
): ClientRequest {
  return {
    id: envelope.id,
    operation: request.operation,
    key: request.key,
    value: request.value,
    body: request.body,
    context: request.context,
    r: request.r,
    w: request.w,
    pr: request.pr,
    pw: request.pw,
    session: request.session,
    timeoutMs: envelope.timeoutMs,
    wallMs: envelope.wallMs,
    ttlMs: request.ttlMs,
    forwarded: envelope.forwarded,
    declined: envelope.declined ?? request.declined,
    traceparent: request.traceparent,
    ignoresContext: request.ignoresContext,
    isOrdered: request.isOrdered,
    isUnconfirmed: envelope.isUnconfirmed ?? request.isUnconfirmed,
    isShared: envelope.isShared ?? request.isShared,
    statedKind: request.statedKind,
    call: envelope.call ?? request.call,
    later: envelope.later ?? request.later,
  } as ClientRequest;
}

export function withCallId(request: ClientRequest, call: CallId): ClientRequest {
  const { id, timeoutMs, wallMs, forwarded } = request;
  return withEnvelope(request, { id, timeoutMs, wallMs, forwarded, call });
}
