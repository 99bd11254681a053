/**
 * Tracks a client's requests from `submit` to their outcome: ids, deadlines and
 * callbacks. The owner of the table chooses the connection for each request.
 *
 * All deadlines share one wheel and one timer. A deadline is slightly later than the timeout sent
 * to the node, because the node's own timeout response is more informative.
 */
import { assert } from "../../core/base/assert.ts";
import { Deadline, type DeadlineTarget, DeadlineWheel } from "../../core/base/deadlines.ts";
import { IdTable } from "../../core/base/id-table.ts";
import { callerOf, tokenName } from "../../net/auth/token.ts";
import { agedBy, withCaller } from "../../core/protocol/call-id.ts";
import { type Failed, failed, type Outcome } from "../../core/protocol/outcomes.ts";
import {
  canResend,
  type ClientRequest,
  isReadOnly,
  withCallId,
  withEnvelope,
} from "../../core/protocol/requests.ts";
import {
  asConnectionLoss,
  type CallOutcome,
  lostResponse,
  unavailable,
} from "../../core/retry/call-outcome.ts";
import { isRetryable } from "../../core/retry/retries.ts";
import { excessValueBytes } from "../../core/protocol/request-size.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import { CallbackQueue } from "../../net/tcp/callback-queue.ts";
import { KeepAlive } from "../../net/tcp/keep-alive.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import { Drain } from "../../net/tcp/drain.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import type { Tick, TickTask } from "../../net/tcp/tick.ts";
import type { OutcomeCallback } from "../request/backend.ts";
import type { Connection } from "./connection.ts";
import type { RemoteOptions } from "./remote-options.ts";

const SEND_COUNT_MAX = 3;
/** How much longer than the node's timeout the client waits. */
const GRACE_MS = 100;
const REQUEST_ID_END = 2 ** 30;
const EXTRA_TIMEOUT_MS_MAX = 3_000;
export const CLIENT_CLOSED = "the client is closed";
export const TOKEN_REPLACED = "the client has replaced its token";

/** `Route` is any routing state that the owner of the table stores with a request. */
export class PendingRequest<Route = undefined> implements DeadlineTarget {
  readonly id: number;
  /** The ID in the latest message. It differs from `id` once a write has been resent. */
  sentId: number;
  /** The IDs of its earlier messages that may have taken effect. */
  earlierIds: Set<number> | undefined = undefined;
  /** Set if the latest message was refused, so that the earlier ones decide the outcome. */
  refusal: Failed | undefined = undefined;
  /** Whether an earlier message can no longer turn out to have had no effect. */
  isInDoubt = false;
  request: ClientRequest;
  readonly settle: OutcomeCallback;
  readonly route: Route;
  readonly deadline: Deadline = new Deadline(this);
  /** The time by which the node should respond. */
  respondBy: number;
  /**
   * The connection on which the request may have taken effect. It is unset if the request was never
   * sent or was rejected, which decides the outcome of a write after a timeout.
   */
  connection: Connection | undefined = undefined;
  sendCount = 0;
  /** The `nextWrite` of the connection at the latest send. */
  sentInWrite = 0;
  firstSentAt = 0;
  /** The time of the latest send. */
  sentAt = 0;
  /** The connection's received byte count at the latest send. */
  receivedBytesBefore = 0;
  readonly #table: RequestTable<Route>;

  constructor(
    id: number,
    request: ClientRequest,
    settle: OutcomeCallback,
    route: Route,
    table: RequestTable<Route>,
    respondBy: number,
  ) {
    this.id = id;
    this.sentId = id;
    this.request = request;
    this.settle = settle;
    this.route = route;
    this.#table = table;
    this.respondBy = respondBy;
  }

  get isRead(): boolean {
    return isReadOnly(this.request.operation);
  }

  get hasSendsLeft(): boolean {
    return this.sendCount < SEND_COUNT_MAX;
  }

  onDeadline(): void {
    this.#table.expire(this);
  }
}

