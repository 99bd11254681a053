/**
 * Admits a request, and resolves the kind of its bucket, its replicas and its quorums.
 *
 * A request that is malformed, needs the other kind of bucket or more replicas than exist, or would
 * exceed the node's limits fails here, before it can have any effect.
 */
import type { Instant } from "../base/instant.ts";
import type { CausalContext } from "../model/causality/context.ts";
import { CONTEXT_ENTRIES_MAX, openContext } from "../model/causality/sealed-context.ts";
import {
  type BucketRules,
  isReserved,
  needsLinearizable,
  RESERVED_BUCKET_PROBLEM,
  TTL_MS_MAX,
} from "../model/buckets/catalogue.ts";
import { bucketOf, isKeyspace, type Key, keyspaceOf, kindOf } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { NAMED_LEVELS_TEXT } from "../model/buckets/level.ts";
import type { NodeId } from "../model/node-id.ts";
import { boundToKeys } from "../protocol/call-id.ts";
import type { ForwarderDigest } from "../protocol/messages.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { checkRangePrefix } from "../protocol/range.ts";
import { checkBody } from "../protocol/request-body.ts";
import { excessValueBytes } from "../protocol/request-size.ts";
import {
  type ClientRequest,
  isReadOnly,
  type Level,
  NO_COMMANDS,
  resolvesHold,
  stepOf,
  withCallId,
} from "../protocol/requests.ts";
import { commandBytes, isKeyCommand, laterBytes, mayFollow } from "../protocol/run.ts";
import { formerPartitionOf, rulesOf, withBucketDefaults } from "../quorum/bucket-rules.ts";
import type { CoordinatorEnv, RowId } from "../quorum/env.ts";
import { checkMoveFence, unknownCall } from "../commit-log/calls.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { closedBucket, type ReplicaSet, type ReplicaSets } from "../quorum/replica-set.ts";
import { timeoutMsOf } from "../quorum/request-timeout.ts";
import { RequestTimer } from "../quorum/request-timer.ts";
import { isInternalKey } from "../commands/job-record.ts";
import {
  ENQUEUE_SIGNATURE,
  RESTORE_SIGNATURE,
  SET_TTL_SIGNATURE,
  UPDATE_JOB_SIGNATURE,
} from "../commands/signatures.ts";
import { isQueue } from "../model/buckets/index-definition.ts";
import { addsData } from "../protocol/adds-data.ts";
import { type AtomicItem, writtenItemsOf } from "../protocol/atomic-batch.ts";
import type { Capacity } from "./capacity.ts";

const JOB_WRITES: ReadonlySet<string> = new Set(
  [ENQUEUE_SIGNATURE, UPDATE_JOB_SIGNATURE, RESTORE_SIGNATURE].map(({ name }) => name),
);

export interface AdmissionEnv extends CoordinatorEnv {
  readonly capacity: Capacity;
  readonly replicaSets: ReplicaSets;
}

