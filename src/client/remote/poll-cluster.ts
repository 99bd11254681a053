/** The one poll from which the CLI and the gateways get the description of a cluster. */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { ClusterView } from "../../core/node/reports/cluster-view.ts";
import { describeCluster } from "../../core/node/reports/describe-cluster.ts";
import type { NodeStatus, WorkReport } from "../../core/node/reports/status.ts";
import { type NodeReply, queryAllNodes, repliesByNode } from "./query-all-nodes.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";

/** The calls with which a client, or a node for its gateways, reaches a member. */
export interface MemberQueries {
  status(member: NodeId): Promise<NodeStatus | CallFailure>;
  work(member: NodeId): Promise<WorkReport | CallFailure>;
}

export interface PolledCluster {
  readonly view: ClusterView;
  /** One reply per node. */
  readonly nodes: readonly NodeReply<NodeStatus>[];
  /** The status of each member that responded. */
  readonly members: readonly NodeStatus[];
  readonly work: ReadonlyMap<string, WorkReport>;
}

/** Queries all members, and describes the cluster. `servedBy` is empty for a client. */
export async function pollCluster(
  layout: Layout,
  servedBy: string,
  queries: MemberQueries,
): Promise<PolledCluster> {
  const time = Date.now();
  const [replies, reports] = await Promise.all([
    queryAllNodes<NodeStatus>(layout.nodes, (id) => queries.status(id)),
    queryAllNodes<WorkReport>(layout.nodes, (id) => queries.work(id)),
  ]);
  const statuses = replies.flatMap(({ report }) => report ?? []);
  const work = new Map(
    reports.flatMap(({ node: { id }, report }) => (report ? [[id, report] as const] : [])),
  );
  const view = describeCluster({ layout, servedBy, time, statuses, work });
  return { view, nodes: repliesByNode(layout, replies), members: statuses, work };
}
