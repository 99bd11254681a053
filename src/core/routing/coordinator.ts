/**
 * The coordinator of client requests. It admits each request, starts an operation for it, and
 * passes the responses of other nodes to that operation.
 *
 *     routing/      admits a request, and chooses its operation by the kind of its bucket
 *     dynamo/       runs the requests of Dynamo buckets; begin with `put.ts` and `get.ts`
 *     commit-log/   runs the requests of linearizable buckets
 *     cross-partition/   commits a batch in several of their logs
 *     plans/        computes the changes of a write, for both kinds
 *     quorum/       counts the responses of replicas, and reads from a quorum, for both kinds
 */
import { assert } from "../base/assert.ts";
import type { BackgroundScheduler } from "../base/background-scheduler.ts";
import type { DeadlineWheel } from "../base/deadlines.ts";
import { IdTable } from "../base/id-table.ts";
import type { Instant } from "../base/instant.ts";
import type { CausalContext } from "../model/causality/context.ts";
import type { Random } from "../base/random.ts";
import { RatioBudget } from "../base/ratio-budget.ts";
import type { SipKey } from "../base/hashes/siphash.ts";
import type { WallTime } from "../base/wall-time.ts";
import { type CommandCall, NAMED_PARTS_MAX } from "../commands/command.ts";
import { Fallbacks } from "../model/ring/fallbacks.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { NodeConfig } from "../protocol/config.ts";
import type { Effects } from "../protocol/effects.ts";
import {
  type ForwarderDigest,
  type ReplicationMessage,
  type RejectReason,
  forwardResponse,
  type ReadResponse,
  type Forwarded,
  type ForwardResponse,
} from "../protocol/messages.ts";
import { type Failed, failed, type LocalValue } from "../protocol/outcomes.ts";
import { NO_WAITS, type RequestTiming } from "../protocol/request-timing.ts";
import {
  type ClientRequest,
  commandRequest,
  isPeerStep,
  isReadOnly,
  stepOf,
  withCallId,
} from "../protocol/requests.ts";
import { inputSizeOf } from "../protocol/request-size.ts";
import { wouldWait } from "../quorum/shared-run.ts";
import type {
  HeldKeys,
  RequestSpan,
  Liveness,
  LocalCollections,
  LocalJournals,
  LocalReplica,
  LocalSizeLimits,
  LocalUniqueIndexes,
  RowId,
  RequestChanges,
} from "../quorum/env.ts";
import { OpenKeys } from "../plans/open-keys.ts";
import type { Plan } from "../plans/plan.ts";
import { RUN_AGAIN, ProgramPlan } from "../plans/program-plan.ts";
import { PlanQueues } from "../plans/plan-queues.ts";
import { GetOperation } from "../dynamo/get.ts";
import { WriteOperation } from "../dynamo/write.ts";
import { ReplicaLatencies } from "../quorum/replica-latencies.ts";
import { ReplicaSets } from "../quorum/replica-set.ts";
import {
  type AdmittedRequest,
  type CoordinatorOperation,
  failureFor,
} from "../quorum/operation.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import { SilentPeers, type SilenceEnv } from "./silence.ts";
import type { ListedKeys, ListQuery, ProgramEnd, CallProgress } from "../protocol/transaction.ts";
import { Turns } from "../plans/turns.ts";
import { UniquePlan } from "../plans/unique-plan.ts";
import { PutOperation } from "../dynamo/put.ts";
import type { CommitLogs } from "../commit-log/commit-logs.ts";
import { CrossPartition } from "../cross-partition/cross-partition.ts";
import type { Subsystem } from "../protocol/subsystem.ts";
import { LinearizableOperation } from "../commit-log/linearizable.ts";
import { type RouterEnv, RequestRouter } from "./router.ts";
import { Capacity } from "./capacity.ts";
import { admit, readmit, checkLimits } from "./admission.ts";
import type { PendingRows } from "../commit-log/pending-rows.ts";
import type { LocalHints } from "../dynamo/env.ts";

