/**
 * S5: after heal, the copies of a key are equal.
 *
 * All owners of a key hold the same context, the same dots and the same bytes under each dot. Equal
 * vectors are not enough: two copies can have seen the same writes and kept different ones, and
 * nothing would ever mend a difference that digests do not show.
 *
 * Where it holds: at the end, when every node is up, every link works, and every key was read from
 * all of its owners. A row that is still damaged then is a difference like any other.
 */
import { bytesEqual } from "../../core/base/bytes.ts";
import { sameContext } from "../../core/model/causality/context.ts";
import type { CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";
import { recordOf, sameDot, valueOf } from "./stored-records.ts";

export function convergence(run: RunView): Checker {
  return new ConvergenceChecker(run);
}

class ConvergenceChecker extends BaseChecker {
  readonly id = "S5";
  readonly rule = "after heal all owners of a key hold the same record";

  protected override checkFinalState(run: RunView): void {
    for (const key of run.keys) this.#compareReplicas(run, key);
  }

  #compareReplicas(run: RunView, key: Key): void {
    const [first, ...others] = run.replicas(key);
    const reference = recordOf(run.row(first!, key));
    if (reference === undefined) {
      this.violations.push(`${key}: the row at ${first} is still damaged`);
      return;
    }
    for (const other of others) {
      this.checked++;
      const copy = recordOf(run.row(other, key));
      const difference = copy === undefined ? "is still damaged" : differenceOf(reference, copy);
      if (difference === undefined) continue;
      this.violations.push(`${key}: the row at ${other} ${difference}, compared with ${first}`);
    }
  }
}

function differenceOf(reference: CausalRecord, copy: CausalRecord): string | undefined {
  if (!sameContext(reference.context, copy.context)) return "has seen other writes";
  const referenceValues = reference.dots.map(valueOf).join(", ");
  if (reference.dots.length !== copy.dots.length) {
    const copyValues = copy.dots.map(valueOf).join(", ");
    return `has seen the same writes and keeps ${copyValues}, not ${referenceValues}`;
  }
  for (let i = 0; i < reference.dots.length; i++) {
    const left = reference.dots[i]!;
    const right = copy.dots[i]!;
    if (!sameDot(left, right)) return `keeps ${valueOf(right)} in place of ${valueOf(left)}`;
    if (!bytesEqual(left.payload, right.payload)) return `has other bytes for ${valueOf(left)}`;
  }
  return undefined;
}
