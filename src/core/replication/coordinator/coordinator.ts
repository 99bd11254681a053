/**
 * The coordinator of client requests. It admits each request, starts an operation for it, and
 * routes replica responses to that operation.
 *
 * Admission rejects a request before it can have any effect. A request that is malformed, requires
 * more replicas than exist, or would exceed the node's limits fails immediately and leaves no
 * state.
 */
import { assert } from "../../base/assert.ts";
import type { BackgroundScheduler } from "../../base/background-scheduler.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import { IdTable } from "../../base/id-table.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { RatioBudget } from "../../base/ratio-budget.ts";
import type { SipKey } from "../../base/hashes/siphash.ts";
import type { WallTime } from "../../base/wall-time.ts";
import { type CommandCall, NAMED_PARTS_MAX } from "../../commands/command.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import { CONTEXT_ENTRIES_MAX, openContext } from "../../model/causality/sealed-context.ts";
import { Fallbacks } from "../../model/ring/fallbacks.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import type { Effects } from "../../protocol/effects.ts";
import {
  type ForwarderDigest,
  type ReplicationMessage,
  type RejectReason,
  forwardResponse,
  type ReadResponse,
  type Forwarded,
  type ForwardResponse,
} from "../../protocol/messages.ts";
import { type Failed, type LocalValue, failed, type Outcome } from "../../protocol/outcomes.ts";
import { NO_WAITS } from "../../protocol/request-timing.ts";
import {
  type ClientRequest,
  commandRequest,
  isReadOnly,
  type Level,
  TTL_MS_MAX,
  withCallId,
} from "../../protocol/requests.ts";
import { checkBody } from "../../protocol/request-body.ts";
import { excessValueBytes, inputSizeOf, payloadBytes } from "../../protocol/request-size.ts";
import { checkMoveFence } from "./log/calls.ts";
import { BatchPlan } from "./plans/batch-plan.ts";
import { checkKind, rulesOf, withBucketDefaults } from "./routing/bucket-rules.ts";
import { CollectionRead } from "./reads/collection-read.ts";
import type {
  RequestSpan,
  CoordinatorEnv,
  Liveness,
  LocalCollections,
  LocalHints,
  LocalJournals,
  LocalReplica,
  LocalSizeLimits,
  LocalUniqueIndexes,
  RowId,
  RequestChanges,
} from "./env.ts";
import { isCollectionQuery, isLarge } from "./plans/local-rows.ts";
import { CommandGroups, Follower } from "./plans/command-group.ts";
import { CommandPlan } from "./plans/command-plan.ts";
import { OpenKeys } from "./plans/open-keys.ts";
import type { Plan } from "./plans/plan.ts";
import { RUN_AGAIN, ProgramPlan } from "./plans/program-plan.ts";
import { PlanQueues } from "./plans/plan-queues.ts";
import { timeoutMsOf } from "./request-timeout.ts";
import { DeferredRequest } from "./routing/deferred-request.ts";
import { CoordinatorFastPath, FastRequest } from "./dynamo/fast-path.ts";
import { canConflict, firstResponsive, ForwardOperation } from "./routing/forward.ts";
import { InFlightLimit } from "./in-flight-limit.ts";
import { type AdmittedRequest, type CoordinatorOperation, failureFor } from "./operation.ts";
import { closedBucket, needsCoordinator, resolveReplicaSet } from "./routing/replica-set.ts";
import { bucketOf, isKeyspace, type Key, kindOf } from "../../model/ring/key.ts";
import { checkRangePrefix } from "../../protocol/range.ts";
import { getLocally } from "./reads/local-get.ts";
import { RangeOperation } from "./reads/range.ts";
import { RequestTimer } from "./request-timer.ts";
import { GetOperation } from "./dynamo/get.ts";
import { SilentPeers } from "./routing/silence.ts";
import { StalledWrite } from "./routing/stalled-write.ts";
import type {
  ListedKeys,
  ListQuery,
  ProgramEnd,
  ProgramReply,
} from "../../protocol/transaction.ts";
import { NAMED_LEVELS_TEXT } from "../../model/ring/level.ts";
import { Turns } from "./plans/turns.ts";
import { UniquePlan } from "./plans/unique-plan.ts";
import { ValuePlan } from "./plans/value-plan.ts";
import { WriteOperation } from "./dynamo/put.ts";
import type { LocalLogs } from "./log/log-term.ts";
import type { Subsystem } from "../../protocol/subsystem.ts";
import type { PendingRows } from "./log/pending-rows.ts";
import { LinearizableOperation } from "./log/linearizable.ts";
import { NO_READS } from "./plans/prepare.ts";
import { ReadPlan } from "./plans/read-plan.ts";