export class RequestTable<Route = undefined> implements TickTask {
  /** The owner may add its own deadlines. */
  readonly wheel: DeadlineWheel = new DeadlineWheel();
  readonly #limits: RemoteOptions;
  /**
   * A node without tokens does not overwrite this. While a cluster enables tokens, a call thus has
   * the same caller on the nodes that have restarted and on the others.
   */
  #caller = 0;
  /** The latest time in the ID of a call that has been sent, and of one sent as another caller. */
  #lastCallMs = 0;
  #earlierCallerMs = 0;
  readonly #tick: Tick;
  readonly #keepAlive: KeepAlive = new KeepAlive();
  readonly #timer: DeadlineTimer = new DeadlineTimer(() => this.#onTimer());
  readonly #pending: IdTable<PendingRequest<Route>> = new IdTable(0, REQUEST_ID_END);
  /** Requests for which no connection is ready. */
  readonly #waiting: Set<PendingRequest<Route>> = new Set();
  /** The requests of this tick, which have no deadline yet. */
  readonly #added: PendingRequest<Route>[] = [];
  readonly #callbacks: CallbackQueue<CallOutcome> = new CallbackQueue();
  readonly #drain: Drain = new Drain();
  #isClosing = false;

  /** The owner must arrange for `onTickEnd` to run as the first task of `tick`. */
  constructor(limits: RemoteOptions, tick: Tick) {
    this.#limits = limits;
    this.#tick = tick;
  }

