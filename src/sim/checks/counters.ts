/**
 * Checker S22: a counter includes each addition exactly once.
 *
 * Each addition is a different power of two, so the sum shows which ones were applied. It must
 * include every acknowledged addition and no failed one. An addition that was applied twice looks
 * like the next power.
 *
 * Applies to every replica at the end of a run without data loss.
 */
import { utf8Decode } from "../../core/base/utf8.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import { BaseChecker } from "./base-checker.ts";
import { recordOf } from "./stored-records.ts";

/** The additions to each counter, in order. Their amounts are 1, 2, 4 and so on. */
export type Additions = ReadonlyMap<Key, readonly ClientOperation[]>;

export function counters(run: RunView, additions: Additions): Checker {
  return new CountersChecker(run, additions);
}

class CountersChecker extends BaseChecker {
  readonly id = "S22";
  readonly rule = "every acknowledged addition is counted exactly once";
  readonly #additions: Additions;

  constructor(run: RunView, additions: Additions) {
    super(run);
    this.#additions = additions;
  }

  protected override checkFinalState(run: RunView): void {
    for (const [key, additions] of this.#additions) {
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

function findMiscounts(sum: number, additions: readonly ClientOperation[]): readonly string[] {
  const violations: string[] = [];
  let rest = sum;
  for (const [index, { entry }] of additions.entries()) {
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
