/**
 * Runs one API request, including its retries, and settles the caller's promise.
 *
 *     start ─▶ queue ─▶ backend ─▶ success ───────────────────────────▶ resolve
 *                             └──▶ failure ─ retryable, time left ─▶ wait ─▶ backend
 *                                          └─ otherwise ──────────────▶ reject
 *     signal aborted, at any time ────────────────────────────────────▶ reject
 *
 * This is the hot path. A call allocates one promise (in its caller), this object and one callback.
 * It uses timers and listeners only if an option requires them or an attempt fails. The retry
 * policy is in `core/retry/retries.ts`. Concurrent calls may share a request (`call-runs.ts`).
 */
import { assert } from "../../core/base/assert.ts";
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { CallFailure, CallOutcome } from "../../core/retry/call-outcome.ts";
import { Retries } from "../../core/retry/retries.ts";
import type { BucketKind } from "../../core/model/buckets/catalogue.ts";
import { bucketOf } from "../../core/model/keys/key.ts";
import { partsOf } from "../../core/protocol/batch-parts.ts";
import { newCallId } from "../../core/protocol/call-id.ts";
import { SCOPES_MAX } from "../../core/protocol/cross-partition.ts";
import {
  canResend,
  type ClientRequest,
  isReadOnly,
  withCallId,
  withEnvelope,
} from "../../core/protocol/requests.ts";
import { callTimeOf, onStaleCall, wallMsOf } from "./call-ids.ts";
import type { CallHolds } from "./call-holds.ts";
import type { AnyOptions } from "./call-options.ts";
import type { CallQueue, QueuedCall, QueuePlace } from "./call-queue.ts";
import type { RequestBackend } from "./backend.ts";
import { type ClientClock, SYSTEM_CLOCK } from "./clock.ts";
import { partitionerOf } from "./declared-settings.ts";
import { toGrammeError, GrammeError } from "./gramme-error.ts";
import { isInCallback, refuseInCallback } from "./running-callback.ts";
import { activeTraceparent } from "../../net/telemetry.ts";

/** Any outcome other than a failure. */
export type SuccessOutcome = Exclude<CallOutcome, CallFailure>;

/** The part of a store that a call uses. */
export interface CallScope {
  readonly backend: RequestBackend;
  /** The retry budget shared by all calls of the store. */
  readonly retryBudget: RatioBudget;
  /** A gateway has no queue, because it limits the open requests of each connection. */
  readonly queue?: CallQueue;
  /** A gateway has none, because its clients wait for the start of their feeds. */
  readonly holds?: CallHolds | undefined;
  /** Set if the calls in the queue may share runs. */
  readonly runs?:
    | { readonly hasUnsent: boolean; add(call: RunMember, isSpecial: boolean): void }
    | undefined;
  readonly isClosed: boolean;
  /** The client for which a gateway makes the calls. */
  readonly client?: RequestClient | undefined;
}

export function clockOf({ backend }: CallScope): ClientClock {
  return backend.clock ?? SYSTEM_CLOCK;
}

/** Receives the result of a call. `read` converts a successful outcome to the resolved value. */
export interface ResultHandler<T> {
  readonly read: (done: SuccessOutcome, request: ClientRequest) => T;
  /** If set, it converts the context of a CONFLICT to the resolved value. */
  readonly readConflict?: ((context: Uint8Array) => T) | undefined;
  readonly resolve: (value: T) => void;
  readonly reject: (reason: unknown) => void;
  /** If set, a request is only resent and never retried, and this receives its failure. */
  readonly onRunFailed?: ((failure: CallFailure) => void) | undefined;
}

/** A call that has not been sent. Exactly one of its methods must be called. */
export interface RunMember {
  readonly request: ClientRequest;
  sendAlone(): void;
  complete(done: SuccessOutcome): void;
  fail(failure: CallFailure): void;
}

/** A request states the kind of its handle until a node has served one of them. */
export interface KindCheck {
  readonly kind: BucketKind;
  readonly isVerified: boolean;
  verify(provenKind: BucketKind): void;
  /** Throws `KIND_MISMATCH`, unless the node with this layout epoch is outdated. */
  onRefused(epoch: number): void;
}

