/** Repair and hints of the node behind a door, as with `gramme repair` and `gramme hints`. */
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { HintReport } from "../../core/replication/handoff/admin.ts";
import { leftOf } from "../../core/replication/anti-entropy/admin.ts";
import { checkNodeId, type NodeId } from "../../core/model/ring/node-id.ts";
import type { ServedNode } from "./backstage.ts";

/** Answers how many pairs of a partition and another owner are not proven yet. */
export function beginRepair({ host }: ServedNode, partition: number | undefined): number {
  return leftOf(host.repair({ kind: "compare", partition, from: 0 }));
}

/** To all, when no target is named. */
export function deliverHints({ host }: ServedNode, target: string): HintReport {
  return host.hints({ kind: "deliver", target: target === "" ? undefined : nodeIn(target) });
}

export function dropHints({ host }: ServedNode, target: string): HintReport {
  return host.hints({ kind: "drop", target: nodeIn(target) });
}

function nodeIn(name: string): NodeId {
  const problem = checkNodeId(name);
  if (problem === undefined) return name as NodeId;
  throw new GrammeError("INVALID_ARGUMENT", problem, { hint: "Name a node of the cluster" });
}
