/**
 * Checker `conditional-writes`: no update of a plain key in a linearizable bucket is lost.
 *
 * An update replaces the value that it has read, unless the key has changed. Values are unique, so
 * at most one update can replace each of them. Applies always.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";

export function conditionalWrites(run: RunView): Checker {
  return new ConditionalWritesChecker(run);
}

class ConditionalWritesChecker extends BaseChecker {
  readonly id = "conditional-writes";
  readonly rule = "of the updates that have read the same value, at most one succeeds";

  protected override checkFinalState({ history }: RunView): void {
    const replacers = new Map<string, number>();
    for (const { status, expectedValues = [], key, sequence } of history) {
      for (const value of status === "ok" ? expectedValues : []) {
        this.checked++;
        const other = replacers.get(value);
        replacers.set(value, sequence);
        if (other === undefined) continue;
        this.violations.push(`${key}: updates ${other} and ${sequence} both replaced ${value}`);
      }
    }
  }
}
