/**
 * Checker `counters`: a counter includes each addition exactly once.
 *
 * The additions to a counter are 1, 2, 4 and so on, so the sum shows which ones were applied. It
 * must include every acknowledged addition and no failed one. An addition that was applied twice
 * looks like the next power.
 *
 * Applies to every replica at the end of a counter run (`runner/counter-run.ts`).
 */
import { utf8Decode } from "../../core/base/utf8.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { recordOf } from "./stored-records.ts";

export function counters(run: RunView): Checker {
  return new CountersChecker(run);
}

class CountersChecker extends BaseChecker {
  readonly id = "counters";
  readonly rule = "every acknowledged addition is counted exactly once";

  protected override checkFinalState(run: RunView): void {
    for (const key of new Set(run.mutationHistory.map((entry) => entry.key))) {
      const additions = run.mutationHistory.filter((entry) => entry.key === key);
      this.checked += additions.length;
      for (const node of run.replicas(key)) {
        const record = recordOf(run.row(node, key));
        const value = record && siblingsOf(record, run.wallMs(node))[0]?.value;
        const sum = value === undefined ? 0 : Number(utf8Decode(value));
        this.violations.push(
          ...findMiscounts(sum, additions).map((problem) => `${key} at ${node}: ${problem}`),
        );
      }
    }
  }
}

function findMiscounts(sum: number, additions: readonly HistoryEntry[]): readonly string[] {
  const violations: string[] = [];
  let rest = sum;
  for (const [index, entry] of additions.entries()) {
    const isIncluded = rest % 2 === 1;
    rest = Math.floor(rest / 2);
    if (entry.status === "info" || entry.status === "open") continue;
    if (isIncluded === (entry.status === "ok")) continue;
    violations.push(
      `${sum} ${isIncluded ? "has" : "lacks"} 2^${index}, whose status is ${entry.status}`,
    );
  }
  if (rest !== 0) violations.push(`${sum} exceeds the sum of all additions`);
  return violations;
}