export function admit(
  env: AdmissionEnv,
  now: Instant,
  received: ClientRequest,
  rowId: RowId,
  forwarder: NodeId | undefined,
  forwarderDigest?: ForwarderDigest,
): AdmittedRequest | Failed {
  const { key, call, later } = received;
  const layout = env.layout();
  const isInternal = received.forwarded && forwarder === undefined;
  const former = formerPartitionOf(layout, received);
  const settings = isInternal || former !== undefined ? undefined : layout.catalogue.of(key);
  const rules = rulesOf(layout, received);
  // Rule L41: A token's grants cover keys, so a call must not find a reply about another key.
  const bound = call ? withCallId(received, boundToKeys(call, key, later)) : received;
  const request = settings === undefined ? bound : withBucketDefaults(bound, settings);
  const partition = former ?? rowId.partition;
  const bytes = commandBytes(request) + request.context.length + laterBytes(request);
  const timeoutMs = timeoutMsOf(request, env.config);
  // Rule X12: The requests that fill the node may be waiting for this one. The sender of a prepare
  // has admitted its whole transaction already.
  const isExempt = resolvesHold(request) || (forwarder === undefined && !!stepOf(request));
  const excess = isExempt ? undefined : env.capacity.check(now, bytes, timeoutMs);
  const problem = excess ?? checkLimits(env, request);
  if (problem !== undefined) return problem;
  const mismatch = checkKind(layout, request, rules);
  // A node that still has the former kind of a bucket has it closed, so the caller retries.
  if (mismatch !== undefined) return layout.catalogue.isClosed(key) ? closedBucket(key) : mismatch;
  const replicaSet =
    checkMoveFence(env, request) ??
    checkClosed(env, request) ??
    env.replicaSets.of(layout, partition, request, rules);
  if ("kind" in replicaSet) return replicaSet;
  const context = contextOf(env, request);
  if (context !== undefined && "kind" in context) return context;
  return {
    id: env.nextId(),
    request,
    received,
    laterCount: later.length && Math.max(0, Math.min(later.length, env.capacity.free - 1)),
    rules,
    rowId: former === undefined ? rowId : { partition, key },
    // Copied field by field for speed: after a spread, each further field makes the object grow.
    replicas: replicaSet.replicas,
    writeReplicas: replicaSet.writeReplicas,
    quorumSets: replicaSet.quorumSets,
    regions: replicaSet.regions,
    epoch: replicaSet.epoch,
    readNeeded: replicaSet.readNeeded,
    writeNeeded: replicaSet.writeNeeded,
    readPrimaries: replicaSet.readPrimaries,
    writePrimaries: replicaSet.writePrimaries,
    gcEpoch: env.gcEpoch(),
    context,
    forwarder,
    forwarderDigest,
    startedAt: now,
    runsAt: now,
    deadlineAt: now + timeoutMs,
    bytes,
    timer: new RequestTimer(env, now),
  };
}

/**
 * Resolves the replicas of an admitted request again, under the current layout. A write that has
 * sent a commit goes on in a closed bucket, because the move waits for it before the fence.
 */
export function readmit(
  env: AdmissionEnv,
  { request, rules, rowId }: AdmittedRequest,
  hasWritten: boolean,
): ReplicaSet | Failed {
  const layout = env.layout();
  const partition = formerPartitionOf(layout, request) ?? layout.partitioner.of(rowId.key);
  const isSameBucket =
    partition === rowId.partition &&
    rulesOf(layout, request).isLinearizable === rules.isLinearizable;
  if (!isSameBucket) {
    return failed("NOT_OWNER", "the bucket has moved, or has changed its kind; repeat the request");
  }
  const goesOn = hasWritten && !layout.catalogue.isFenced(bucketOf(rowId.key));
  const refusal = goesOn ? undefined : checkClosed(env, request);
  return (
    checkMoveFence(env, request) ?? refusal ?? env.replicaSets.of(layout, partition, request, rules)
  );
}

/** Returns the later commands that may share the run, with the defaults of their bucket. */
export function admitLaterCommands(
  env: CoordinatorEnv,
  { request, rowId, runsAlone, laterCount = 0 }: AdmittedRequest,
): readonly ClientRequest[] {
  if (laterCount === 0 || runsAlone || !isKeyCommand(request)) return NO_COMMANDS;
  const commands: ClientRequest[] = [];
  const { catalogue, partitioner } = env.layout();
  const [keyspace, settings] = [keyspaceOf(request.key), catalogue.of(request.key)];
  for (const command of request.later.slice(0, laterCount)) {
    const { key } = command;
    // Rule L44: A log orders only its own partition, and `admit` has checked only one bucket.
    if (!key.startsWith(keyspace) || partitioner.of(key) !== rowId.partition) break;
    // Rule L44: Nothing would recognize a resent write in a run without a call ID.
    if (!mayFollow(request, command) || checkLimits(env, command) !== undefined) break;
    commands.push(settings === undefined ? command : withBucketDefaults(command, settings));
  }
  return commands;
}

