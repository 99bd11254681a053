/**
 * The client's retry policy: whether to retry a failed request, and after which delay.
 *
 *     failure ─▶ retryable, and the deadline leaves enough time ─▶ waitMsAfter ─▶ next ─▶ resend
 *        └────── otherwise ───────────────────────────────────────────────────────────▶ failure
 *
 * The policy performs no I/O, so the client library and the simulator run the same code. It is
 * created at the first failure, so a successful call does not pay for it.
 *
 * `RetrySchedule` has the rule for every call. `Retries` adds what a request for a key needs.
 *
 * The delay is the node's `retryAfterMs` plus a growing backoff with full jitter, which keeps
 * clients that failed together from retrying together.
 *
 * All calls of a client share a budget of retries for 10% of its requests. Beyond it, a call backs
 * off further from an overloaded node, and a call with a retry count fails. One retry per call
 * after a lost connection is exempt, because one node failure can fail very many requests.
 *
 * A write with a call ID is resent with that ID while its outcome is unknown. After a failure that
 * rules out any effect of the call, it starts again with a new ID. It goes on without one if its
 * bucket turns out to be a Dynamo bucket.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { RatioBudget } from "../base/ratio-budget.ts";
import { agedBy, type CallId, newCallId } from "../protocol/call-id.ts";
import { COLLECTION_BUSY_DETAIL, type FailureCode } from "../protocol/outcomes.ts";
import { type ClientRequest, isReadOnly, withEnvelope } from "../protocol/requests.ts";
import type { CallFailure } from "./call-outcome.ts";

const BACKOFF_MS_INITIAL = 10;
const BACKOFF_MS_MAX = 1_000;
/** The budget allows retries for this fraction of requests, with bursts of up to `RETRY_BURST`. */
const RETRY_RATIO = 0.1;
const RETRY_BURST = 100;
const OVER_BUDGET_BACKOFF_MS = 250;
/** A call ID that is refused for its time is replaced this often without counting as a retry. */
const RENEWALS_MAX = 2;
/** How long a call without a timeout is retried after its first failure. */
export const DEADLINE_MS_DEFAULT = 10_000;
/**
 * A batch commits in its scopes one after the other, so it may still be running after that time.
 * With 100 scopes, the sum stays below the minute for which nodes remember a reply.
 */
const FURTHER_SCOPE_MS = 400;
/** A large collection can take minutes to load. */
const COLLECTION_WAIT_MS_MAX = 300_000;
/** The backoff lengthens a call by at most this fraction of the time that it has been failing. */
const BACKOFF_RATIO = 1 / 4;
const ATTEMPT_MS = 1_000;
/** A call that can do without a node waits this long for it. */
export const SILENCE_MS = 400;

/** How late in its timeout a call may start an attempt. A later one risks an unknown outcome. */
export function lastStartMs(timeoutMs: number): number {
  return timeoutMs - Math.min(ATTEMPT_MS, timeoutMs / 2);
}

/** Creates a client's retry budget. Each request adds to it and each retry draws from it. */
export function retryBudget(): RatioBudget {
  return new RatioBudget(RETRY_RATIO, RETRY_BURST);
}

/** The delays between the attempts of one call, and the time at which the attempts end. */
export class RetrySchedule {
  readonly #deadlineAt: Instant;
  #firstFailedAt: Instant | undefined = undefined;

  /** `deadlineAt` is Infinity if the call has no timeout. */
  constructor(deadlineAt: Instant) {
    this.#deadlineAt = deadlineAt;
  }

