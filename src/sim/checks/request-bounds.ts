/**
 * B2: what a node has open is bounded, at all times.
 *
 *     in flight   at most `inFlightMax` requests without an answer
 *     open        answered ones that wait for late owners too: three times as many at most
 *
 * A queue without a bound is a failure that has not happened yet. Looked at whenever a node speaks
 * to another: that is when it has just begun something.
 *
 * Where it holds: always.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";

const OPEN_FACTOR = 3;
/** One node says the same again and again. */
const VIOLATIONS_MAX = 10;

export function requestBounds(run: RunView): Checker {
  return new RequestBoundsChecker(run);
}

class RequestBoundsChecker extends BaseChecker {
  readonly id = "B2";
  readonly rule =
    "the requests of a node in flight, and those it has open, stay under their limits";

  constructor(run: RunView) {
    super(run);
    this.observe({
      onSend: (from, _to, message) => {
        if (
          message.kind === "read" ||
          message.kind === "write" ||
          message.kind === "forward-request"
        ) {
          this.#check(from);
        }
      },
    });
  }

  #check(node: NodeId): void {
    this.checked++;
    const { inFlightMax } = this.run.config;
    const inFlight = this.run.requestsInFlight(node);
    const open = this.run.openRequests(node);
    if (inFlight <= inFlightMax && open <= OPEN_FACTOR * inFlightMax) return;
    if (this.violations.length >= VIOLATIONS_MAX) return;
    this.violations.push(
      `${node} has ${inFlight} requests in flight and ${open} open, ` +
        `${inFlightMax} and ${OPEN_FACTOR * inFlightMax} are the most`,
    );
  }
}