export function checkLimits(env: CoordinatorEnv, request: ClientRequest): Failed | undefined {
  const { valueBytesMax, requestTimeoutMsMax } = env.config;
  const { timeoutMs } = request;
  const length = excessValueBytes(request, valueBytesMax);
  if (length !== undefined) {
    const detail = `the value has ${length} bytes, but request.valueBytesMax is ${valueBytesMax}`;
    return failed("VALUE_TOO_LARGE", detail, { needed: valueBytesMax, got: length });
  }
  // A client extends the timeout of a resent write by itself, so that one is cut to the limit.
  if (!(timeoutMs >= 0 && (timeoutMs <= requestTimeoutMsMax || request.call?.isResent))) {
    const detail = `timeoutMs must be from 1 to ${requestTimeoutMsMax}, got ${timeoutMs}`;
    return failed("INVALID_REQUEST", detail, { needed: requestTimeoutMsMax, got: timeoutMs });
  }
  const layout = env.layout();
  const problem = checkOperation(layout, request) ?? checkTtl(request) ?? checkLevels(request);
  return problem ?? (layout.catalogue.hasQueues ? checkQueueWrite(layout, request) : undefined);
}

function checkQueueWrite(layout: Layout, write: ClientRequest | AtomicItem): Failed | undefined {
  if (write.operation === "batch") {
    for (const item of writtenItemsOf(write.body)) {
      const failure = checkQueueWrite(layout, item);
      if (failure !== undefined) return failure;
    }
    return undefined;
  }
  const { key } = write;
  const name = write.operation === "mutate" ? write.body.command.name : "";
  // A delete is accepted, because `clear`, `drop` and a restore need it.
  const mayLoseJob = addsData(write) || name === SET_TTL_SIGNATURE.name;
  if (!mayLoseJob || !isQueue(layout.catalogue.of(key))) return undefined;
  // Rule Q9: Any other write of a job's key would replace the job.
  if (JOB_WRITES.has(name) || isInternalKey(key)) return undefined;
  const detail =
    `bucket ${bucketOf(key)} is a queue, so only an enqueue can write its keys; ` +
    "enqueue a job, or give the bucket and the queue different names";
  return failed("INVALID_REQUEST", detail);
}

function contextOf(
  env: CoordinatorEnv,
  request: ClientRequest,
): CausalContext | Failed | undefined {
  if (request.context.length === 0) return undefined;
  const context = openContext(env.secret, request.key, request.context, CONTEXT_ENTRIES_MAX);
  if (context !== undefined) return context;
  const detail =
    "the context was not issued by this cluster for this key, or has more than " +
    `${CONTEXT_ENTRIES_MAX} entries`;
  return failed("CONTEXT_INVALID", detail);
}

/** Fails a request that needs the other kind of bucket. */
export function checkKind(
  { epoch }: Layout,
  request: ClientRequest,
  rules: BucketRules,
): Failed | undefined {
  const { key, call, statedKind } = request;
  const kind = rules.isLinearizable ? "linearizable" : "dynamo";
  // No fence stops an earlier request of this call, so it could run if the kind changes back.
  if (kind === "dynamo" && call?.isResent === true) return { ...unknownCall(), isSettled: true };
  if (statedKind !== undefined && statedKind !== kind) {
    // The epoch tells the client whether this node has missed a change of kind.
    return failed("KIND_MISMATCH", `bucket ${bucketOf(key)} has the kind ${kind}`, { got: epoch });
  }
  return rules.isLinearizable ? checkLinearizable(request) : checkDynamo(request);
}

function checkLinearizable(request: ClientRequest): Failed | undefined {
  const { operation, key, body, r, w, pr, pw, session } = request;
  if (r !== "default" || w !== "default" || pr !== "default" || pw !== "default" || session) {
    const problem = "always uses a majority of the replicas";
    return needsDynamo(key, problem, "Remove consistency, r, w, pr, pw and session");
  }
  if (!hasContext(request) && !(operation === "batch" && body.items.some(hasContext))) {
    return undefined;
  }
  return needsDynamo(key, "has no siblings", "Write with a version in place of the context");
}