/** The members of `CoordinatorEnv` that the coordinator does not implement itself. */
export interface CoordinatorDeps extends Omit<
  CoordinatorEnv,
  | "fallbacks"
  | "hedges"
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
  | "hasStoredAllWrites"
> {
  /** The number of requests that the node holds back. They count toward the in-flight limit. */
  readonly heldRequests: () => number;
  readonly checkSpace: ((request: ClientRequest) => Failed | undefined) | undefined;
  readonly random: Random;
  readonly scheduler: BackgroundScheduler;
}

/** The burst size of the hedge budget: the hedges available when a replica starts to stall. */
const HEDGES_MAX = 20;

export class Coordinator implements Subsystem, CoordinatorEnv {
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
  readonly logs: LocalLogs;
  readonly pending: PendingRows;
  readonly sizeLimits: LocalSizeLimits;
  readonly collections: LocalCollections;
  readonly fallbacks: Fallbacks = new Fallbacks();
  readonly deadlines: DeadlineWheel;
  readonly hedges: RatioBudget;
  readonly layout: () => Layout;
  readonly wall: WallTime;
  readonly gcEpoch: () => number;
  readonly oldestGcEpoch: () => number;
  readonly mayRepair: (now: Instant) => boolean;
  readonly onSlowPong: CoordinatorEnv["onSlowPong"];
  readonly mayBeBehind: () => boolean;
  readonly isRefilling: (partition: number) => boolean;
  readonly inputSource: () => NodeId | undefined;
  readonly openKeys: OpenKeys = new OpenKeys();
  readonly silence: SilentPeers = new SilentPeers(this);
  readonly programs: PlanQueues = new PlanQueues();
  readonly turns: Turns = new Turns();
  readonly groups: CommandGroups = new CommandGroups(this);
  readonly #operations: IdTable<CoordinatorOperation | FastRequest>;
  readonly #fastPath: CoordinatorFastPath;
  readonly #limit: InFlightLimit;
  readonly #heldRequests: () => number;
  readonly #checkSpace: CoordinatorDeps["checkSpace"];
  readonly #scheduler: BackgroundScheduler;
  #inFlight = 0;
  #inFlightBytes = 0;
  /**
   * The bytes of all open operations, including those that have responded and await late replicas.
   */
  #openBytes = 0;
  /** The writes that are waiting in a write stall. */
  #stalled = 0;
  #stalledBytes = 0;
  /** When a request was last refused because of the limits on requests in flight. */
  refusedAt: Instant = Number.NEGATIVE_INFINITY;
  /** When the disk last rejected a write, or a damaged row was replaced. */
  rowsLostAt: Instant = Number.NEGATIVE_INFINITY;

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
    this.oldestGcEpoch = deps.oldestGcEpoch;
    this.onSlowPong = deps.onSlowPong;
    this.mayRepair = deps.mayRepair;
    this.isRefilling = deps.isRefilling;
    this.mayBeBehind = deps.mayBeBehind;
    this.inputSource = deps.inputSource;
    this.#checkSpace = deps.checkSpace;
    this.#scheduler = deps.scheduler;
    this.#heldRequests = deps.heldRequests;
    this.#limit = new InFlightLimit(deps.config.inFlightMax);
    // Responses may arrive after a restart. A random 48-bit start keeps the IDs of two boots apart.
    const start = deps.random.next() * 0x1_0000 + deps.random.integer(0x1_0000);
    this.#operations = new IdTable(start);
    this.#fastPath = new CoordinatorFastPath(this, {
      admit: (now, request, bytes, timeoutMs) => this.#admitFast(now, request, bytes, timeoutMs),
      add: (fast) => {
        this.#count(fast);
        this.#operations.set(fast.id, fast);
      },
      replace: (operation) => {
        this.#operations.take(operation.admitted.id);
        this.#operations.set(operation.admitted.id, operation);
      },
    });
  }

  /** The number of requests that have no response yet. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** The number of open operations, including those that have responded and await late replicas. */
  get openCount(): number {
    return this.#operations.size;
  }

  /** Call this after `config` has changed. */
  onReconfigured(): void {
    this.#limit.setMax(this.config.inFlightMax);
  }

  /** The current adaptive limit on requests in flight. */
  inFlightLimit(now: Instant): number {
    return this.#limit.valueAt(now);
  }

  /** Whether the limit on requests in flight admits one more with the default timeout. */
  hasCapacity(now: Instant, timeoutMs = 0): boolean {
    const count = this.#inFlight + this.#heldRequests();
    return this.#limit.admits(now, count, timeoutMs || this.config.requestTimeoutMs);
  }

  /** The number of further requests that fit the limit on requests in flight. */
  get freeCapacity(): number {
    return this.#limit.value - this.#inFlight - this.#heldRequests();
  }

  /** The recent mean request latency. */
  get latencyMs(): number {
    return this.#limit.latencyMs;
  }

  get bestLatencyMs(): number {
    return this.#limit.bestMs;
  }

  get isBusy(): boolean {
    return this.#exceedsHalfOfLimit(this.#inFlight, this.#inFlightBytes);
  }

  get hasTooManyOpen(): boolean {
    const { inFlightMax, inFlightBytesMax } = this.config;
    return this.#operations.size > inFlightMax * 2 || this.#openBytes > inFlightBytesMax;
  }

  /** Starts requests that arrived together. Plain gets and puts take the fast path. */
  requestBatch(now: Instant, requests: readonly ClientRequest[]): void {
    this.#fastPath.start(now, requests, (request) => this.request(now, request, undefined));
  }

  /** Like `requestBatch`, for requests that peers have forwarded. */
  forwardedBatch(now: Instant, batch: readonly Forwarded[]): void {
    const start = (request: ClientRequest, at: number): void =>
      this.request(now, request, batch[at]!.from, batch[at]!.digest);
    const [requests, forwarders] = [
      batch.map(({ request }) => request),
      batch.map(({ from }) => from),
    ];
    this.#fastPath.start(now, requests, start, forwarders);
  }

  /**
   * Runs a get without options that needs only the local row. Returns its value, null if there is
   * no row, or undefined if the get must be submitted as a request.
   */
  readLocal(now: Instant, rowId: RowId): LocalValue {
    const isLocal = this.layout().catalogue.rulesOf(rowId.key).isLinearizable
      ? this.#isFinal(rowId)
      : this.#fastPath.isReadQuorum(rowId);
    const found = isLocal ? getLocally(now, this, rowId) : undefined;
    return found && found.value;
  }

  /** A get must not overtake an open write of its key. */
  #isFinal({ partition, key }: RowId): boolean {
    return this.logs.isFinal(partition, key) && !this.openKeys.has(key) && !this.groups.has(key);
  }

  /** Like `readLocal`, for a submitted get of a linearizable bucket. Returns whether it responds. */
  #respondLocally(now: Instant, request: ClientRequest): boolean {
    const { operation, ignoresContext, timeoutMs, traceparent, key } = request;
    if (operation !== "get" || !ignoresContext || timeoutMs !== 0 || traceparent !== "")
      return false;
    const layout = this.layout();
    if (layout.ownersEach > 1) return false;
    const rules = rulesOf(layout, request);
    if (!rules.isLinearizable || checkKind(request, rules) !== undefined) return false;
    const rowId = { partition: layout.partitioner.of(key), key };
    const value = this.#isFinal(rowId) ? getLocally(now, this, rowId) : undefined;
    if (value === undefined) return false;
    const receipt = {
      coordinator: this.self,
      epoch: layout.epochOf(rowId.partition),
      needed: 1,
      answered: 1,
      stored: 1,
      hinted: 0,
      siblings: value === null ? 0 : 1,
      sequence: this.logs.termOf(rowId.partition)!.token,
    };
    const outcome: Outcome =
      value === null
        ? { kind: "not-found", context: EMPTY_BYTES, receipt }
        : { kind: "found", siblings: [value], context: EMPTY_BYTES, receipt };
    this.effects.reply(request.id, outcome, NO_WAITS);
    return true;
  }

  request(
    now: Instant,
    request: ClientRequest,
    forwarder: NodeId | undefined,
    digest?: ForwarderDigest,
  ): void {
    if (forwarder === undefined && this.#respondLocally(now, request)) return;
    const admitted = this.#admit(now, request, forwarder, digest);
    if ("kind" in admitted) return this.#reject(request, forwarder, admitted);
    const operation = this.#operationFor(now, admitted, true);
    if ("kind" in operation) return this.#reject(request, forwarder, operation);
    this.#count(operation.admitted);
    this.#add(now, operation);
    if (!(operation instanceof Follower)) this.groups.flushBefore(now, request);
    if (planOf(operation) === undefined || !this.groups.begin(operation)) operation.start(now);
  }

  /** Rejects a request that has waited in vain for its rows or for the layout. */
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
  ): ProgramReply | Failed {
    const plan = this.#programOf(run);
    if (plan === undefined) return RUN_AGAIN;
    const { parts, bytes } = inputSizeOf(call);
    const fits = parts <= NAMED_PARTS_MAX && bytes <= this.config.valueBytesMax;
    const excess = fits ? undefined : this.#checkLimits(commandRequest(key, call));
    return excess ?? plan.call(now, wallMs, key, call);
  }

  listKeys(run: number, wallMs: number, query: ListQuery): ListedKeys | Failed {
    return this.#programOf(run)?.listKeys(wallMs, query) ?? RUN_AGAIN;
  }

  endProgram(now: Instant, run: number, end: ProgramEnd | Failed): void {
    this.#programOf(run)?.endProgram(now, end);
  }

  hasStoredAllWrites(now: Instant): boolean {
    return now >= this.rowsLostAt + this.config.requestTimeoutMsMax;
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

  /** Returns the failure of a write, its stall, or undefined if it may run at once. */
  #checkWrite(
    now: Instant,
    admitted: AdmittedRequest,
    delayMs: number,
  ): Failed | StalledWrite | undefined {
    const { request, rowId, bytes } = admitted;
    const limit = this.sizeLimits.ofWrite(request);
    // A resent write may have filled the bucket itself. Its commit is checked in any case.
    const excess = request.call?.isResent ? undefined : limit?.check(request, rowId.partition);
    if (excess !== undefined) return excess;
    const mustWait = delayMs > 0 || limit?.mustWait(request) === true;
    if (!mustWait) return undefined;
    // Waiting writes must leave capacity for reads.
    const isFull = this.#exceedsHalfOfLimit(this.#stalled, this.#stalledBytes);
    if (isFull || !StalledWrite.canWait(admitted, delayMs)) {
      return StalledWrite.rejection(this.self, delayMs);
    }
    this.#stalled++;
    this.#stalledBytes += bytes;
    return new StalledWrite(this, { ...admitted, runsAt: now + delayMs });
  }

  /**
   * Coordinates a request of this node's own, which is neither forwarded nor stalled. `context`
   * replaces the sealed context of a client. `onOutcome` may be called before this returns, and
   * must not start another request.
   */
  requestInternal(
    now: Instant,
    request: ClientRequest,
    own: Pick<AdmittedRequest, "context" | "isWanted"> &
      Required<Pick<AdmittedRequest, "onOutcome">>,
  ): void {
    const { onOutcome } = own;
    const checked = this.#admit(now, { ...request, forwarded: true }, undefined);
    if ("kind" in checked) return onOutcome(now, checked);
    const operation = this.#operationFor(now, { ...checked, ...own, skipsStall: true }, false);
    if ("kind" in operation) return onOutcome(now, operation);
    this.#count(operation.admitted);
    this.#add(now, operation);
    operation.start(now);
  }

  #count({ bytes }: RequestSpan): void {
    this.#limit.onAdmitted(++this.#inFlight);
    this.#inFlightBytes += bytes;
    this.#openBytes += bytes;
  }

  #admitFast(
    now: Instant,
    request: ClientRequest,
    bytes: number,
    timeoutMs: number,
  ): number | undefined {
    if (this.#checkLimits(request) !== undefined || this.hasTooManyOpen) return undefined;
    if (!this.hasCapacity(now, timeoutMs) || this.groups.has(request.key)) return undefined;
    if (this.#inFlightBytes + bytes > this.config.inFlightBytesMax) return undefined;
    if (request.operation === "put" && this.#scheduler.isStallingWrites(now)) return undefined;
    return this.#operations.nextId();
  }

  /** Returns the operation with this ID. A request in the fast path is promoted to one. */
  #operation(now: Instant, id: number): CoordinatorOperation | undefined {
    const open = this.#operations.get(id);
    return open instanceof FastRequest ? this.#fastPath.promote(now, open) : open;
  }

  /** Held requests and the reads of writes can exceed the limit. Completed requests then end. */
  makeRoom(now: Instant): void {
    if (this.#operations.size + this.#heldRequests() < this.config.inFlightMax * 3) return;
    for (const id of this.#operations.ids()) {
      if (this.#operations.get(id)?.hasResponded) this.#operation(now, id)!.stopWaiting(now);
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
      const open = this.#operations.get(id);
      if (open === undefined || open.hasResponded) continue;
      if (open instanceof FastRequest && !requests.has(open.request.id)) continue;
      const operation = this.#operation(now, id)!;
      const { forwarder, request, onOutcome } = operation.admitted;
      if (onOutcome !== undefined) continue;
      if (forwarder === undefined && requests.has(request.id)) operation.abandon(now);
    }
  }

  onWriteAck(now: Instant, from: NodeId, id: number): void {
    const open = this.#operations.get(id);
    if (open instanceof FastRequest && open.isWrite) return this.#fastPath.onAck(now, from, open);
    const operation = this.#operationOf(now, from, id);
    if (operation === undefined) return;
    const replica = operation.admitted.writeReplicas.indexOf(from);
    if (replica >= 0) operation.onWriteAck(now, replica);
    else operation.onHintAck(now, from);
  }

  onConflictAck(now: Instant, from: NodeId, id: number): void {
    const operation = this.#operation(now, id);
    if (operation instanceof WriteOperation) operation.onConflict();
    this.onWriteAck(now, from, id);
  }

  onDigestMatch(now: Instant, from: NodeId, id: number): void {
    const open = this.#operations.get(id);
    if (open instanceof FastRequest && !open.isWrite) return this.#fastPath.onAck(now, from, open);
    const operation = this.#operationOf(now, from, id);
    const replica = operation?.admitted.replicas.indexOf(from) ?? -1;
    if (replica >= 0) operation?.onDigestMatch(now, replica);
  }

  onReadResponse(now: Instant, from: NodeId, response: ReadResponse): void {
    const operation = this.#operationOf(now, from, response.id);
    if (operation === undefined) return;
    const replica = operation.admitted.replicas.indexOf(from);
    if (replica >= 0) operation.onReadResponse(now, replica, response);
    else operation.onHintReadResponse(now, from, response.record);
  }

  onRejected(now: Instant, from: NodeId, id: number, reason: RejectReason): void {
    const operation = this.#operationOf(now, from, id);
    if (operation === undefined) return;
    const replica = operation.admitted.writeReplicas.indexOf(from);
    if (replica >= 0) operation.onRejected(now, replica, reason);
    else operation.onFallbackRejected(now, from, reason);
  }

  onPong(now: Instant, from: NodeId, id: number): void {
    if (this.silence.onPong(now, from, id)) return;
    const operation = this.#operationOf(now, from, id);
    const replica = operation?.admitted.replicas.indexOf(from) ?? -1;
    if (replica >= 0) operation?.onPong(now, replica);
  }

  onForwardResponse(now: Instant, from: NodeId, response: ForwardResponse): void {
    this.silence.onResponse(from);
    const operation = this.#operation(now, response.id);
    if (operation === undefined) return this.#dropLateReply(from);
    operation.onForwardResponse(now, from, response);
  }

  /** Returns the start of the oldest open write that each replica has not acknowledged. */
  unacknowledgedSince(): ReadonlyMap<NodeId, Instant> {
    const oldest = new Map<NodeId, Instant>();
    for (const id of this.#operations.ids()) {
      const open = this.#operations.get(id)!;
      const { runsAt } = open instanceof FastRequest ? open : open.admitted;
      const replicas =
        open instanceof FastRequest ? open.route.replicas : open.admitted.writeReplicas;
      const { unacknowledged } = open;
      for (const [replica, node] of replicas.entries()) {
        if ((unacknowledged & (1 << replica)) === 0) continue;
        oldest.set(node, Math.min(oldest.get(node) ?? runsAt, runsAt));
      }
    }
    return oldest;
  }

  hasWritesOf(bucket: string): boolean {
    for (const id of this.#operations.ids()) {
      const open = this.#operations.get(id)!;
      const { key, operation } = (open instanceof FastRequest ? open : open.admitted).request;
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
    for (const id of this.#operations.ids()) this.#operation(now, id)?.onPeerLost(now, peer);
  }

  /**
   * Expires operations from earlier GC epochs. They may hold values whose tombstones are collected.
   */
  abortBefore(now: Instant, gcEpoch: number): void {
    for (const id of this.#operations.ids()) {
      const operation = this.#operation(now, id);
      if (operation !== undefined && operation.admitted.gcEpoch < gcEpoch) operation.expire(now);
    }
  }

  /**
   * Handles a layout change. If a partition has new replicas, or its move to new owners has
   * advanced, its pending operations are rerouted, because replicas reject messages with the old
   * epoch.
   */
  onLayout(now: Instant): void {
    const layout = this.layout();
    for (const id of this.#operations.ids()) {
      const operation = this.#operation(now, id);
      if (operation === undefined) continue;
      const { rowId, epoch } = operation.admitted;
      if (epoch === layout.epochOf(rowId.partition)) continue;
      if (operation.hasResponded) operation.stopWaiting(now);
      else if (operation.isOutdated) this.restart(now, id);
    }
  }

  restart(now: Instant, id: number, changes?: RequestChanges): void {
    const before = this.#operation(now, id)!;
    const { request, rules, rowId } = before.admitted;
    const layout = this.layout();
    const isSameBucket =
      layout.partitioner.of(rowId.key) === rowId.partition &&
      rulesOf(layout, request).isLinearizable === rules.isLinearizable;
    const replicaSet = isSameBucket
      ? resolveReplicaSet(layout, rowId.partition, request, rules, this)
      : failed("NOT_OWNER", "the bucket has moved, or has changed its kind; repeat the request");
    before.retire(now);
    before.admitted.timer.begin(now, "queue");
    if ("kind" in replicaSet) {
      const outcome = before instanceof WriteOperation ? before.abort(now, replicaSet) : replicaSet;
      return this.#fail(now, { ...before.admitted, ...changes }, outcome);
    }
    const routing = {
      id: this.nextId(),
      runsHere: false,
      passesOn: false,
      asksLater: false,
    };
    const admitted = { ...before.admitted, ...replicaSet, ...routing, ...changes };
    if (changes?.isInDoubt) {
      admitted.request = withCallId(request, { ...request.call!, isResent: true });
    }
    const successor = before.successor(admitted);
    if (successor === undefined) {
      admitted.followers?.dissolve(admitted.isInDoubt === true);
      admitted.followers = undefined;
    }
    const operation = successor ?? this.#operationFor(now, admitted, false);
    if ("kind" in operation) return this.#fail(now, admitted, operation);
    this.#openBytes += admitted.bytes;
    this.#operations.set(admitted.id, operation);
    operation.start(now);
  }

  close(id: number): void {
    const operation = this.#take(id);
    assert(operation !== undefined, "operation {} was closed twice", id);
    this.#openBytes -=
      operation instanceof FastRequest ? operation.bytes : operation.admitted.bytes;
  }

  onResponded(now: Instant, { runsAt, deadlineAt, bytes }: RequestSpan): void {
    this.#inFlight--;
    this.#inFlightBytes -= bytes;
    // An immediate rejection is not a latency sample, and neither is the wait in a write stall.
    if (now > runsAt) this.#limit.onCompleted(now, now - runsAt, deadlineAt - runsAt);
    assert(
      this.#inFlight >= 0 && this.#inFlightBytes >= 0,
      "the coordinator has counted more responses than requests",
    );
  }

  #exceedsHalfOfLimit(requests: number, bytes: number): boolean {
    return requests * 2 > this.#limit.value || bytes * 2 > this.config.inFlightBytesMax;
  }

  #take(id: number): CoordinatorOperation | FastRequest | undefined {
    const operation = this.#operations.take(id);
    if (operation instanceof StalledWrite) {
      this.#stalled--;
      this.#stalledBytes -= operation.admitted.bytes;
    }
    return operation;
  }

  #fail(now: Instant, admitted: AdmittedRequest, failure: Failed): void {
    const outcome = failureFor(admitted, failure);
    this.onResponded(now, admitted);
    if (admitted.onOutcome !== undefined) return admitted.onOutcome(now, outcome);
    this.#reject(admitted.request, admitted.forwarder, outcome, admitted.timer.timing);
    admitted.followers?.end(now, outcome);
  }

  /** A new write counts toward the write stall. One that restarts waits only for eviction. */
  #operationFor(
    now: Instant,
    admitted: AdmittedRequest,
    isNew: boolean,
  ): CoordinatorOperation | Failed {
    const { request, replicas, epoch } = admitted;
    if (!replicas.includes(this.self)) {
      if (!request.forwarded) return new ForwardOperation(this, admitted);
      return failed(
        "NOT_OWNER",
        `${this.self} is not a replica of this key at layout epoch ${epoch}`,
      );
    }
    const { isLinearizable } = admitted.rules;
    const passedOn = isLinearizable
      ? this.#routeToLeader(now, admitted)
      : this.#shouldForward(now, admitted)
        ? admitted
        : undefined;
    if (passedOn !== undefined) return new ForwardOperation(this, passedOn);
    if (!isReadOnly(request.operation) && admitted.skipsStall !== true) {
      const stall = this.#checkWrite(now, admitted, isNew ? this.#scheduler.writeDelayMs(now) : 0);
      if (stall !== undefined && "kind" in stall) return stall;
      if (isNew) this.#scheduler.onClientWrite(now, admitted.bytes);
      if (stall !== undefined) return stall;
    }
    const follower = isNew ? this.groups.follow(admitted) : undefined;
    if (follower !== undefined) return follower;
    if (isLinearizable) return new LinearizableOperation(this, admitted, this.#planFor(admitted));
    if (isReadOnly(request.operation)) return this.#readFor(now, admitted);
    const plan = this.#planFor(admitted);
    return new WriteOperation(this, admitted, { plan, sent: undefined, hasCommitted: false });
  }

  /** Returns the request to forward, unless this replica should lead the partition's log. */
  #routeToLeader(now: Instant, admitted: AdmittedRequest): AdmittedRequest | undefined {
    if (admitted.runsHere === true || admitted.onOutcome !== undefined) return undefined;
    if (!this.logs.shouldLead(now, admitted.rowId.partition))
      return { ...admitted, passesOn: true };
    if (!this.#isFirstResponsive(admitted)) return admitted;
    return this.needsSecondView(admitted) ? { ...admitted, asksLater: true } : undefined;
  }

  #readFor(now: Instant, admitted: AdmittedRequest): CoordinatorOperation {
    const { request, rowId, readNeeded, needsIndex } = admitted;
    if (readNeeded === 1 && this.mayBeBehind()) return new DeferredRequest(this, admitted);
    if (request.operation === "range") return new RangeOperation(this, admitted);
    if (needsIndex || (isCollectionQuery(request) && isLarge(now, this, rowId))) {
      return new CollectionRead(this, admitted);
    }
    return new GetOperation(this, admitted);
  }

  #planFor(admitted: AdmittedRequest): Plan {
    const { request } = admitted;
    if (isReadOnly(request.operation)) return new ReadPlan(admitted);
    // A resent write may have run already, so only its plan may refuse it for lack of space.
    const refusal = request.call?.isResent ? this.#checkSpace?.(request) : undefined;
    if (refusal !== undefined) {
      return { reads: () => NO_READS, writes: () => [], run: () => refusal };
    }
    return UniquePlan.around(this.#writePlanFor(admitted), request, this.layout().catalogue);
  }

  #writePlanFor(admitted: AdmittedRequest): Plan {
    const { operation } = admitted.request;
    if (operation === "transaction") return new ProgramPlan(this.programs);
    if (operation === "batch") return new BatchPlan(this, admitted);
    const isMutation = operation === "mutate" || (operation === "delete" && !admitted.context);
    return isMutation ? new CommandPlan(admitted) : new ValuePlan(admitted);
  }

  /**
   * Whether this replica should forward a request to another one, for example because its own disk
   * is degraded. Only a put over a large collection may be forwarded a second time.
   */
  #shouldForward(now: Instant, admitted: AdmittedRequest): boolean {
    const { replicas, request, forwarder } = admitted;
    const { liveness, self } = this;
    if (admitted.runsHere === true) return false;
    // A node that passes a write on may have skipped the coordinator, which it cannot reach.
    if (request.declined !== 0 && canConflict(admitted)) return !this.#isFirstResponsive(admitted);
    // A node without the key could not know that the put needs the preferred coordinator.
    const isUnrouted =
      admitted.needsIndex && forwarder !== undefined && !replicas.includes(forwarder);
    if (request.forwarded && !(isUnrouted && request.operation === "put")) return false;
    // Only the preferred coordinator should hold the index of a large collection.
    const needsIndex =
      admitted.needsIndex ??
      (replicas[0] !== self && isCollectionQuery(request) && isLarge(now, this, admitted.rowId));
    const isOrdered = needsCoordinator(this.layout(), request, admitted.rules, admitted.readNeeded);
    if (needsIndex || isOrdered) return !this.#isFirstResponsive(admitted);
    if (!liveness.isDegraded(self)) return false;
    return coordinatorsOf(admitted).some((replica) => {
      return replica !== self && liveness.isConnected(replica) && liveness.isHealthy(replica);
    });
  }

  /**
   * Whether this node would take the log from an earlier replica that others may still reach. The
   * request then goes to a later replica, which relays it to that one, or sends it back.
   */
  needsSecondView(admitted: AdmittedRequest): boolean {
    const { request, forwarder, rowId } = admitted;
    const replicas = coordinatorsOf(admitted);
    const own = replicas.indexOf(this.self);
    if (own <= 0 || replicas.indexOf(forwarder!) > own) return false;
    if (this.logs.termOf(rowId.partition) !== undefined) return false;
    return replicas.slice(0, own).some((node) => {
      const hasDeclined = (request.declined & (1 << admitted.replicas.indexOf(node))) !== 0;
      return !hasDeclined && !this.liveness.isDown(node) && !this.liveness.isDegraded(node);
    });
  }

  #isFirstResponsive(admitted: AdmittedRequest): boolean {
    return firstResponsive(this, admitted, coordinatorsOf(admitted)) === this.self;
  }

  #admit(
    now: Instant,
    received: ClientRequest,
    forwarder: NodeId | undefined,
    forwarderDigest?: ForwarderDigest,
  ): AdmittedRequest | Failed {
    const { key } = received;
    const isInternal = received.forwarded && forwarder === undefined;
    const settings = isInternal ? undefined : this.layout().catalogue.of(key);
    const rules = rulesOf(this.layout(), received);
    const request = settings === undefined ? received : withBucketDefaults(received, settings);
    const partition = this.layout().partitioner.of(key);
    const bytes = key.length + payloadBytes(request) + request.context.length;
    const timeoutMs = timeoutMsOf(request, this.config);
    const problem = this.#checkOverload(now, bytes, timeoutMs) ?? this.#checkLimits(request);
    if (problem !== undefined) return problem;
    // A node that still has the former kind of a bucket has it closed, so the caller retries.
    const refusal = this.layout().catalogue.isClosed(key) ? closedBucket(key) : undefined;
    const mismatch = checkKind(request, rules);
    if (mismatch !== undefined) return refusal ?? mismatch;
    const replicaSet =
      checkMoveFence(this, request) ??
      resolveReplicaSet(this.layout(), partition, request, rules, this);
    if ("kind" in replicaSet) return replicaSet;
    const context = this.#openContext(request);
    if (context !== undefined && "kind" in context) return context;
    return {
      id: this.#operations.nextId(),
      request,
      received,
      rules,
      rowId: { partition, key },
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
      gcEpoch: this.gcEpoch(),
      context,
      forwarder,
      forwarderDigest,
      followers: undefined,
      startedAt: now,
      runsAt: now,
      deadlineAt: now + timeoutMs,
      bytes,
      timer: new RequestTimer(this, now),
    };
  }

  #checkOverload(now: Instant, bytes: number, timeoutMs: number): Failed | undefined {
    const { inFlightMax, inFlightBytesMax } = this.config;
    if (!this.hasCapacity(now, timeoutMs)) {
      const count = this.#inFlight + this.#heldRequests();
      const value = count >= inFlightMax ? inFlightMax : this.#limit.value;
      const limitText =
        value === inFlightMax
          ? `request.inFlightMax is ${value}`
          : `its limit is temporarily reduced from ${inFlightMax} (request.inFlightMax) to ` +
            `${value}, because more would not complete within the timeout of ${timeoutMs} ms`;
      const detail =
        `node ${this.self} is already coordinating ${count} requests for all of its ` +
        `clients, and ${limitText}`;
      return this.#overloaded(now, detail, value, count);
    }
    const after = this.#inFlightBytes + bytes;
    if (after <= inFlightBytesMax || this.#inFlight === 0) return undefined;
    const detail =
      `the concurrent requests of all clients of node ${this.self} would total ${after} bytes, ` +
      `but request.inFlightBytesMax is ${inFlightBytesMax}`;
    return this.#overloaded(now, detail, inFlightBytesMax, after);
  }

  #overloaded(now: Instant, detail: string, needed: number, got: number): Failed {
    this.refusedAt = now;
    this.#limit.onRejected();
    return failed("OVERLOADED", detail, { needed, got, retryAfterMs: this.#limit.retryAfterMs });
  }

  #checkLimits(request: ClientRequest): Failed | undefined {
    const { valueBytesMax, requestTimeoutMsMax } = this.config;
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
    return checkOperation(this.layout(), request) ?? checkTtl(request) ?? checkLevels(request);
  }

  #openContext(request: ClientRequest): CausalContext | Failed | undefined {
    if (request.context.length === 0) return undefined;
    const context = openContext(this.secret, request.key, request.context, CONTEXT_ENTRIES_MAX);
    if (context !== undefined) return context;
    const detail =
      "the context was not issued by this cluster for this key, or has more than " +
      `${CONTEXT_ENTRIES_MAX} entries`;
    return failed("CONTEXT_INVALID", detail);
  }

  #reject(
    request: ClientRequest,
    forwarder: NodeId | undefined,
    outcome: Failed,
    timing = NO_WAITS,
  ): void {
    const { operation, key, traceparent } = request;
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
    if (forwarder === undefined) this.effects.reply(request.id, outcome, timing);
    else this.effects.send(forwarder, forwardResponse(request.id, outcome, timing));
  }

  /** Returns the operation for a response. Drops the response if its ID or sender is unexpected. */
  #operationOf(now: Instant, from: NodeId, id: number): CoordinatorOperation | undefined {
    const operation = this.#operation(now, id);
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

function planOf(operation: CoordinatorOperation | FastRequest | undefined): Plan | undefined {
  const hasPlan = operation instanceof WriteOperation || operation instanceof LinearizableOperation;
  const plan = hasPlan ? operation.plan : undefined;
  return plan instanceof UniquePlan ? plan.plan : plan;
}

/** Returns the replicas that may coordinate the request, in preference order. */
function coordinatorsOf({ replicas, regions }: AdmittedRequest): readonly NodeId[] {
  if (regions === undefined) return replicas;
  return replicas.filter((_, replica) => (regions.coordinators & (1 << replica)) !== 0);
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

function problemOf(
  { partitioner }: Layout,
  { operation, key, session }: ClientRequest,
): string | undefined {
  const kind = kindOf(key);
  if (kind === "chunk") return "the key is a chunk of a collection; use the collection's key";
  const isPrefix = operation === "range" || (operation === "batch" && isKeyspace(key));
  const problem = isPrefix ? checkRangePrefix(partitioner, key) : undefined;
  if (problem !== undefined || operation !== "range") return problem;
  return session ? "a range does not support session; use quorum reads and writes" : undefined;
}
