/**
 * S13: a key is stored by its owners and by nobody else.
 *
 * A copy at a node that does not own the key is read by nobody and mended by nobody, until the node
 * becomes an owner and serves it as the truth.
 *
 * Where it holds: at the end, of members: what was removed is asked by nobody. That every owner
 * does hold the key is convergence (S5).
 */
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";

export function placement(run: RunView): Checker {
  return new PlacementChecker(run);
}

class PlacementChecker extends BaseChecker {
  readonly id = "S13";
  readonly rule = "a key is stored at its owners only";

  protected override checkFinalState(run: RunView): void {
    for (const node of run.members) {
      for (const { key } of run.contents(node)) {
        this.checked++;
        if (run.replicas(key).includes(node)) continue;
        this.violations.push(`${key}: stored at ${node}, owned by ${run.replicas(key).join(", ")}`);
      }
    }
  }
}
