/**
 * Checker `leaks`: no request is leaked.
 *
 * Once clients are idle and every message has arrived, no node may have an open request and every
 * client operation must have completed. A leaked request blocks its client and holds its memory and
 * its in-flight permit forever.
 *
 * Applies at the end of a run.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";

export function requestLeaks(run: RunView): Checker {
  return new RequestLeaksChecker(run);
}

class RequestLeaksChecker extends BaseChecker {
  readonly id = "leaks";
  readonly rule = "an idle cluster has no open requests on any node or client";

  protected override checkFinalState(run: RunView): void {
    for (const node of run.nodes) {
      const open = run.openRequests(node);
      if (open > 0) this.violations.push(`${node} still has ${open} requests open`);
    }
    for (const entry of run.history) {
      this.checked++;
      if (entry.status !== "open") continue;
      const { key, operation, sequence, node, client } = entry;
      this.violations.push(
        `${key}: ${operation} ${sequence} of ${client} at ${node} never completed`,
      );
    }
  }
}
