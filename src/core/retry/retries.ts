/**
 * What a caller does about a failure: ask again, after which wait, or tell it, and which.
 *
 *     failure ─▶ repeatable, one left, time left, budget left ─▶ waitMs ─▶ next ─▶ asked again
 *        └────── else ───────────────────────────────────────────────────────────▶ failure
 *
 * It decides and does nothing: the client library runs it over timers and sockets, the simulator
 * over virtual time, and so what ships is what was simulated. It is made at the first failure; a
 * call that succeeds at once pays nothing for it.
 *
 * The wait is drawn evenly from zero to a bound that doubles ("full jitter"), on top of what the
 * node asked for: callers that failed together do not come back together. And however much fails,
 * at most a tenth more is asked for it: the budget is one for all calls of a client. What a node
 * that is gone has left open is outside of it, once for each call: it would have been answered, and
 * there may be far more of it than a budget can have saved up.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { RatioBudget } from "../base/ratio-budget.ts";
import { casOptionsForRetry, decodeCasOptions } from "../protocol/cas-options.ts";
import type { FailureCode } from "../protocol/outcomes.ts";
import { type ClientRequest, withEnvelope } from "../protocol/requests.ts";
import type { CallFailure } from "./call-outcome.ts";

const BACKOFF_MS_INITIAL = 10;
const BACKOFF_MS_MAX = 1_000;
/** Of the requests, so many may be asked again; and so many at once, when a node has just gone. */
const RETRY_RATIO = 0.1;
const RETRY_BURST = 100;

/** What one client may ask again. Every request earns, every repetition takes. */
export function retryBudget(): RatioBudget {
  return new RatioBudget(RETRY_RATIO, RETRY_BURST);
}

export class Retries {
  #request: ClientRequest;
  readonly #deadlineAt: Instant;
  readonly #budget: RatioBudget;
  #retriesLeft: number;
  #wasLost = false;
  #isThrottled = false;
  #backoffMs = BACKOFF_MS_INITIAL;
  #failure: CallFailure | undefined = undefined;

  /** Without a time limit the deadline is Infinity, and every try leaves its time to the node. */
  constructor(request: ClientRequest, retries: number, deadlineAt: Instant, budget: RatioBudget) {
    this.#budget = budget;
    this.#request = request;
    this.#retriesLeft = retries;
    this.#deadlineAt = deadlineAt;
  }

  /**
   * How long to wait before the request is sent again; undefined when it is not. `fraction` is
   * drawn evenly from [0, 1).
   */
  waitMsAfter(failure: CallFailure, now: Instant, fraction: number): number | undefined {
    const mayStillRun = mayRunLater(failure, this.#request);
    this.#recordFailure(failure);
    if (mayStillRun) return undefined;
    const waitMs = failure.retryAfterMs + fraction * this.#backoffMs;
    const hasTime = now + waitMs + 1 <= this.#deadlineAt;
    if (this.#retriesLeft === 0 || !hasTime || !isRetryable(failure.code, this.#request)) {
      return undefined;
    }
    this.#isThrottled = !this.#isExemptFromBudget(failure) && !this.#budget.take();
    if (this.#isThrottled) return undefined;
    this.#retriesLeft--;
    this.#backoffMs = Math.min(BACKOFF_MS_MAX, 2 * this.#backoffMs);
    return waitMs;
  }

  /** The request with the time that is left; undefined when the waiting took all of it. */
  next(now: Instant): ClientRequest | undefined {
    const leftMs = Math.floor(this.#deadlineAt - now);
    if (leftMs < 1) return undefined;
    const { id, wallMs, forwarded } = this.#request;
    const timeoutMs = leftMs === Infinity ? 0 : leftMs;
    return withEnvelope(this.#request, { id, timeoutMs, wallMs, forwarded });
  }

  /** What the caller is told when the request is not sent again. */
  get failure(): CallFailure {
    assert(this.#failure !== undefined, "there is nothing to tell before the first failure");
    return this.#isThrottled ? { ...this.#failure, throttled: "retry-budget" } : this.#failure;
  }

  #isExemptFromBudget({ isConnectionLoss }: CallFailure): boolean {
    if (isConnectionLoss !== true || this.#wasLost) return false;
    this.#wasLost = true;
    return true;
  }

  /**
   * After a try that may have been done, no later failure may say that nothing was; but for a
   * register, which knows what was done.
   */
  #recordFailure(failure: CallFailure): void {
    const { code, context } = failure;
    const isUnknown = code === "OUTCOME_UNKNOWN";
    const isCertain = isUnknown || code === "CONFLICT";
    if (isCertain || this.#failure?.code !== "OUTCOME_UNKNOWN") this.#failure = failure;
    if (!isUnknown || this.#request.mode !== "cas") return;
    this.#request = {
      ...this.#request,
      context: casOptionsForRetry(this.#request.context, context),
    };
  }
}

/**
 * Unless its owner has said how far it came, the first try of a change of a register may still wait
 * somewhere: unread at a node that sleeps, or at the owner that a node now gone has sent it on to.
 * Were another one done and forgotten meanwhile, it would be done twice. Not so one that names a
 * version: no version comes back.
 */
function mayRunLater(failure: CallFailure, { operation, mode, context }: ClientRequest): boolean {
  if (mode !== "cas" || operation === "get") return false;
  if (failure.code !== "OUTCOME_UNKNOWN" || failure.context.length > 0) return false;
  const options = decodeCasOptions(context);
  return options?.since === 0 && (options.expected?.operationId ?? 0) === 0;
}

/** After these, nothing has been changed, whatever was asked: asking again is always right. */
const NO_EFFECT_CODES: ReadonlySet<FailureCode> = new Set<FailureCode>([
  "QUORUM_NOT_MET",
  "OVERLOADED",
  "NOT_OWNER",
  "STALE_EPOCH",
  "DAMAGED",
  "UNAVAILABLE",
]);

/**
 * Whether to send this request again after this failure means the same as to have sent it once.
 *
 * After OUTCOME_UNKNOWN the first one may have been done. To do it twice is right only when the
 * second replaces whatever there is: a blind overwrite, a delete. A put with a context, or one into
 * a bucket that keeps siblings, is not repeated: meanwhile somebody may have read its value and
 * deleted or merged it, and it would come back. Nor is a change, which may count. A register knows
 * an operation by its id, and does it once.
 */
export function isRetryable(code: FailureCode, request: ClientRequest): boolean {
  if (NO_EFFECT_CODES.has(code)) return true;
  if (code !== "OUTCOME_UNKNOWN") return false;
  const { operation, mode, context } = request;
  if (mode === "cas") {
    return operation === "get" || (decodeCasOptions(context)?.operation ?? 0) !== 0;
  }
  if (operation === "mutate") return false;
  if (operation !== "put") return true;
  return context.length === 0 && (mode === "overwrite" || mode === "lww");
}
