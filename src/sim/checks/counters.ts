/**
 * S22: what was added to a counter is in it, once.
 *
 * Each addition to a counter is another power of two, so its sum says which of them it holds: every
 * acknowledged one, none that failed, and none twice, which would look like the next power.
 *
 * Where it holds: at the end, at every owner, in runs in which nobody forgets.
 */
import { utf8Decode } from "../../core/base/utf8.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import { BaseChecker } from "./base-checker.ts";
import { recordOf } from "./stored-records.ts";

/** In order: the first is 1, the next 2, then 4. */
export type Additions = ReadonlyMap<Key, readonly ClientOperation[]>;

export function counters(run: RunView, additions: Additions): Checker {
  return new CountersChecker(run, additions);
}

class CountersChecker extends BaseChecker {
  readonly id = "S22";
  readonly rule = "an acknowledged addition counts, and none counts twice";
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
      `${sum} ${isIncluded ? "has" : "lacks"} 2^${index}, which was answered ${entry.status}`,
    );
  }
  if (rest !== 0) violations.push(`${sum} is more than was ever added`);
  return violations;
}
