/**
 * Checker `request-bounds`: the number of requests that a node has open is bounded.
 *
 *     in flight   at most `inFlightMax` requests without a response
 *     open        at most three times as many, including completed ones that await late replicas
 *                and, in a run with transactions, one read for each request in flight
 *
 * The steps of transactions across partitions pass these limits, because the requests that fill a
 * node may be waiting for them (rule X12). The limits of all nodes together bound them.
 *
 * An unbounded queue eventually fails. The check runs whenever a node sends a read, write or
 * forwarded request, because the counts have just increased at that point.
 *
 * Applies always.
 */
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";

const OPEN_FACTOR = 3;
/** A batch of a run has at most three participants, each of which may be finished twice at once. */
const STEPS_PER_REQUEST = 6;
/** Limits the output, because a node over its limit repeats the same violation. */
const VIOLATIONS_MAX = 10;

export function requestBounds(run: RunView): Checker {
  return new RequestBoundsChecker(run);
}

class RequestBoundsChecker extends BaseChecker {
  readonly id = "request-bounds";
  readonly rule = "a node's in-flight and open requests stay within their limits";
  #hasTransactions = false;

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: ({ operation }) => void (this.#hasTransactions ||= operation === "transaction"),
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
    const reads = this.#hasTransactions ? inFlight : 0;
    const excess = Math.max(inFlight - inFlightMax, open - reads - OPEN_FACTOR * inFlightMax);
    if (excess <= 0) return;
    const stepsMax = STEPS_PER_REQUEST * inFlightMax * this.run.nodes.length;
    if (excess <= Math.min(this.run.openSteps(node), stepsMax)) return;
    if (this.violations.length >= VIOLATIONS_MAX) return;
    this.violations.push(
      `${node} has ${inFlight} requests in flight and ${open} open, but the limits are ` +
        `${inFlightMax} and ${OPEN_FACTOR * inFlightMax}`,
    );
  }
}
