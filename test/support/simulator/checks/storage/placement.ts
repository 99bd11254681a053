/**
 * Checker `placement`: a key is stored only on its replicas.
 *
 * A copy on any other node is never read or repaired. If that node later becomes a replica, it
 * serves the stale copy.
 *
 * Applies to members at the end of a run, since removed nodes are never queried. Checker
 * `convergence` verifies that every replica does hold the key.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";

export function placement(run: RunView): Checker {
  return new PlacementChecker(run);
}

class PlacementChecker extends BaseChecker {
  readonly id = "placement";
  readonly rule = "a key is stored only on its replicas";

  protected override checkFinalState(run: RunView): void {
    for (const node of run.members) {
      for (const { key } of run.contents(node)) {
        this.checked++;
        if (run.replicas(key).includes(node)) continue;
        this.violations.push(
          `${key}: stored at ${node}, but its replicas are ${run.replicas(key).join(", ")}`,
        );
      }
    }
  }
}
