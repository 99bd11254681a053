/** Sends the same query to several nodes concurrently. */
import type { LayoutNode } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";

export interface NodeReply<Report> {
  readonly node: LayoutNode;
  /** Undefined if the node did not respond. */
  readonly report: Report | undefined;
  /** Explains a missing report. Empty if the node responded. */
  readonly reason: string;
}

/** Returns one reply per node, in the order of `nodes`. An unavailable node is not an error. */
export function queryAllNodes<Report extends object>(
  nodes: readonly LayoutNode[],
  query: (node: NodeId) => Promise<Report | CallFailure>,
): Promise<readonly NodeReply<Report>[]> {
  return Promise.all(
    nodes.map(async (node) => {
      const response = await query(node.id);
      if (isFailure(response)) return { node, report: undefined, reason: response.detail };
      return { node, report: response, reason: "" };
    }),
  );
}

function isFailure(response: object): response is CallFailure {
  return "kind" in response && response.kind === "failed";
}
