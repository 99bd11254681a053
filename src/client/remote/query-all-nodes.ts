/** Sends the same query to several nodes concurrently. */
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../core/model/node-id.ts";
import { nodesOf } from "../../core/model/ring/node-layout.ts";
import { nodeStatuses } from "../../core/node/reports/node-statuses.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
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

/** Queries the status of every process, and returns one reply per node. */
export async function queryStatuses(
  layout: Layout,
  query: (node: NodeId) => Promise<NodeStatus | CallFailure>,
): Promise<readonly NodeReply<NodeStatus>[]> {
  return repliesByNode(layout, await queryAllNodes(layout.nodes, query));
}

export function repliesByNode(
  layout: Layout,
  replies: readonly NodeReply<NodeStatus>[],
): readonly NodeReply<NodeStatus>[] {
  if (layout.processCounts.size === layout.nodes.length) return replies;
  const statuses = nodeStatuses(
    layout,
    replies.flatMap(({ report }) => report ?? []),
  );
  return nodesOf(layout.nodes).map((node) => {
    const failed = replies.find((each) => !each.report && nodeOf(each.node.id) === node.id);
    return {
      node,
      report: statuses.find(({ id }) => id === node.id),
      reason: failed?.reason ?? "",
    };
  });
}

function isFailure(response: object): response is CallFailure {
  return "kind" in response && response.kind === "failed";
}