export class Call<T> implements QueuedCall, RunMember {
  kindCheck: KindCheck | undefined = undefined;
  /** Set if the call must neither join a run nor wait for one. */
  goesAlone = false;
  readonly #scope: CallScope;
  #request: ClientRequest;
  readonly #caller: ResultHandler<T>;
  readonly #client: RequestClient | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #onAbort: (() => void) | undefined;
  readonly #deadlineAt: number;
  readonly #retriesMax: number | undefined;
  #waiter: QueuePlace | undefined = undefined;
  #isAdmitted = false;
  #hasWaited = false;
  #retries: Retries | undefined = undefined;
  #callMadeAt = 0;
  #id = 0;
  #cancelRetry: (() => void) | undefined = undefined;
  #isDone = false;

  constructor(
    scope: CallScope,
    request: ClientRequest,
    options: AnyOptions,
    caller: ResultHandler<T>,
    client: RequestClient | undefined = scope.client,
  ) {
    if (isInCallback() && scope.queue !== undefined) refuseInCallback(bucketOf(request.key));
    this.#client = client;
    this.#scope = scope;
    const traceparent = options.traceparent ?? activeTraceparent();
    this.#request = traceparent === undefined ? request : { ...request, traceparent };
    this.#caller = caller;
    this.#retriesMax = options.retries;
    this.#deadlineAt =
      request.timeoutMs === 0 ? Infinity : clockOf(scope).now() + request.timeoutMs;
    this.#signal = options.signal;
    this.#onAbort = options.signal === undefined ? undefined : () => this.#abort();
  }