/** The members of the environment that the coordinator does not implement itself. */
export interface CoordinatorDeps extends Omit<
  RouterEnv & SilenceEnv,
  | "fallbacks"
  | "hedges"
  | "latencies"
  | "replicaSets"
  | "isBusy"
  | "hasTooManyOpen"
  | "openCount"
  | "openKeys"
  | "programs"
  | "silence"
  | "turns"
  | "nextId"
  | "startPart"
  | "close"
  | "onResponded"
  | "restart"
  | "capacity"
  | "crossPartition"
> {
  /** The number of requests that the node holds back. They count toward the in-flight limit. */
  readonly heldRequests: () => number;
  readonly random: Random;
}

/** What a request that the node itself makes has in addition to an admitted one. */
type OwnFields = Pick<AdmittedRequest, "context" | "isWanted" | "skipsStall"> &
  Required<Pick<AdmittedRequest, "onOutcome">>;

/** The burst size of the hedge budget: the hedges available when a replica starts to stall. */
const HEDGES_MAX = 20;

export class Coordinator implements Subsystem, RouterEnv, SilenceEnv {
  readonly self: NodeId;
  readonly identity: { readonly high: number; readonly low: number };
  readonly config: NodeConfig;
  readonly secret: SipKey;
  readonly effects: Effects<ReplicationMessage>;
  readonly liveness: Liveness;
  readonly localReplica: LocalReplica;
  readonly hints: LocalHints;
  readonly journals: LocalJournals;
  readonly indexes: LocalUniqueIndexes;
  readonly logs: CommitLogs;
  readonly pending: PendingRows;
  readonly sizeLimits: LocalSizeLimits;
  readonly collections: LocalCollections;
  readonly fallbacks: Fallbacks = new Fallbacks();
  readonly deadlines: DeadlineWheel;
  readonly hedges: RatioBudget;
  readonly layout: () => Layout;
  readonly wall: WallTime;
  readonly gcEpoch: () => number;
  readonly mayRepair: (now: Instant) => boolean;
  readonly onSlowPong: SilenceEnv["onSlowPong"];
  readonly mayBeBehind: () => boolean;
  readonly refusesWrites: (key: Key) => boolean;
  readonly isRefilling: (partition: number) => boolean;
  readonly inputSource: () => NodeId | undefined;
  readonly checkSpace: RouterEnv["checkSpace"];
  readonly scheduler: BackgroundScheduler;
  readonly capacity: Capacity;
  readonly latencies: ReplicaLatencies = new ReplicaLatencies(this);
  readonly replicaSets: ReplicaSets = new ReplicaSets(this);
  readonly openKeys: OpenKeys = new OpenKeys();
  readonly silence: SilentPeers = new SilentPeers(this);
  readonly programs: PlanQueues = new PlanQueues();
  readonly turns: Turns = new Turns();
  readonly crossPartition: CrossPartition = new CrossPartition(this);
  readonly #operations: IdTable<CoordinatorOperation>;
  readonly #router: RequestRouter = new RequestRouter(this);
  readonly #heldRequests: () => number;
  /**
   * The bytes of all open operations, including those that have responded and await late replicas.
   */
  #openBytes = 0;

  constructor(deps: CoordinatorDeps) {
    this.self = deps.self;
    this.identity = deps.identity;
    this.config = deps.config;
    this.secret = deps.secret;
    this.effects = deps.effects;
    this.liveness = deps.liveness;
    this.localReplica = deps.localReplica;
    this.hints = deps.hints;
    this.journals = deps.journals;
    this.indexes = deps.indexes;
    this.logs = deps.logs;
    this.pending = deps.pending;
    this.sizeLimits = deps.sizeLimits;
    this.collections = deps.collections;
    this.deadlines = deps.deadlines;
    this.hedges = new RatioBudget(deps.config.hedgeRatio, HEDGES_MAX);
    this.layout = deps.layout;
    this.wall = deps.wall;
    this.gcEpoch = deps.gcEpoch;
    this.onSlowPong = deps.onSlowPong;
    this.mayRepair = deps.mayRepair;
    this.isRefilling = deps.isRefilling;
    this.mayBeBehind = deps.mayBeBehind;
    this.refusesWrites = deps.refusesWrites;
    this.inputSource = deps.inputSource;
    this.checkSpace = deps.checkSpace;
    this.scheduler = deps.scheduler;
    this.#heldRequests = deps.heldRequests;
    this.capacity = new Capacity(deps.self, deps.config, deps.heldRequests);
    // Responses may arrive after a restart. A random 48-bit start keeps the IDs of two boots apart.
    const start = deps.random.next() * 0x1_0000 + deps.random.integer(0x1_0000);
    this.#operations = new IdTable(start);
  }