  /**
   * Returns the delay before the next attempt, or undefined if that would start too late.
   * `fraction` is a uniform random number in [0, 1).
   */
  waitMsAfter(now: Instant, fraction: number, terms: RetryTerms = {}): number | undefined {
    const { retryAfterMs = 0, initialMs = BACKOFF_MS_INITIAL, reservedMs = 0 } = terms;
    const firstFailedAt = (this.#firstFailedAt ??= now);
    const backoffMs = Math.min(BACKOFF_MS_MAX, initialMs + (now - firstFailedAt) * BACKOFF_RATIO);
    const waitMs = retryAfterMs + fraction * backoffMs;
    const startBy =
      this.#deadlineAt === Infinity
        ? firstFailedAt + (terms.deadlineMs ?? DEADLINE_MS_DEFAULT)
        : this.#deadlineAt - reservedMs;
    return now + waitMs + 1 <= startBy ? waitMs : undefined;
  }
}

interface RetryTerms {
  readonly retryAfterMs?: number;
  readonly initialMs?: number;
  /** The time at the end of a timeout in which no attempt starts. */
  readonly reservedMs?: number;
  /** How long a call without a timeout is retried after its first failure. */
  readonly deadlineMs?: number;
}

export class Retries {
  readonly #request: ClientRequest;
  readonly #deadlineAt: Instant;
  readonly #budget: RatioBudget;
  readonly #retriesMax: number | undefined;
  readonly #schedule: RetrySchedule;
  readonly #scopes: number;
  #call: CallId | undefined;
  #callMadeAt: Instant;
  #retries = 0;
  #backoffMs = BACKOFF_MS_INITIAL;
  #wasLost = false;
  #isThrottled = false;
  #renewalsLeft = RENEWALS_MAX;
  #failure: CallFailure | undefined = undefined;

  /**
   * If the call has no timeout, `deadlineAt` is Infinity and each attempt uses the node's default.
   * `retriesMax` replaces the default deadline.
   */
  constructor(
    request: ClientRequest,
    retriesMax: number | undefined,
    deadlineAt: Instant,
    budget: RatioBudget,
    callMadeAt: Instant = 0,
    scopes = 1,
  ) {
    this.#scopes = scopes;
    this.#callMadeAt = callMadeAt;
    this.#budget = budget;
    this.#request = { ...request, call: undefined };
    this.#call = request.call;
    this.#retriesMax = retriesMax;
    this.#deadlineAt = deadlineAt;
    this.#schedule = new RetrySchedule(deadlineAt);
  }

