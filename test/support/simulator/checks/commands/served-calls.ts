/**
 * Checker `served-calls`: while one node at a time fails, for however long, every call of the
 * client library gets its reply in time. No call fails, has an unknown outcome, or is stuck.
 * `serializability` and `counters` check that it acts exactly once. In a Dynamo bucket, a write
 * that was in flight on the failed node may have an unknown outcome, but must not wait for its
 * deadline. guarantees.md says: "A write in flight on a failed coordinator gets `OUTCOME_UNKNOWN`."
 *
 * Applies if the commands go through the client library.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "../base-checker.ts";

/** The time for which the library retries a call. Every long fault lasts longer. */
const CALL_MS_MAX = 10_000;
/** The timeout of one attempt. */
const UNKNOWN_MS_MAX = 4_000;

export function servedCalls(run: RunView): Checker {
  return new ServedCallsChecker(run);
}

class ServedCallsChecker extends BaseChecker {
  readonly id = "served-calls";
  readonly rule = "every call gets its reply in time under one fault";

  constructor(run: RunView) {
    super(run);
    this.observe({
      onCommand: ({ status, call }) => {
        this.checked++;
        const tookMs = Math.round(call.completedAt! - call.invokedAt);
        // A unique index rejects a write because of the data, and not because of a fault. Such a
        // call has not failed in the sense of "One failed node fails no call" in guarantees.md.
        const hasReply = status === "ok" || call.code === "UNIQUE_VIOLATION";
        const mayBeUnknown = call.bucket !== "linearizable" && tookMs < UNKNOWN_MS_MAX;
        if (status === "info" && mayBeUnknown) return;
        if (!hasReply) this.#report(call, `ended as ${call.code} after ${tookMs} ms`);
        else if (tookMs > CALL_MS_MAX) this.#report(call, `took ${tookMs} ms`);
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const call of run.commandRequests) {
      if (call.status === "open") this.#report(call, "never ended");
    }
  }

  #report({ operation, key, invokedAt }: HistoryEntry, problem: string): void {
    this.violations.push(
      `the ${operation} of ${JSON.stringify(key)} at ${Math.round(invokedAt)} ms ${problem}`,
    );
  }
}