  /** The number of open operations, including those that have responded and await late replicas. */
  get openCount(): number {
    return this.#operations.size;
  }

  /** The open operations of the steps that homes and participants send each other. */
  get openSteps(): number {
    const steps = [...this.#operations.ids()].map((id) => {
      return stepOf(this.#operations.get(id)!.admitted.request);
    });
    return steps.filter((step) => step !== undefined && step.kind !== "decide").length;
  }

  /** Call this after `config` has changed. */
  onReconfigured(): void {
    this.capacity.onReconfigured();
  }

  get isBusy(): boolean {
    return this.capacity.isBusy;
  }

  get hasTooManyOpen(): boolean {
    const { inFlightMax, inFlightBytesMax } = this.config;
    return this.#operations.size > inFlightMax * 2 || this.#openBytes > inFlightBytesMax;
  }

  /** Starts requests that arrived together, in order. */
  requestBatch(now: Instant, requests: readonly ClientRequest[]): void {
    const rows = this.#prefetch(requests);
    for (let at = 0; at < requests.length; at++) {
      this.request(now, requests[at]!, rows[at]!, undefined);
    }
  }

  /** Like `requestBatch`, for requests that peers have forwarded. */
  forwardedBatch(now: Instant, batch: readonly Forwarded[]): void {
    const rows = this.#prefetch(batch.map(({ request }) => request));
    for (const [at, { request, from, digest }] of batch.entries()) {
      this.request(now, request, rows[at]!, from, digest);
    }
  }

