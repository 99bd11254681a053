/**
 * The result of a request as the client sees it: either a node's response or a transport failure.
 *
 * Transport failures use the same codes as node failures. A write that was already sent fails with
 * `OUTCOME_UNKNOWN`. A request that cannot have taken effect fails with `UNAVAILABLE`.
 */
import type { Failed, FailureCode, Outcome } from "../protocol/outcomes.ts";
import { failed } from "../protocol/outcomes.ts";

/**
 * Why the client did not send a request: its retry budget was empty, or it is shedding load because
 * the nodes are overloaded.
 */
export type ThrottleReason = "retry-budget" | "throttle";

export interface CallFailure extends Failed {
  readonly throttled?: ThrottleReason;
  /** The connection to the node was lost. The failure does not indicate overload. */
  readonly isConnectionLoss?: true;
  /** The backend in this process has refused the request, and the call must not wait for it. */
  readonly isFinal?: true;
}

export type CallOutcome = Exclude<Outcome, Failed> | CallFailure;

export function unavailable(detail: string, retryAfterMs = 0): CallFailure {
  return failed("UNAVAILABLE", detail, { needed: 1, got: 0, retryAfterMs });
}

/** The failure for a request that was sent but got no response. A write may have been applied. */
export function lostResponse(isRead: boolean, detail: string): CallFailure {
  if (isRead) return unavailable(detail);
  return failed("OUTCOME_UNKNOWN", detail);
}

/** Marks a failure as caused by a lost connection. */
export function asConnectionLoss(failure: CallFailure): CallFailure {
  return { ...failure, isConnectionLoss: true };
}

/** A failure that the client produced itself, because of its retry budget or throttle. */
export function throttledFailure(
  reason: ThrottleReason,
  code: FailureCode,
  detail: string,
  numbers: Parameters<typeof failed>[2],
): CallFailure {
  return { ...failed(code, detail, numbers), throttled: reason };
}
