/**
 * Check `determinism`: the same seed gives the same trace.
 *
 * A nondeterministic run cannot be replayed, shrunk or debugged. The trace hash covers the instant,
 * kind, endpoints and message of every event.
 *
 * Applies always, within one process and across JavaScript engines. It needs two runs, so it is not
 * a `Checker`.
 */
import type { RunResult } from "./run.ts";

/** Describes the differences between two runs of one seed. The list is empty if they match. */
export function differencesBetween(first: RunResult, second: RunResult): readonly string[] {
  if (first.traceHash === second.traceHash && first.events === second.events) return [];
  return [
    `seed ${first.seed} ran ${first.events} events with trace ${first.traceHash},` +
      ` and then ${second.events} with ${second.traceHash}`,
  ];
}