function hasContext({ context }: Pick<ClientRequest, "context">): boolean {
  return context.length > 0;
}

function needsDynamo(key: Key, problem: string, remedy: string): Failed {
  const bucket = bucketOf(key);
  const detail =
    `bucket ${bucket} is linearizable, so it ${problem}. ${remedy}, or run ` +
    `gramme bucket set ${bucket} --kind dynamo`;
  return failed("KIND_MISMATCH", detail);
}

function checkDynamo({ operation, key, body, call }: ClientRequest): Failed | undefined {
  if (operation === "batch" && (body.checks.length > 0 || body.preview || body.claim)) {
    return failed("KIND_MISMATCH", needsLinearizable(bucketOf(key), "a transaction or condition"));
  }
  if (call === undefined) return undefined;
  // The caller would resend the write after a lost response, and no replica would recognize it.
  return failed("STALE_CALL", "a write to a Dynamo bucket cannot have a call ID");
}

/** A resent write is accepted until the fence, so that it can find its reply. So is a read. */
function checkClosed(env: CoordinatorEnv, request: ClientRequest): Failed | undefined {
  const { key, operation, call } = request;
  if (!env.refusesWrites(key)) return undefined;
  const isNewWrite = !isReadOnly(operation) && call?.isResent !== true;
  // Rule M11: Other nodes may have made the switch, and may have writes that the old rows lack.
  return isNewWrite || env.layout().catalogue.isFenced(bucketOf(key))
    ? closedBucket(key)
    : undefined;
}

function checkTtl({ operation, ttlMs }: ClientRequest): Failed | undefined {
  if (ttlMs === 0) return undefined;
  if (operation !== "put" && operation !== "batch") {
    return failed(
      "INVALID_REQUEST",
      `ttlMs applies only to a put, got ttlMs ${ttlMs} with a ${operation}`,
    );
  }
  if (Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs <= TTL_MS_MAX) return undefined;
  const detail = `ttlMs must be an integer from 1 to ${TTL_MS_MAX}, got ${ttlMs}`;
  return failed("INVALID_REQUEST", detail, { needed: TTL_MS_MAX, got: ttlMs });
}

/** Checks all four levels, even unused ones, because a forwarded request has to encode them. */
function checkLevels({ r, w, pr, pw }: ClientRequest): Failed | undefined {
  return checkLevel("r", r) ?? checkLevel("w", w) ?? checkLevel("pr", pr) ?? checkLevel("pw", pw);
}

function checkLevel(name: string, level: Level): Failed | undefined {
  if (typeof level === "string" || (Number.isInteger(level) && level >= 1)) return undefined;
  const detail = `${name} must be ${NAMED_LEVELS_TEXT}, or an integer from 1, got ${level}`;
  return failed("INVALID_REQUEST", detail);
}

/** Rejects an invalid body, and an operation that this kind of key does not allow. */
function checkOperation(layout: Layout, request: ClientRequest): Failed | undefined {
  if (request.call !== undefined && isReadOnly(request.operation)) {
    return failed("INVALID_REQUEST", `a ${request.operation} cannot have a call ID`);
  }
  const problem = problemOf(layout, request) ?? (request.body && checkBody(request));
  return problem === undefined ? undefined : failed("INVALID_REQUEST", problem);
}

function problemOf(layout: Layout, request: ClientRequest): string | undefined {
  const { operation, key, session } = request;
  // Such a call does not run, and its key may have been valid only in its former group.
  if (formerPartitionOf(layout, request) !== undefined) return undefined;
  if (isReserved(key) && !resolvesHold(request)) return RESERVED_BUCKET_PROBLEM;
  const kind = kindOf(key);
  if (kind === "chunk") return "the key is a chunk of a collection; use the collection's key";
  const isPrefix = operation === "range" || (operation === "batch" && isKeyspace(key));
  const problem = isPrefix ? checkRangePrefix(layout.partitioner, key) : undefined;
  if (problem !== undefined || operation !== "range") return problem;
  return session ? "a range does not support session; use quorum reads and writes" : undefined;
}