  /** Sets the token of all connections on which requests are sent from now on. */
  setToken(token: string | undefined): void {
    const caller = token === undefined ? 0 : callerOf(tokenName(token)!);
    if (caller !== this.#caller) this.#earlierCallerMs = this.#lastCallMs;
    this.#caller = caller;
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  get waitingCount(): number {
    return this.#waiting.size;
  }

  /** Returns the request that a response with this ID may complete. */
  get(sentId: number): PendingRequest<Route> | undefined {
    const pending = this.#pending.get(sentId);
    // Rule R3: The response to an earlier message says nothing about the resent one.
    return pending?.sentId === sentId ? pending : undefined;
  }

  values(): PendingRequest<Route>[] {
    return this.#pending
      .ids()
      .map((id) => this.get(id))
      .filter((pending) => pending !== undefined);
  }

  /** Returns the reason why this request cannot be added now, or undefined. */
  rejection(request: ClientRequest): CallOutcome | undefined {
    if (this.#isClosing) return { ...unavailable(CLIENT_CLOSED), isFinal: true };
    const needed = this.#limits.valueBytesMax;
    let got = excessValueBytes(request, needed);
    for (const command of request.later) got ??= excessValueBytes(command, needed);
    if (got === undefined) return undefined;
    const detail = `the value has ${got} bytes, but the client option valueBytesMax is ${needed}`;
    return failed("VALUE_TOO_LARGE", detail, { needed, got });
  }

  /** Settles a request that was never added. Returns an id that can cancel the callback. */
  reject(settle: OutcomeCallback, outcome: CallOutcome): number {
    const id = this.#pending.nextId();
    this.#settleLater(id, settle, outcome);
    return id;
  }

  add(
    request: ClientRequest,
    settle: OutcomeCallback,
    route: Route,
    now: number,
  ): PendingRequest<Route> {
    const id = this.#pending.nextId();
    const respondBy = now + this.#timeoutMsOf(request);
    const pending = new PendingRequest(id, request, settle, route, this, respondBy);
    this.#pending.set(id, pending);
    this.#added.push(pending);
    this.#keepAlive.set(true);
    this.#tick.schedule();
    return pending;
  }

  cancel(id: number): void {
    const pending = this.#pending.get(id);
    pending?.connection?.latencyTracker.onAbandoned();
    if (pending !== undefined) this.#remove(pending);
    this.#callbacks.cancel(id);
  }

  /** Returns false, and fails the request, if it cannot be encoded or safely resent. */
  send(pending: PendingRequest<Route>, connection: Connection, now: number): boolean {
    const timeoutMs = Math.max(1, Math.round(pending.respondBy - now));
    const { sentId: id, request } = pending;
    const heldMs = this.#timeoutMsOf(request) - timeoutMs;
    const call = request.call && withCaller(agedBy(request.call, heldMs), this.#caller);
    if (call !== undefined) {
      // Nodes remember a call under the name of its token, and would run it again under another.
      if (call.isResent && call.timeMs <= this.#earlierCallerMs) {
        this.fail(pending, { ...lostResponse(false, TOKEN_REPLACED), isFinal: true });
        return false;
      }
      this.#lastCallMs = Math.max(this.#lastCallMs, call.timeMs);
    }
    try {
      const sent = withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded: false, call });
      // The factory `forwardRequest` would make every client load all messages between nodes.
      connection.send({ kind: "forward-request", request: sent, digest: undefined });
    } catch (error) {
      const detail = error instanceof Error ? error.message : String(error);
      this.fail(pending, failed("INVALID_REQUEST", detail));
      return false;
    }
    pending.connection = connection;
    pending.sendCount++;
    pending.sentInWrite = connection.nextWrite;
    pending.sentAt = now;
    if (pending.sendCount === 1) pending.firstSentAt = now;
    pending.receivedBytesBefore = connection.receivedBytes;
    connection.latencyTracker.onSent(now);
    return true;
  }

  /**
   * Prepares to resend a request that may still take effect. A write gets a new ID, because an
   * earlier response that reports no effect would not cover the resent request.
   */
  prepareResend(pending: PendingRequest<Route>): void {
    assert(canResend(pending.request), "a write without a call ID is resent");
    this.#tick.schedule();
    pending.connection = undefined;
    const { call } = pending.request;
    if (call === undefined) return;
    // Rule R1: The resent message has the same call ID, and is marked.
    pending.request = withCallId(pending.request, { ...call, isResent: true });
    (pending.earlierIds ??= new Set()).add(pending.sentId);
    pending.sentId = this.#pending.nextId();
    this.#pending.set(pending.sentId, pending);
  }

  /** Records a response. Returns its request, unless that has ended or awaits another response. */
  onResponse(
    connection: Connection,
    id: number,
    outcome: Outcome,
    now: number,
  ): PendingRequest<Route> | undefined {
    const pending = this.get(id);
    if (pending === undefined) this.onEarlierResponse(id, outcome);
    else if (pending.connection === connection) {
      // A rejection counts with its `retryAfterMs`, so that an overloaded node does not look fast.
      const retryAfterMs = outcome.kind === "failed" ? outcome.retryAfterMs : 0;
      connection.latencyTracker.onResponse(now, Math.max(now - pending.sentAt, retryAfterMs));
    } else if (outcome.kind === "failed") return undefined;
    // A resent read takes the first result, so one that is merely slow loses no time.
    else pending.connection?.latencyTracker.onAbandoned();
    return pending;
  }

  /** Closes the connection unless it receives something before the request would time out. */
  expectResponse({ respondBy }: PendingRequest<Route>, connection: Connection): void {
    const { lateSince, receivedBytes } = connection;
    const onDeadline = (): void => {
      if (connection.lateSince !== lateSince) return;
      connection.lateSince = undefined;
      connection.suspect(receivedBytes);
    };
    this.wheel.set(new Deadline({ onDeadline }), respondBy + GRACE_MS);
  }

  /** Holds a request until the next `takeWaiting`. */
  wait(pending: PendingRequest<Route>): void {
    pending.connection = undefined;
    this.#waiting.add(pending);
  }

  takeWaiting(): PendingRequest<Route>[] {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    return waiting;
  }

  /** Calls the callback immediately, because the outcome's bytes are a view of the frame. */
  complete(pending: PendingRequest<Route>, outcome: Outcome): void {
    const mayLearnMore = !pending.isInDoubt && leavesDoubt(pending, outcome);
    if (mayLearnMore && !isRetryable(outcome.code, pending.request)) {
      pending.refusal = outcome;
      pending.connection = undefined;
      return;
    }
    this.#remove(pending);
    try {
      pending.settle(coverAllSends(pending, outcome));
    } catch (error) {
      throwLater(error);
    }
  }

  /** Takes the response to a message that has been resent since. It counts if no other can act. */
  onEarlierResponse(id: number, outcome: Outcome): void {
    const pending = this.#pending.get(id);
    if (pending?.earlierIds?.has(id) !== true) return;
    const isLast = pending.refusal !== undefined && pending.earlierIds.size === 1;
    if (isLast || (outcome.kind === "failed" && outcome.code !== "OUTCOME_UNKNOWN")) {
      pending.earlierIds.delete(id);
      if (id !== pending.id) this.#pending.take(id);
    } else pending.isInDoubt = true;
    if (isLast) this.complete(pending, outcome);
  }

  /** Calls the callback at the end of the tick. */
  fail(pending: PendingRequest<Route>, outcome: CallOutcome): void {
    this.#remove(pending);
    this.#settleLater(pending.id, pending.settle, coverAllSends(pending, outcome));
  }

  /**
   * Returns the requests of a lost connection that are safe to resend, and fails the rest. All are
   * safe after a graceful shutdown, in which the node completes the writes that it has started.
   */
  onLost(connection: Connection, reason: string): PendingRequest<Route>[] {
    const resendable: PendingRequest<Route>[] = [];
    for (const pending of this.values()) {
      if (pending.connection !== connection) continue;
      // Rule R2: A write without a call ID is sent again only if it cannot have taken effect.
      if (connection.hasClosed || !connection.mayHaveSent(pending.sentInWrite)) {
        pending.connection = undefined;
        resendable.push(pending);
      } else if (canResend(pending.request) && pending.hasSendsLeft) {
        pending.isInDoubt = true;
        this.prepareResend(pending);
        resendable.push(pending);
      } else {
        const detail = `the connection to ${nameOf(connection)} was lost: ${reason}`;
        const failure = lostResponse(pending.isRead, detail);
        this.fail(pending, connection.timedOut ? failure : asConnectionLoss(failure));
      }
    }
    return resendable;
  }

  expire(pending: PendingRequest<Route>): void {
    const { connection, request, refusal } = pending;
    if (refusal !== undefined) return this.fail(pending, refusal);
    const waitedMs = this.#timeoutMsOf(request);
    if (connection === undefined) {
      return this.fail(pending, unavailable(`no node accepted the request within ${waitedMs} ms`));
    }
    const detail = `${nameOf(connection)} did not respond within ${waitedMs} ms`;
    this.fail(pending, lostResponse(pending.isRead, detail));
    const now = performance.now();
    connection.latencyTracker.onTimeout(now, now - pending.sentAt);
    // A live node responds before the client's deadline, so the connection may be dead.
    connection.suspect(pending.receivedBytesBefore);
  }

  onTickEnd(): void {
    this.#callbacks.run();
    if (!this.#callbacks.isEmpty) this.#tick.schedule();
    if (this.#added.length > 0) this.#setDeadlines();
    this.#timer.schedule(this.wheel.earliest);
  }

  /** Rejects new requests, waits up to `drainMs` for the pending ones, and fails the rest. */
  async close(): Promise<void> {
    this.#isClosing = true;
    if (!this.isEmpty) await this.#drain.wait(this.#limits.drainMs);
    for (const pending of this.values()) {
      const hasNoEffect = pending.isRead || pending.connection === undefined;
      this.fail(pending, lostResponse(hasNoEffect, CLIENT_CLOSED));
    }
    this.#timer.stop();
  }

  /** A resent write needs more round trips, and on a slow cluster it would time out every time. */
  #timeoutMsOf({ timeoutMs, call }: ClientRequest): number {
    const { requestTimeoutMs } = this.#limits;
    return timeoutMs || requestTimeoutMs + Math.min(call?.ageMs ?? 0, EXTRA_TIMEOUT_MS_MAX);
  }

  /** Requests leave at the end of the tick, so synchronous work until then must not count. */
  #setDeadlines(): void {
    const now = performance.now();
    for (const pending of this.#added) {
      if (this.#pending.get(pending.id) !== pending) continue;
      pending.respondBy = now + this.#timeoutMsOf(pending.request);
      this.wheel.set(pending.deadline, pending.respondBy + GRACE_MS);
    }
    this.#added.length = 0;
  }

  #remove(pending: PendingRequest<Route>): void {
    this.#pending.take(pending.id);
    if (pending.sentId !== pending.id) this.#pending.take(pending.sentId);
    pending.earlierIds?.forEach((id) => this.#pending.take(id));
    this.#waiting.delete(pending);
    this.wheel.cancel(pending.deadline);
    if (!this.isEmpty) return;
    this.#keepAlive.set(false);
    this.#drain.finish();
  }

  #settleLater(id: number, settle: OutcomeCallback, outcome: CallOutcome): void {
    this.#callbacks.push(id, settle, outcome);
    this.#tick.schedule();
  }

  #onTimer(): void {
    this.wheel.advance(performance.now());
    this.#tick.schedule();
  }
}

function leavesDoubt<Route>(
  { earlierIds }: PendingRequest<Route>,
  outcome: CallOutcome,
): outcome is Failed {
  if (earlierIds === undefined || earlierIds.size === 0 || outcome.kind !== "failed") return false;
  // Rule R3: Only a settled failure of a resent write says anything about its earlier messages.
  return outcome.isSettled !== true && outcome.code !== "OUTCOME_UNKNOWN";
}

function coverAllSends<Route>(pending: PendingRequest<Route>, outcome: CallOutcome): CallOutcome {
  if (!leavesDoubt(pending, outcome)) return outcome;
  return lostResponse(false, `the write got no response, and resending failed: ${outcome.detail}`);
}

function nameOf({ node, address }: Connection): string {
  return node ?? formatAddress(address);
}
