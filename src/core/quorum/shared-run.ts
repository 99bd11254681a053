/** The refusal of a run (`protocol/run.ts`) that several connections share. See rule L57. */
import { type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";

/** Ends a shared run whose first command would have to wait. No caller retries a conflict. */
export const WOULD_WAIT: Failed = failed(
  "CONFLICT",
  "a shared run cannot wait for its key; nothing was written, so send its commands separately",
);

/** Whether the outcome is `WOULD_WAIT`. No command has run or failed then, so none is reported. */
export function wouldWait({ isShared }: ClientRequest, outcome: Outcome): boolean {
  return isShared && outcome.kind === "failed" && outcome.code === WOULD_WAIT.code;
}
