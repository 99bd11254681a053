/**
 * Lets a node report a whole transaction or update of the TypeScript client, although it sees only
 * single requests. The batch that can end the transaction states what has happened before it. This
 * is only for monitoring, and no plan or replica depends on it.
 */
import type { TransactionProgress } from "./atomic-batch.ts";
import type { FailureCode, Outcome } from "./outcomes.ts";
import type { ClientRequest } from "./requests.ts";

/** `retried` is a conflict after which the client's transaction goes on, so it is no failure. */
export type OutcomeName = Exclude<Outcome["kind"], "failed"> | "retried" | FailureCode;

export function outcomeNameOf({ operation, body }: ClientRequest, outcome: Outcome): OutcomeName {
  if (outcome.kind !== "failed") return outcome.kind;
  const { code, context } = outcome;
  if (code !== "CONFLICT" || operation !== "batch" || body.turn === undefined) return code;
  // A conflict without a failed check only asks the client to send the batch again.
  return body.progress?.isLastRun === true && context.length > 0 ? code : "retried";
}

/**
 * Returns the progress of the transaction that this outcome ends. After a failure other than a
 * conflict, the node cannot know whether the client sends the batch again.
 */
export function endedTransactionOf(
  request: ClientRequest,
  outcome: Outcome,
): TransactionProgress | undefined {
  if (request.operation !== "batch") return undefined;
  const hasEnded = outcome.kind !== "failed" || outcomeNameOf(request, outcome) === "CONFLICT";
  return hasEnded ? request.body.progress : undefined;
}

/** Returns the time of a request, plus the earlier time of the transaction that it has ended. */
export function wholeMsOf(requestMs: number, ended: TransactionProgress | undefined): number {
  return ended === undefined ? requestMs : ended.contentionMs + ended.callbackMs + requestMs;
}
