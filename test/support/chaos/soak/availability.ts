/** Decides whether a call of a soak run may fail. Under the fault of one node, hardly any may. */
import type { Fault, FaultKind } from "../fault-plan.ts";

const OF_SEVERAL_NODES: readonly FaultKind[] = ["split", "bridge", "ring", "power-cut-most"];
/** The loops of these features race on purpose. */
const CONDITIONAL = ["linearizable", "list"];
/** The features in Dynamo buckets, whose writes are not resent. */
const DYNAMO = [
  "newest",
  "cold",
  "siblings",
  "ttl",
  "range",
  "counter",
  "set",
  "map",
  "sorted-set",
];

export interface FailedCall {
  readonly feature: string;
  readonly code: string;
  /** The node that has received a Redis command. */
  readonly host: number | undefined;
}

/** `faults` are those that were active, or not yet recovered from, at some time of the call. */
export function expectedCause(
  { feature, code, host }: FailedCall,
  faults: readonly Pick<Fault, "kind" | "nodes">[],
): string | undefined {
  if (CONDITIONAL.includes(feature) && code === "CONFLICT") return "condition not met";
  if (faults.some(({ kind }) => OF_SEVERAL_NODES.includes(kind))) return "several nodes at fault";
  if (faults.some(({ nodes }) => nodes[0] === host)) return "Redis connection to the faulty node";
  const isUnknown = DYNAMO.includes(feature) && code === "OUTCOME_UNKNOWN";
  return isUnknown && faults.length > 0 ? "unknown outcome in a Dynamo bucket" : undefined;
}
