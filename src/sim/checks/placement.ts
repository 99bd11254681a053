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

export function placement(_run: RunView): Checker {
  return new PlacementChecker();
}

class PlacementChecker implements Checker {
  readonly id = "S13";
  readonly rule = "a key is stored at its owners only";
  #checked = 0;

  get checked(): number {
    return this.#checked;
  }

  finish(run: RunView): readonly string[] {
    const violations: string[] = [];
    for (const node of run.members) {
      for (const { key } of run.contents(node)) {
        this.#checked++;
        if (run.replicas(key).includes(node)) continue;
        violations.push(`${key}: stored at ${node}, owned by ${run.replicas(key).join(", ")}`);
      }
    }
    return violations;
  }
}
