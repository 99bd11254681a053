/**
 * How a request ended for whoever asked: what a node answered, or that no answer came.
 *
 * Between the caller and the node there is a way that may fail. What fails there is said in the
 * words of a node: a write that had left has `OUTCOME_UNKNOWN`, and whatever had no effect is
 * `UNAVAILABLE`, as with a node that is being closed.
 */
import type { Failed, FailureCode, Outcome } from "../protocol/outcomes.ts";
import { failed } from "../protocol/outcomes.ts";

/**
 * Why a client asked no node, though it might have: its budget for asking again was empty, or the
 * nodes are overloaded and it asks less of them.
 */
export type ThrottleReason = "retry-budget" | "throttle";

export interface CallFailure extends Failed {
  readonly throttled?: ThrottleReason;
  /** The node that was asked is gone: this says nothing of how busy the others are. */
  readonly isConnectionLoss?: true;
}

export type CallOutcome = Exclude<Outcome, Failed> | CallFailure;

export function unavailable(detail: string, retryAfterMs = 0): CallFailure {
  return failed("UNAVAILABLE", detail, { needed: 1, got: 0, retryAfterMs });
}

/** Nothing came back of what had left: a read is lost, a write may have been done. */
export function lostResponse(isRead: boolean, detail: string): CallFailure {
  if (isRead) return unavailable(detail);
  return failed("OUTCOME_UNKNOWN", detail);
}

/** So it ended because the node that was asked is gone. */
export function asConnectionLoss(failure: CallFailure): CallFailure {
  return { ...failure, isConnectionLoss: true };
}

/** A failure that would have been no failure yet, had the client not kept to its bounds. */
export function throttledFailure(
  reason: ThrottleReason,
  code: FailureCode,
  detail: string,
  numbers: Parameters<typeof failed>[2],
): CallFailure {
  return { ...failed(code, detail, numbers), throttled: reason };
}
