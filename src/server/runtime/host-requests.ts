/**
 * The requests that a host has received and not answered yet.
 *
 *     run ─▶ gate ─▶ batch ─▶ node ─▶ reply ─▶ the connection, or the callback queue
 *
 * The node gets the requests of a tick together, so that they share frames and disk writes.
 */
import { IdTable } from "../../core/base/id-table.ts";
import { asLocal, type CallId, withCaller } from "../../core/protocol/call-id.ts";
import { callerOf } from "../../net/auth/token.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { Node } from "../../core/node/node.ts";
import {
  BATCHED_BYTES_MAX,
  type Forwarded,
  forwardResponse,
} from "../../core/protocol/messages.ts";
import { type Failed, type Outcome, failed } from "../../core/protocol/outcomes.ts";
import { LOCAL_CLIENT, type RequestClient } from "../../core/protocol/request-client.ts";
import { NO_WAITS, type RequestTiming } from "../../core/protocol/request-timing.ts";
import {
  canResend,
  type ClientRequest,
  isReadOnly,
  withEnvelope,
  type OperationKind,
} from "../../core/protocol/requests.ts";
import { wouldWait } from "../../core/quorum/shared-run.ts";
import { endedTransactionOf, wholeMsOf } from "../../core/protocol/transaction-progress.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { KeepAlive } from "../../net/tcp/keep-alive.ts";
import { CallbackQueue } from "../../net/tcp/callback-queue.ts";
import type { Tick } from "../../net/tcp/tick.ts";
import type { NodeEvent } from "./events.ts";
import type { GroupUses } from "../../core/node/reports/group-uses.ts";
import type { HotKeys } from "./hot-keys.ts";
import type { NodeLog } from "./node-log.ts";
import type { SlowRequests } from "./slow-requests.ts";
import { RecentRequests } from "./recent-requests.ts";
import { timeoutMsOf } from "../../core/quorum/request-timeout.ts";
import { type GatedRequest, RequestGate, LARGE_BYTES_MIN } from "./request-gate.ts";
import type { NodeCondition } from "../../core/node/condition.ts";
import { heldBytes } from "../../core/protocol/request-memory.ts";
import { payloadBytes } from "../../core/protocol/request-size.ts";

import type { FreeSpace } from "./free-space.ts";

/** Receives the outcome of a request that was submitted from this process. */
export type OutcomeHandler = (outcome: Outcome) => void;

/**
 * Receives the outcomes of requests from a connection, under the connection's own request ids. It
 * is called while the node is running, so it must not call back into the host.
 */
export interface Requester {
  readonly client: RequestClient;
  onOutcome(requestId: number, outcome: Outcome, operation: OperationKind): void;
  /**
   * Reports the size of a request's value and of the row that it loads. The call is repeated with
   * negative numbers just before the outcome.
   */
  onHeld?(valueBytes: number, rowBytes: number): void;
}

/** The requests of a batch share this object, which saves each a clock reading and a number. */
interface Arrival {
  readonly at: number;
}

/** A request that the node has not responded to yet. It has either a requester or a callback. */
interface OpenRequest extends GatedRequest {
  readonly requester: Requester | undefined;
  readonly requestId: number;
  readonly callback: OutcomeHandler | undefined;
  readonly client: RequestClient;
  readonly arrival: Arrival;
  /** The part of `bytes` that the value or the body takes. */
  readonly valueBytes: number;
}

/** The host's own copy of a request, which gets its timestamp when its batch starts. */
type UnstampedRequest = ClientRequest & { wallMs: number };

/** A longer batch would leave the CPU's cache before it starts. Its frames still share a write. */
const BATCH_REQUESTS_MAX = 64;
/** More requests in flight would only add latency. */
const PIPELINED_REQUESTS_MAX = 1_024;
/** Keeps request ids in the range of small integers, which V8 does not box. */
const REQUEST_ID_END = 2 ** 30;
/** A node reports an overload for this long after it has refused a request. */
const OVERLOAD_REPORT_MS = 5_000;

interface RequestHost {
  readonly state: "running" | "stopping" | "stopped";
  readonly requestTimeoutMs: number;
  readonly log: NodeLog;
  readonly hotKeys: HotKeys;
  readonly groupUses: GroupUses;
  readonly slowRequests: SlowRequests;
  readonly space: FreeSpace;
  wallMs(): number;
  loadedBytesOf(request: ClientRequest): number;
  input(call: (node: Node, now: number) => void): void;
  send(to: NodeId, message: Message): void;
  emit(event: NodeEvent): void;
}