  /**
   * Returns the delay before the next attempt, or undefined if there is none. `fraction` is a
   * uniform random number in [0, 1).
   */
  waitMsAfter(failure: CallFailure, now: Instant, fraction: number): number | undefined {
    this.#recordFailure(failure);
    const needsNewId = this.#call !== undefined && this.#failure!.code === "STALE_CALL";
    if (needsNewId && failure.needed > 0 && this.#renewalsLeft-- > 0) return 0;
    if (needsNewId && isRefusedByDynamo(failure)) {
      this.#call = undefined;
      return 0;
    }
    if (this.#retries === this.#retriesMax || !this.#mayRetry(failure)) return undefined;
    const waitMs =
      this.#retriesMax === undefined
        ? this.#waitMsWithinDeadline(failure, now, fraction)
        : this.#waitMsWithinCount(failure, now, fraction);
    if (waitMs !== undefined) this.#retries++;
    return waitMs;
  }

  /**
   * Returns the request with its remaining timeout, or undefined if the deadline has passed. A new
   * call ID is made from `callMs`, the cluster's wall time, and a random `fraction`.
   */
  next(now: Instant, callMs: number, fraction: number): ClientRequest | undefined {
    const leftMs = Math.floor(this.#deadlineAt - now);
    if (leftMs < 1) return undefined;
    const { id, wallMs, forwarded } = this.#request;
    const timeoutMs = leftMs === Infinity ? 0 : leftMs;
    const { code, needed = 0 } = this.#failure ?? {};
    if (code !== "OUTCOME_UNKNOWN") this.#callMadeAt = now;
    // Rule R1: A resend keeps the ID. Rule R4: An attempt after any other failure has a new one.
    this.#call &&=
      code === "OUTCOME_UNKNOWN"
        ? { ...this.#call, isResent: true }
        : newCallId(code === "STALE_CALL" ? needed : callMs, fraction);
    const call = this.#call && agedBy(this.#call, now - this.#callMadeAt);
    return withEnvelope(this.#request, { id, timeoutMs, wallMs, forwarded, call });
  }

  /** The failure to report to the caller when there are no more attempts. */
  get failure(): CallFailure {
    assert(this.#failure !== undefined, "no attempt has failed yet");
    return this.#isThrottled ? { ...this.#failure, throttled: "retry-budget" } : this.#failure;
  }

  #waitMsWithinDeadline(failure: CallFailure, now: Instant, fraction: number): number | undefined {
    const { code, detail, retryAfterMs } = failure;
    const isOverBudget = this.#failure!.code === "OVERLOADED" && !this.#budget.take();
    const isResend = this.#call !== undefined && this.#failure!.code === "OUTCOME_UNKNOWN";
    // One read repair either replaces a damaged row or finds no intact copy.
    if (code === "DAMAGED" && this.#retries > 0 && !isResend) return undefined;
    const { timeoutMs } = this.#request;
    const isLoading = detail.includes(COLLECTION_BUSY_DETAIL);
    const runningMs = isResend ? (this.#scopes - 1) * FURTHER_SCOPE_MS : 0;
    return this.#schedule.waitMsAfter(now, fraction, {
      retryAfterMs,
      initialMs: isOverBudget ? OVER_BUDGET_BACKOFF_MS : BACKOFF_MS_INITIAL,
      reservedMs: isResend ? 0 : timeoutMs - lastStartMs(timeoutMs),
      deadlineMs: isLoading ? COLLECTION_WAIT_MS_MAX : DEADLINE_MS_DEFAULT + runningMs,
    });
  }

  #waitMsWithinCount(failure: CallFailure, now: Instant, fraction: number): number | undefined {
    const waitMs = failure.retryAfterMs + fraction * this.#backoffMs;
    if (now + waitMs + 1 > this.#deadlineAt) return undefined;
    this.#isThrottled = !this.#isExemptFromBudget(failure) && !this.#budget.take();
    if (this.#isThrottled) return undefined;
    this.#backoffMs = Math.min(BACKOFF_MS_MAX, 2 * this.#backoffMs);
    return waitMs;
  }

  #mayRetry({ code, isFinal, isSettled }: CallFailure): boolean {
    if (isFinal === true) return false;
    if (code === "OUTCOME_UNKNOWN" && this.#call !== undefined) return isSettled !== true;
    return isRetryable(code, this.#request);
  }

  #isExemptFromBudget({ isConnectionLoss }: CallFailure): boolean {
    if (this.#call !== undefined && this.#failure!.code === "OUTCOME_UNKNOWN") return true;
    if (isConnectionLoss !== true || this.#wasLost) return false;
    this.#wasLost = true;
    return true;
  }

  #recordFailure(failure: CallFailure): void {
    const coversCall = failure.code === "OUTCOME_UNKNOWN" || failure.isSettled === true;
    // Rule R3: After OUTCOME_UNKNOWN, only a settled failure shows that the call had no effect.
    if (coversCall || this.#failure?.code !== "OUTCOME_UNKNOWN") this.#failure = failure;
  }
}

/** Whether a write was refused for having a call ID, which means that it is for a Dynamo bucket. */
function isRefusedByDynamo({ code, needed }: CallFailure): boolean {
  return code === "STALE_CALL" && needed === 0;
}

/** These failures guarantee that the request had no effect, so a retry is always safe. */
const NO_EFFECT_CODES: ReadonlySet<FailureCode> = new Set<FailureCode>([
  "QUORUM_NOT_MET",
  "OVERLOADED",
  "NOT_OWNER",
  "STALE_CALL",
  "DAMAGED",
  "UNAVAILABLE",
]);

/**
 * Whether a retry after this failure is equivalent to having sent the request once.
 *
 * After OUTCOME_UNKNOWN the first attempt may still run, for example on a paused node. It could do
 * so after the retry was acknowledged, and undo the writes that followed.
 */
export function isRetryable(code: FailureCode, { operation }: ClientRequest): boolean {
  // Rule R2: After an unknown outcome, a write is repeated only under its call ID.
  return NO_EFFECT_CODES.has(code) || (code === "OUTCOME_UNKNOWN" && isReadOnly(operation));
}
