/**
 * Checker `convergence`: after healing, all replicas of a key are equal.
 *
 * Every replica must hold the same context, the same dots and the same bytes for each dot. Equal
 * contexts are not enough: two replicas can have seen the same writes but kept different ones, and
 * a difference that digests do not show would never be repaired.
 *
 * Applies at the end of a run, when every node is up, every link works and every key has been read
 * from all of its replicas. A row that is still damaged counts as a difference.
 */
import { bytesEqual } from "#src/core/base/bytes.ts";
import { sameContext } from "#src/core/model/causality/context.ts";
import type { CausalRecord } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { recordOf, sameDot, valueOf } from "./stored-records.ts";

export function convergence(run: RunView): Checker {
  return new ConvergenceChecker(run);
}

class ConvergenceChecker extends BaseChecker {
  readonly id = "convergence";
  readonly rule = "after healing, all replicas of a key hold the same record";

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
  if (!sameContext(reference.context, copy.context)) return "has a different context";
  const referenceValues = reference.dots.map(valueOf).join(", ");
  if (reference.dots.length !== copy.dots.length) {
    const copyValues = copy.dots.map(valueOf).join(", ");
    return `has the same context but holds ${copyValues}, not ${referenceValues}`;
  }
  for (let i = 0; i < reference.dots.length; i++) {
    const left = reference.dots[i]!;
    const right = copy.dots[i]!;
    if (!sameDot(left, right)) return `holds ${valueOf(right)} instead of ${valueOf(left)}`;
    if (!bytesEqual(left.payload, right.payload)) return `has different bytes for ${valueOf(left)}`;
  }
  return undefined;
}