/** The private parts of the host that its requests need. */
interface HostRequestsDeps {
  readonly tick: Tick;
  readonly node: () => Node;
  readonly inputAt: () => number;
  readonly inputInTick: RequestHost["input"];
  /** Returns the failure of a new request while the node is not running. */
  readonly rejection: () => CallFailure;
}

export class HostRequests {
  readonly recentReads: RecentRequests = new RecentRequests();
  readonly recentWrites: RecentRequests = new RecentRequests();
  readonly #gate: RequestGate;
  #refusedAt = Number.NEGATIVE_INFINITY;
  readonly #open: IdTable<OpenRequest> = new IdTable(0, REQUEST_ID_END);
  /** The `CallId.caller` of each token that has written, by its name. */
  readonly #callers: Map<string, number> = new Map();
  /** The requests that the node still runs although their clients have left. They may be slow. */
  readonly #abandoned: Map<number, OpenRequest> = new Map();
  /** The requests that the node receives at the end of this tick. */
  #batch: UnstampedRequest[] = [];
  /** The later commands of the runs in `#batch`, and of those in `#open`. */
  #laterInBatch = 0;
  #laterOpen = 0;
  /** Like `#batch`, for the requests that peers have forwarded. */
  #forwarded: Forwarded[] = [];
  readonly #callbacks: CallbackQueue<Outcome> = new CallbackQueue();
  #arrival: Arrival | undefined = undefined;
  readonly #keepAlive: KeepAlive = new KeepAlive();
  readonly #host: RequestHost;
  readonly #deps: HostRequestsDeps;
  readonly #tick: Tick;

