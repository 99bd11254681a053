/**
 * B3: nothing is left open.
 *
 * When the clients are silent and every message has arrived, no node waits for anything and every
 * operation of every client has ended. A request that is never answered holds its client, its bytes
 * and its place among the requests in flight for ever.
 *
 * Where it holds: at the end.
 */
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";

export function requestLeaks(run: RunView): Checker {
  return new RequestLeaksChecker(run);
}

class RequestLeaksChecker extends BaseChecker {
  readonly id = "B3";
  readonly rule = "at rest no request is open, at any node or client";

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
        `${key}: ${operation} ${sequence} of ${client} at ${node} was never answered`,
      );
    }
  }
}