  /** A call that has waited for the declaration of its bucket was made before the store closed. */
  start(hasWaited = false): void {
    this.#hasWaited = hasWaited;
    if (this.#scope.isClosed && !hasWaited) return this.#caller.reject(closed());
    this.#scope.retryBudget.deposit();
    if (this.#signal !== undefined) {
      if (this.#signal.aborted) return this.#caller.reject(aborted(this.#signal));
      this.#signal.addEventListener("abort", this.#onAbort!, { once: true });
    }
    const { queue } = this.#scope;
    if (queue === undefined) this.sendAlone();
    else this.#waiter = queue.add(this, this.#request);
  }

  onAdmitted(hasWaited: boolean): void {
    this.#waiter = undefined;
    this.#isAdmitted = true;
    this.#hasWaited ||= hasWaited;
    // Calls may share a signal, whose listener for this call is about to run.
    if (this.#signal?.aborted === true) return;
    const { runs } = this.#scope;
    if (runs === undefined) return this.sendAlone();
    const hasLimit = this.#signal !== undefined || this.#retriesMax !== undefined;
    runs.add(this, hasLimit || this.goesAlone || this.kindCheck?.isVerified === false);
  }

  get request(): ClientRequest {
    return this.#request;
  }

  complete(done: SuccessOutcome): void {
    this.#onOutcome(done);
  }

  onRefused(failure: CallFailure): void {
    this.#waiter = undefined;
    this.fail(failure);
  }

  /** The call ID is made only now, because a node refuses an old one. */
  sendAlone(): void {
    const callMs = isReadOnly(this.#request.operation) ? undefined : this.#callMs;
    // Rule R4: A write gets an ID of its own, also if it has been in a run before.
    if (callMs !== undefined) {
      const clock = clockOf(this.#scope);
      this.#callMadeAt = clock.now();
      this.#request = withCallId(this.#request, newCallId(callMs, clock.random()));
    }
    if (!this.#hasWaited || this.#deadlineAt === Infinity) return this.#submit(this.#request);
    const { id, wallMs, forwarded } = this.#request;
    const timeoutMs = Math.max(1, Math.floor(this.#deadlineAt - clockOf(this.#scope).now()));
    this.#submit(withEnvelope(this.#request, { id, timeoutMs, wallMs, forwarded }));
  }

  get #callMs(): number | undefined {
    return callTimeOf(this.#scope.backend, this.#request);
  }

  #submit(request: ClientRequest): void {
    assert(!this.#isDone, "a call is sent after it has ended");
    const { kindCheck } = this;
    const sent =
      kindCheck?.isVerified === false ? { ...request, statedKind: kindCheck.kind } : request;
    this.#id = this.#scope.backend.submit(sent, this.#onOutcome, this.#client);
  }

  /** The backend's callback. An error that it throws does not reach the caller. */
  readonly #onOutcome = (outcome: CallOutcome): void => {
    // The call was aborted while this outcome was queued.
    if (this.#isDone) return;
    const caller = this.#caller;
    if (outcome.kind === "failed" && !this.#isResult(outcome)) return this.#onFailed(outcome);
    this.#cleanUp(true);
    let value: T;
    try {
      this.kindCheck?.verify(this.kindCheck.kind);
      if (outcome.kind === "failed") value = caller.readConflict!(outcome.context);
      else value = caller.read(outcome, this.#request);
    } catch (error) {
      return caller.reject(error);
    }
    // If this throws, the call must not be rejected too, or a gateway would repeat its run.
    caller.resolve(value);
  };

  #isResult({ code, isSettled }: CallFailure): boolean {
    if (code !== "CONFLICT" || this.#caller.readConflict === undefined) return false;
    if (isSettled === true || this.#request.call === undefined) return true;
    // Rule R3: A conflict that is not settled may have been caused by an earlier attempt.
    return this.#retries?.failure.code !== "OUTCOME_UNKNOWN";
  }

  #onFailed(failure: CallFailure): void {
    if (failure.code === "KIND_MISMATCH" && failure.got > 0) {
      try {
        this.kindCheck?.onRefused(failure.got);
      } catch (error) {
        this.#cleanUp(true);
        return this.#caller.reject(error);
      }
      // The handle is verified now, so the retry states no kind.
      return this.#onFailed({ ...failure, code: "NOT_OWNER" });
    }
    if (failure.code === "STALE_CALL") onStaleCall(this.#scope.backend, failure);
    const retries = (this.#retries ??= new Retries(
      this.#request,
      this.#retriesMax,
      this.#deadlineAt,
      this.#scope.retryBudget,
      this.#callMadeAt,
      this.#scopeCount,
    ));
    const clock = clockOf(this.#scope);
    const waitMs = retries.waitMsAfter(failure, clock.now(), clock.random());
    const isResend = retries.failure.code === "OUTCOME_UNKNOWN";
    const mayRetry = this.#canRetry && (isResend || this.#caller.onRunFailed === undefined);
    if (waitMs === undefined || !mayRetry) return this.fail(retries.failure);
    this.#cancelRetry = clock.after(waitMs, () => this.#retry(retries));
  }

  get #scopeCount(): number {
    const [{ operation, body }, partitioner] = [this.#request, partitionerOf(this.#scope.backend)];
    if (operation !== "batch" || partitioner === undefined) return 1;
    return Math.min(SCOPES_MAX, partsOf(partitioner, body)?.length ?? 1);
  }

  /** A store that is closing takes no new calls, but its queue lets the earlier ones finish. */
  get #canRetry(): boolean {
    return !(this.#scope.queue ?? this.#scope).isClosed;
  }

  #retry(retries: Retries): void {
    this.#cancelRetry = undefined;
    const clock = clockOf(this.#scope);
    const callMs = this.#callMs ?? wallMsOf(this.#scope.backend);
    const request = retries.next(clock.now(), callMs, clock.random());
    if (request === undefined || !this.#canRetry) return this.fail(retries.failure);
    const isInDoubt = retries.failure.code === "OUTCOME_UNKNOWN";
    assert(!isInDoubt || canResend(request), "a write without a call ID is resent");
    this.#submit(request);
  }

  fail(failure: CallFailure): void {
    this.#cleanUp(failure.code === "CONFLICT");
    if (this.#caller.onRunFailed !== undefined) this.#caller.onRunFailed(failure);
    else this.#caller.reject(toGrammeError(failure, this.#request));
  }

  #abort(): void {
    if (this.#waiter !== undefined) this.#scope.queue!.remove(this.#waiter);
    else if (this.#cancelRetry === undefined) this.#scope.backend.cancel(this.#id);
    this.#cleanUp(false);
    this.#caller.reject(aborted(this.#signal!));
  }

  #cleanUp(wasServed: boolean): void {
    assert(!this.#isDone, "a call has ended twice");
    this.#isDone = true;
    this.#cancelRetry?.();
    this.#signal?.removeEventListener("abort", this.#onAbort!);
    if (this.#isAdmitted) this.#scope.queue!.finish(this.#request, wasServed);
  }
}

export function aborted(signal: AbortSignal): GrammeError {
  return new GrammeError("ABORTED", "the signal was aborted", { cause: signal.reason });
}

export function closed(): GrammeError {
  return new GrammeError("CLOSED", "the store is closed");
}
