/**
 * Checker `conditional-writes`: a conditional write replaces exactly the values that its update has
 * seen.
 *
 * When a coordinator stores a conditional put, its row must hold the expected values:
 *
 *     an unexpected value    the put loses another update, or drops a sibling that it has not seen
 *     a missing value        the put revives a key that was deleted after its read
 *
 * The rule holds on each coordinator under all faults, so no update is lost while there is only
 * one. A value with a TTL may be unexpected, because it stays in the row after it has expired.
 * Rows that the coordinator's full disk has rejected may count as a part of its row.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";
import { WriteEvidence } from "./write-evidence.ts";

export function conditionalWrites(run: RunView): Checker {
  return new ConditionalWritesChecker(run);
}

class ConditionalWritesChecker extends BaseChecker {
  readonly id = "conditional-writes";
  readonly rule = "a conditional write replaces exactly the values that its update has seen";
  readonly #evidence: WriteEvidence = this.track(new WriteEvidence(this.run));

  protected override checkFinalState({ history }: RunView): void {
    const expiring = new Set(history.filter(({ ttlMs }) => ttlMs > 0).map(({ value }) => value));
    for (const put of history) {
      const { expectedValues, key, sequence } = put;
      if (expectedValues === undefined || put.operation !== "put") continue;
      for (const { priorValues, unstoredValues } of this.#evidence.mintedOf(put)) {
        this.checked++;
        const missing = expectedValues.filter((value) => !priorValues.includes(value));
        const unexpected = priorValues.filter((value) => {
          return !expectedValues.includes(value) && !expiring.has(value);
        });
        const isExact = [...missing, ...unexpected].every((value) =>
          unstoredValues.includes(value),
        );
        if (isExact) continue;
        this.violations.push(
          `${key}: conditional put ${sequence} expected [${expectedValues.join(", ")}], but ` +
            `replaced [${priorValues.join(", ")}]`,
        );
      }
    }
  }
}