  #prefetch(requests: readonly ClientRequest[]): readonly RowId[] {
    const { partitioner } = this.layout();
    const rows = requests.map(({ key }) => ({ partition: partitioner.of(key), key }));
    this.localReplica.prefetch(rows);
    return rows;
  }

  /** Whether the local row alone decides a get without options. */
  isReadLocally(rowId: RowId): boolean {
    const { catalogue } = this.layout();
    const { partition, key } = rowId;
    if (catalogue.isClosed(key) || this.mayBeBehind() || this.isRefilling(partition)) return false;
    const rules = catalogue.rulesOf(key);
    if (!rules.isLinearizable) return GetOperation.isLocalQuorum(this, rowId, rules);
    // A get must not overtake an open write of its key.
    return this.logs.isFinal(partition, key) && !this.openKeys.has(key);
  }

  /** Runs a get for which `isReadLocally` holds. */
  readLocal(now: Instant, rowId: RowId): LocalValue {
    return GetOperation.fromLocalRow(now, this, rowId);
  }

  request(
    now: Instant,
    request: ClientRequest,
    rowId: RowId,
    forwarder: NodeId | undefined,
    digest?: ForwarderDigest,
  ): void {
    // Rule X12: A step could apply half of a transaction, or hold a scope forever.
    if (forwarder === undefined && stepOf(request) !== undefined) {
      const refusal = failed("FORBIDDEN", "only a node may send a step of a transaction");
      return this.#reject(request, forwarder, refusal);
    }
    const admitted = admit(this, now, request, rowId, forwarder, digest);
    if ("kind" in admitted) return this.#reject(request, forwarder, admitted);
    const operation = this.#router.operationFor(now, admitted, true);
    if ("kind" in operation) return this.#reject(request, forwarder, operation);
    this.#count(operation.admitted);
    this.#add(now, operation);
    operation.start(now);
  }

  /** Rejects a request that has waited in vain before its admission. */
  rejectHeld(request: ClientRequest, forwarder: NodeId | undefined, failure: Failed): void {
    this.#reject(request, forwarder, failure);
  }

  /** Runs a command of a transaction's program. It fails if the transaction has ended. */
  call(
    now: Instant,
    run: number,
    wallMs: number,
    key: Key,
    call: CommandCall,
    mayWrite: boolean,
  ): CallProgress {
    const plan = this.#programOf(run);
    if (plan === undefined) return RUN_AGAIN;
    const { parts, bytes } = inputSizeOf(call);
    const fits = parts <= NAMED_PARTS_MAX && bytes <= this.config.valueBytesMax;
    const excess = fits ? undefined : checkLimits(this, commandRequest(key, call));
    return excess ?? plan.call(now, wallMs, key, call, mayWrite);
  }

  listKeys(run: number, wallMs: number, query: ListQuery, mayWrite: boolean): ListedKeys | Failed {
    return this.#programOf(run)?.listKeys(wallMs, query, mayWrite) ?? RUN_AGAIN;
  }

  endProgram(now: Instant, run: number, end: ProgramEnd | Failed): void {
    this.#programOf(run)?.endProgram(now, end);
  }

  nextId(): number {
    return this.#operations.nextId();
  }

  startPart(now: Instant, part: CoordinatorOperation): void {
    this.#add(now, part);
    part.start(now);
  }

  #programOf(run: number): ProgramPlan | undefined {
    const plan = planOf(this.#operations.get(run));
    return plan instanceof ProgramPlan ? plan : undefined;
  }

  /**
   * Coordinates a request of this node's own, which is neither forwarded nor stalled. `context`
   * replaces the sealed context of a client. `onOutcome` may be called before this returns, and
   * must not start another request.
   */
  requestInternal(now: Instant, request: ClientRequest, own: OwnFields): void {
    this.#requestOwn(now, { ...request, forwarded: true }, { ...own, skipsStall: true });
  }

  /** Like `requestInternal`, for a request that goes to its leader like that of a client. */
  requestStep(now: Instant, request: ClientRequest, onOutcome: OwnFields["onOutcome"]): void {
    this.#requestOwn(now, request, { context: undefined, onOutcome });
  }

  #requestOwn(now: Instant, request: ClientRequest, own: OwnFields): void {
    const { onOutcome } = own;
    const rowId = { partition: this.layout().partitioner.of(request.key), key: request.key };
    const checked = admit(this, now, request, rowId, undefined);
    if ("kind" in checked) return onOutcome(now, checked);
    const operation = this.#router.operationFor(now, { ...checked, ...own }, false);
    if ("kind" in operation) return onOutcome(now, operation);
    this.#count(operation.admitted);
    this.#add(now, operation);
    operation.start(now);
  }

  #count(span: RequestSpan): void {
    this.capacity.onAdmitted(span);
    this.#openBytes += span.bytes;
  }

  /** Held requests and the reads of writes can exceed the limit. Completed requests then end. */
  makeRoom(now: Instant): void {
    if (this.#operations.size + this.#heldRequests() < this.config.inFlightMax * 3) return;
    for (const id of this.#operations.ids()) {
      const operation = this.#operations.get(id);
      if (operation?.hasResponded) operation.stopWaiting(now);
    }
  }

  #add(now: Instant, operation: CoordinatorOperation): void {
    this.makeRoom(now);
    this.#operations.set(operation.admitted.id, operation);
  }

  /**
   * Abandons requests whose clients are gone. Forwarded requests continue, as the forwarder waits.
   */
  abandon(now: Instant, requests: ReadonlySet<number>): void {
    for (const id of this.#operations.ids()) {
      const operation = this.#operations.get(id);
      if (operation === undefined || operation.hasResponded) continue;
      const { forwarder, request, onOutcome } = operation.admitted;
      if (onOutcome !== undefined) continue;
      if (forwarder === undefined && requests.has(request.id)) operation.abandon(now);
    }
  }

  onWriteAck(now: Instant, from: NodeId, id: number): void {
    const operation = this.#operations.get(id);
    const replica = operation?.admitted.writeReplicas.indexOf(from) ?? -1;
    if (replica >= 0) operation!.onWriteAck(now, replica);
    else this.#operationOf(from, id)?.onHintAck(now, from);
  }

  onConflictAck(now: Instant, from: NodeId, id: number, seen: CausalContext): void {
    const operation = this.#operations.get(id);
    if (operation instanceof PutOperation) operation.onConflict(seen);
    this.onWriteAck(now, from, id);
  }

  onDigestMatch(now: Instant, from: NodeId, id: number): void {
    const operation = this.#operations.get(id);
    const replica = operation?.admitted.replicas.indexOf(from) ?? -1;
    if (replica >= 0) operation!.onDigestMatch(now, replica);
    else this.#dropLateReply(from);
  }

  onReadResponse(now: Instant, from: NodeId, response: ReadResponse): void {
    const operation = this.#operationOf(from, response.id);
    if (operation === undefined) return;
    const replica = operation.admitted.replicas.indexOf(from);
    if (replica >= 0) operation.onReadResponse(now, replica, response);
    else operation.onHintReadResponse(now, from, response.record);
  }

  onRejected(now: Instant, from: NodeId, id: number, reason: RejectReason): void {
    const operation = this.#operationOf(from, id);
    if (operation === undefined) return;
    const replica = operation.admitted.writeReplicas.indexOf(from);
    if (replica >= 0) operation.onRejected(now, replica, reason);
    else operation.onFallbackRejected(now, from, reason);
  }

  onPong(now: Instant, from: NodeId, id: number): void {
    if (this.silence.onPong(now, from, id)) return;
    const operation = this.#operationOf(from, id);
    const replica = operation?.admitted.replicas.indexOf(from) ?? -1;
    if (replica >= 0) operation?.onPong(now, replica);
  }

  onForwardResponse(now: Instant, from: NodeId, response: ForwardResponse): void {
    this.silence.onResponse(from);
    const operation = this.#operations.get(response.id);
    if (operation === undefined) return this.#dropLateReply(from);
    operation.onForwardResponse(now, from, response);
  }

  /** Returns the start of the oldest open write that each replica has not acknowledged. */
  unacknowledgedSince(): ReadonlyMap<NodeId, Instant> {
    const oldest = new Map<NodeId, Instant>();
    for (const id of this.#operations.ids()) {
      const { admitted, unacknowledged } = this.#operations.get(id)!;
      const { runsAt, writeReplicas } = admitted;
      for (const [replica, node] of writeReplicas.entries()) {
        if ((unacknowledged & (1 << replica)) === 0) continue;
        oldest.set(node, Math.min(oldest.get(node) ?? runsAt, runsAt));
      }
    }
    return oldest;
  }

  hasWritesOf(bucket: string): boolean {
    for (const id of this.#operations.ids()) {
      const { key, operation } = this.#operations.get(id)!.admitted.request;
      if (!isReadOnly(operation) && bucketOf(key) === bucket) return true;
    }
    return false;
  }

  onConnected(now: Instant, peer: NodeId): void {
    this.silence.onConnected(now, peer);
  }

  /** Notifies all open operations that this peer will not respond. */
  onPeerLost(now: Instant, peer: NodeId): void {
    // One operation may close another, so look each one up again.
    for (const id of this.#operations.ids()) this.#operations.get(id)?.onPeerLost(now, peer);
  }

  /** Moves the operations from before this GC epoch to the current one, and returns their keys. */
  renewBefore(gcEpoch: number): readonly HeldKeys[] {
    const held: HeldKeys[] = [];
    for (const id of this.#operations.ids()) {
      const operation = this.#operations.get(id)!;
      const { admitted } = operation;
      if (admitted.gcEpoch >= gcEpoch) continue;
      held.push({ partition: admitted.rowId.partition, keys: operation.heldKeys });
      admitted.gcEpoch = this.gcEpoch();
    }
    return held;
  }

  /**
   * Handles a layout change. If a partition has new replicas, or its move to new owners has
   * advanced, its pending operations are rerouted, because replicas reject messages with the old
   * epoch.
   */
  onLayout(now: Instant): void {
    const layout = this.layout();
    for (const id of this.#operations.ids()) {
      const operation = this.#operations.get(id);
      if (operation === undefined) continue;
      const { rowId, epoch } = operation.admitted;
      if (epoch === layout.epochOf(rowId.partition)) continue;
      if (operation.hasResponded) operation.stopWaiting(now);
      else if (operation.isOutdated) this.restart(now, id);
    }
  }

  restart(now: Instant, id: number, changes?: RequestChanges): void {
    const before = this.#operations.get(id)!;
    const { request } = before.admitted;
    const hasWritten = before instanceof PutOperation && before.hasWritten;
    const replicaSet = readmit(this, before.admitted, hasWritten);
    before.retire(now);
    before.admitted.timer.begin(now, "queue");
    if ("kind" in replicaSet) {
      const outcome = before instanceof PutOperation ? before.abort(now, replicaSet) : replicaSet;
      return this.#fail(now, { ...before.admitted, ...changes }, outcome);
    }
    const routing = { id: this.nextId(), runsHere: false };
    const admitted = { ...before.admitted, ...replicaSet, ...routing, ...changes };
    if (changes?.isInDoubt) {
      admitted.request = withCallId(request, { ...request.call!, isResent: true });
    }
    const operation = hasWritten
      ? WriteOperation.continuing(before, admitted)
      : this.#router.operationFor(now, admitted, false);
    if ("kind" in operation) return this.#fail(now, admitted, operation);
    this.#openBytes += admitted.bytes;
    this.#operations.set(admitted.id, operation);
    operation.start(now);
  }

  close(id: number): void {
    const operation = this.#operations.take(id);
    assert(operation !== undefined, "operation {} was closed twice", id);
    this.#openBytes -= operation.admitted.bytes;
  }

  onResponded(now: Instant, request: RequestSpan, timing: RequestTiming): void {
    this.capacity.onResponded(now, request, timing);
  }

  #fail(now: Instant, admitted: AdmittedRequest, failure: Failed): void {
    const outcome = failureFor(admitted, failure);
    this.onResponded(now, admitted, admitted.timer.timing);
    if (admitted.onOutcome !== undefined) return admitted.onOutcome(now, outcome);
    this.#reject(admitted.request, admitted.forwarder, outcome, admitted.timer.timing);
  }

  #reject(
    request: ClientRequest,
    forwarder: NodeId | undefined,
    outcome: Failed,
    timing = NO_WAITS,
  ): void {
    const { operation, key, traceparent } = request;
    if ((forwarder === undefined || !isPeerStep(request)) && !wouldWait(request, outcome)) {
      this.effects.emit({
        kind: "request-finished",
        operation,
        key,
        outcome: outcome.code,
        elapsedMs: 0,
        needed: 0,
        replicaCount: 0,
        isForwarded: false,
        traceparent,
      });
    }
    if (forwarder === undefined) this.effects.reply(request.id, outcome, timing);
    else this.effects.send(forwarder, forwardResponse(request.id, outcome, timing));
  }

  /** Returns the operation for a response. Drops the response if its ID or sender is unexpected. */
  #operationOf(from: NodeId, id: number): CoordinatorOperation | undefined {
    const operation = this.#operations.get(id);
    if (operation !== undefined) {
      const { writeReplicas } = operation.admitted;
      if (writeReplicas.includes(from) || operation.hasFallback(from)) return operation;
    }
    this.#dropLateReply(from);
    return undefined;
  }

  /** Drops a late response, which still shows that the peer is responsive. */
  #dropLateReply(from: NodeId): void {
    this.liveness.onLateResponse(from);
    this.effects.emit({ kind: "message-dropped", from, reason: "unknown-id" });
  }
}

function planOf(operation: CoordinatorOperation | undefined): Plan | undefined {
  const hasPlan = operation instanceof WriteOperation || operation instanceof LinearizableOperation;
  const plan = hasPlan ? operation.plan : undefined;
  return plan instanceof UniquePlan ? plan.plan : plan;
}
