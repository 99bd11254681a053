/**
 * Checker `known-outcomes`: every command has a known outcome while one node at a time fails in a
 * linearizable bucket, and during planned operations in either kind of bucket. `serializability`
 * and `counters` check that it acts at most once.
 *
 * It does not apply to failures in a Dynamo bucket, of which guarantees.md says: "A write in flight
 * on a failed coordinator gets `OUTCOME_UNKNOWN`."
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { CommandEntry } from "#src/sim/cluster/commands.ts";
import { BaseChecker } from "../base-checker.ts";

export function knownOutcomes(run: RunView): Checker {
  return new KnownOutcomesChecker(run);
}

class KnownOutcomesChecker extends BaseChecker {
  readonly id = "known-outcomes";
  readonly rule =
    "no outcome is unknown under one fault in a linearizable bucket, or in a planned operation";

  constructor(run: RunView) {
    super(run);
    this.observe({
      onCommand: (entry) => this.#check(entry),
    });
  }

  #check({ command, status, call }: CommandEntry): void {
    this.checked++;
    if (status !== "info") return;
    const attempts = call.attempts.map(({ node, failure }) => `${node} ${failure}`).join(", ");
    this.violations.push(`the ${command.kind} at ${call.invokedAt} has no outcome: ${attempts}`);
  }
}