  constructor(host: RequestHost, deps: HostRequestsDeps) {
    this.#host = host;
    this.#deps = deps;
    this.#tick = deps.tick;
    this.#gate = new RequestGate({
      isSaturated: () =>
        this.#batch.length + this.#laterInBatch >= this.#node.subsystems.coordinator.capacity.free,
      start: (id, request, timeoutMs) => this.#start(id, request, timeoutMs),
      reject: (id, failure) => {
        this.#refusedAt = performance.now();
        const open = this.#take(id);
        if (open !== undefined) this.#reject(open, failure);
      },
    });
  }

  get #node(): Node {
    return this.#deps.node();
  }

  get size(): number {
    return this.#open.size;
  }

  get isAnyAtGate(): boolean {
    return !this.#gate.isEmpty;
  }

  /** Whether the node has received every request of this host's clients. */
  get haveAllStarted(): boolean {
    return this.#batch.length === 0 && this.#gate.isEmpty;
  }

  /** Whether every request so far has its outcome. */
  get isIdle(): boolean {
    return (
      this.#node.openRequests === 0 &&
      this.#gate.isEmpty &&
      this.#batch.length + this.#forwarded.length === 0
    );
  }

  /**
   * The number of commands that pipelines may still start. They leave half of the node's capacity
   * to other clients and to forwarded requests.
   */
  get pipelineCapacity(): number {
    if (!this.#gate.isEmpty) return 0;
    const open = this.#open.size + this.#laterOpen;
    return Math.min(PIPELINED_REQUESTS_MAX, this.#node.subsystems.coordinator.capacity.free) - open;
  }

  /** The parts of the node's condition that its recent requests show. */
  condition(): Pick<NodeCondition, "isOverloaded" | "recentReads" | "recentWrites"> {
    const now = performance.now();
    const overdue = { reads: 0, writes: 0 };
    for (const id of this.#open.ids()) {
      const open = this.#open.get(id)!;
      if (!this.#isOverdue(open, now)) continue;
      overdue[isReadOnly(open.request.operation) ? "reads" : "writes"]++;
    }
    const { capacity } = this.#node.subsystems.coordinator;
    const refusedAt = Math.max(this.#refusedAt, capacity.refusedAt);
    return {
      isOverloaded: now < refusedAt + OVERLOAD_REPORT_MS,
      recentReads: { ...this.recentReads.read(now), overdue: overdue.reads },
      recentWrites: { ...this.recentWrites.read(now), overdue: overdue.writes },
    };
  }

  /** A longer timeout of the client does not matter, because its request hangs all the same. */
  #isOverdue({ request, arrival }: OpenRequest, now: number): boolean {
    const waitedMs = now - arrival.at;
    if (waitedMs <= this.#host.requestTimeoutMs) return false;
    return waitedMs > timeoutMsOf({ ...request, timeoutMs: 0 }, this.#node.subsystems.deps.config);
  }

  #recentOf({ request }: OpenRequest): RecentRequests {
    return isReadOnly(request.operation) ? this.recentReads : this.recentWrites;
  }

  /** Returns the writes of this process whose outcomes a timeout would make unknown. */
  unrepeatableLocalWrites(): GatedRequest[] {
    return this.#open
      .ids()
      .map((id) => this.#open.get(id)!)
      .filter(({ client, request }) => client === LOCAL_CLIENT && !canResend(request));
  }

  cancel(id: number): void {
    if (this.#open.get(id)?.callback !== undefined) this.#abandon([id]);
    this.#callbacks.cancel(id);
  }

  /** Abandons the open requests of a closed connection, so that the node skips needless work. */
  abandonAll(requester: Requester): void {
    const ids = this.#open.ids().filter((id) => this.#open.get(id)?.requester === requester);
    if (ids.length > 0) this.#abandon(ids);
  }

  reply(id: number, outcome: Outcome, timing: RequestTiming): void {
    const open = this.#take(id);
    const timed = open ?? this.#abandoned.get(id);
    if (timed && !wouldWait(timed.request, outcome)) this.#checkSlow(timed, outcome, timing);
    if (open === undefined) this.#abandoned.delete(id);
    else this.#deliver(id, open, outcome);
  }

  /** Gives the node the requests of this tick, and those that the gate now admits. */
  startWaiting(): void {
    this.#arrival = undefined;
    if (this.#gate.onTickEnd()) this.#tick.schedule();
    this.startBatch();
  }

  /** Passes the outcomes of this tick to the callers in this process. */
  runCallbacks(): void {
    this.#callbacks.run();
    if (!this.#callbacks.isEmpty) this.#tick.schedule();
    this.#keepAlive.set(this.#open.size > 0);
  }

  /** Fails every request, because the node has stopped. */
  failAll(reason: string): void {
    for (const id of this.#open.ids()) {
      const open = this.#take(id)!;
      const isRead = isReadOnly(open.request.operation);
      // Remote clients retry an unanswered read on another node.
      if (isRead && open.requester !== undefined) continue;
      const outcome = isRead ? stoppedOutcome(reason) : failed("OUTCOME_UNKNOWN", reason);
      // The next node on this directory would not recognize a resend of a direct commit.
      this.#deliver(id, open, this.#isLocalCall(open) ? { ...outcome, isSettled: true } : outcome);
    }
  }

  run(
    request: ClientRequest,
    requester: Requester | undefined,
    requestId: number,
    callback: OutcomeHandler | undefined,
    waitsForCapacity: boolean,
    client: RequestClient,
  ): number {
    const arrival = (this.#arrival ??= { at: performance.now() });
    this.#host.hotKeys.onRequest(arrival.at, request);
    this.#host.groupUses.onRequest(arrival.at, request);
    const id = this.#open.nextId();
    const rowBytes = this.#host.loadedBytesOf(request);
    const valueBytes = heldBytes(request);
    const open: OpenRequest = {
      id,
      request,
      bytes: valueBytes + rowBytes,
      valueBytes,
      waitsForCapacity,
      timeoutMs:
        request.timeoutMs || (requester !== undefined ? this.#host.requestTimeoutMs : Infinity),
      state: "new",
      requester,
      requestId,
      callback,
      client,
      arrival,
    };
    requester?.onHeld?.(valueBytes, rowBytes);
    const isRunning = this.#host.state === "running";
    const rejection = isRunning ? this.#checkNewWrite(request) : this.#deps.rejection();
    if (rejection !== undefined) {
      this.#reject(open, rejection);
    } else {
      this.#open.set(id, open);
      this.#laterOpen += request.later.length;
      this.#gate.submit(open);
    }
    this.#tick.schedule();
    return id;
  }

  /** A resent write may have run already, so its coordinator checks it after settling it. */
  #checkNewWrite(request: ClientRequest): Failed | undefined {
    return request.call?.isResent ? undefined : this.#host.space.check(request);
  }

  #start(id: number, request: ClientRequest, timeoutMs: number): void {
    const call = request.call && this.#callIdOf(request.call, this.#open.get(id)!);
    const count = this.#batch.push(
      withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded: false, call }),
    );
    this.#laterInBatch += request.later.length;
    // The memory budget and the gate must see a large row before they admit the next request.
    const isLarge = payloadBytes(request) > BATCHED_BYTES_MAX;
    if (count === BATCH_REQUESTS_MAX || isLarge) this.startBatch();
  }

  /** Sets `CallId.caller` and `CallId.isLocal`, for the requests of every port. */
  #callIdOf(sent: CallId, open: OpenRequest): CallId {
    const { token } = open.client;
    if (token !== undefined && !this.#callers.has(token)) this.#callers.set(token, callerOf(token));
    const call = token === undefined ? sent : withCaller(sent, this.#callers.get(token)!);
    return this.#isLocalCall(open) ? asLocal(call) : call;
  }

  /** See `CallId.isLocal`. */
  #isLocalCall({ request, requester }: OpenRequest): boolean {
    if (request.call?.isResent !== false || requester !== undefined) return false;
    return this.#node.layout.nodes.length === 1;
  }

  addForwarded(request: Forwarded): void {
    const rejection = this.#checkNewWrite(request.request);
    if (rejection !== undefined) {
      return this.#host.send(request.from, forwardResponse(request.request.id, rejection));
    }
    const isLarge = payloadBytes(request.request) > BATCHED_BYTES_MAX;
    if (this.#forwarded.push(request) === BATCH_REQUESTS_MAX || isLarge) this.#startForwarded();
    this.#tick.schedule();
  }

  #startForwarded(): void {
    const batch = this.#forwarded;
    if (batch.length === 0) return;
    this.#forwarded = [];
    if (this.#host.state === "stopped") return;
    const wallMs = this.#host.wallMs();
    for (const { request } of batch) (request as UnstampedRequest).wallMs = wallMs;
    this.#deps.inputInTick((node, now) => node.receiveForwarded(now, batch));
  }

  startBatch(): void {
    this.#startForwarded();
    const batch = this.#batch;
    if (batch.length === 0) return;
    this.#batch = [];
    this.#laterInBatch = 0;
    this.#arrival = undefined;
    if (this.#host.state === "stopped") return;
    // A timestamp from before a request arrived could order it before a write that preceded it.
    const wallMs = this.#host.wallMs();
    for (const request of batch) request.wallMs = wallMs;
    // Requests that complete at once make room for those that wait at the gate.
    if (!this.#gate.isEmpty) this.#tick.schedule();
    this.#deps.inputInTick((node, now) => node.request(now, batch));
  }

  #take(id: number): OpenRequest | undefined {
    const open = this.#open.take(id);
    if (open === undefined) return undefined;
    this.#laterOpen -= open.request.later.length;
    this.#gate.finish(open);
    return open;
  }

  #abandon(ids: readonly number[]): void {
    const abandonedAt = performance.now();
    for (const id of ids) {
      const open = this.#open.get(id);
      if (open && this.#isOverdue(open, abandonedAt)) this.#recentOf(open).onGivenUp();
      if (open?.state === "running") this.#abandoned.set(id, open);
      this.#take(id);
    }
    // A write takes effect even if its client disconnects right after sending it.
    this.startBatch();
    this.#host.input((node, now) => node.abandon(now, new Set(ids)));
  }

  /** Fails a request that never reached the node, and emits the event that the node would have. */
  #reject(open: OpenRequest, failure: Failed): void {
    const { operation, key, traceparent } = open.request;
    this.#host.emit({
      kind: "request-finished",
      operation,
      key,
      outcome: failure.code,
      elapsedMs: 0,
      needed: 0,
      replicaCount: 0,
      isForwarded: false,
      traceparent,
    });
    this.#checkSlow(open, failure, undefined);
    this.#deliver(open.id, open, failure);
  }

  /** `timing` is undefined if the request never reached the node. */
  #checkSlow(open: OpenRequest, outcome: Outcome, timing: RequestTiming | undefined): void {
    const { request, client } = open;
    // The work for a small get or put cannot make it slow, so the time of the input suffices.
    const isPlain = request.operation === "get" || request.operation === "put";
    const isCheap =
      isPlain && request.later.length === 0 && open.bytes < LARGE_BYTES_MIN && timing !== undefined;
    if (isCheap && this.#deps.inputAt() - open.arrival.at < this.#host.log.slowMs) return;
    const now = performance.now();
    const elapsedMs = now - open.arrival.at;
    const ended = endedTransactionOf(request, outcome);
    if (wholeMsOf(elapsedMs, ended) < this.#host.log.slowMs) return;
    const cpuMs = timing === undefined ? 0 : now - Math.max(this.#deps.inputAt(), open.arrival.at);
    const slow = { request, client, outcome, elapsedMs, cpuMs, ended, timing: timing ?? NO_WAITS };
    for (const event of this.#host.slowRequests.add(slow)) this.#host.emit(event);
  }

  #deliver(id: number, open: OpenRequest, outcome: Outcome): void {
    const { valueBytes } = open;
    if (outcome.kind === "failed") this.#recentOf(open).onFailed(outcome);
    else this.#recentOf(open).onSucceeded();
    open.requester?.onHeld?.(-valueBytes, valueBytes - open.bytes);
    open.requester?.onOutcome(open.requestId, outcome, open.request.operation);
    if (open.callback !== undefined) this.#callbacks.push(id, open.callback, outcome);
  }
}

/** Returns the failure for a request that a stopped node did not execute. */
export function stoppedOutcome(reason: string): Failed {
  return failed("QUORUM_NOT_MET", reason, { needed: 1, got: 0 });
}
