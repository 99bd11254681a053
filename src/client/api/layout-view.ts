/** Converts a `Layout` to the plain data that `Store.layout` returns. */
import { balanceOf } from "../../core/model/ring/placement/balance.ts";
import { MOVED } from "../../core/model/ring/changes/layout-change.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeLayoutOf } from "../../core/model/ring/node-layout.ts";
import { resolveStrategy } from "../../core/model/ring/placement/strategies.ts";
import type { Count } from "../../core/base/count.ts";

/** The cluster's members and the assignment of partitions to them, as JSON-serializable data. */
export interface LayoutView {
  /** The ID of the cluster. */
  readonly clusterId: string;
  /** The version of the layout. It increases with every change. */
  readonly epoch: Count;
  /** A hash that is equal on two nodes exactly when they agree on every partition's owners. */
  readonly fingerprint: string;
  /** The placement strategy that produced the layout. */
  readonly strategy: string;
  /** The number of ring tokens per node, or 0 if the strategy does not use tokens. */
  readonly virtualNodes: Count;
  /** The replication factor, N. In a cluster with regions, it applies to each region. */
  readonly replicas: Count;
  /** The regions that have their own number of replicas. */
  readonly regionReplicas: Readonly<Record<string, Count>>;
  /** The number of partitions into which keys are hashed. */
  readonly partitionCount: Count;
  /** The members, sorted by ID. */
  readonly nodes: readonly NodeView[];
  /** The owners of each partition, starting with the preferred coordinator. */
  readonly owners: readonly (readonly string[])[];
  /** The largest share of any node divided by the mean share. 1 is perfectly balanced. */
  readonly maxOverMean: number;
  /** The layout change in progress, or null if there is none. */
  readonly change: ChangeView | null;
}

/** A layout change in progress. Partitions move to the target layout individually. */
export interface ChangeView {
  /** The placement strategy of the target layout. */
  readonly strategy: string;
  /** The number of ring tokens per node in the target layout, or 0. */
  readonly virtualNodes: Count;
  /** The replication factor of the target layout. */
  readonly replicas: Count;
  /** The nodes that stop being members when the change completes. */
  readonly leaving: readonly string[];
  /** The owners of each partition in the target layout, starting with the preferred coordinator. */
  readonly owners: readonly (readonly string[])[];
  /** The number of partitions that already have their target owners. */
  readonly moved: Count;
  /** The total number of partitions. */
  readonly partitions: Count;
  /** Whether an operator has paused the change. */
  readonly isPaused: boolean;
}

/** One member of a {@link LayoutView}. */
export interface NodeView {
  /** The ID of the node. */
  readonly id: string;
  /**
   * The node's "host:port". It is empty if it was not configured and has not been discovered yet.
   */
  readonly address: string;
  /** The node's relative capacity, which determines its share of partitions. */
  readonly weight: number;
  /** The node's failure domain, or empty if it has none. */
  readonly zone: string;
  /** The node's region, or empty if the cluster has no regions. */
  readonly region: string;
  /** The number of partitions that the node owns. */
  readonly partitions: Count;
  /** The number of partitions for which the node is the preferred coordinator. */
  readonly preferred: Count;
  /** The node's actual share of partitions divided by the share that its weight calls for. */
  readonly share: number;
}

export function layoutView(members: Layout): LayoutView {
  const layout = nodeLayoutOf(members);
  const { clusterId, epoch, strategy, replicas, partitionCount } = layout;
  const balance = balanceOf(layout);
  const nodes = layout.nodes.map(({ id, address, weight, zone, region = "" }) => {
    const { partitions, coordinated: preferred, share } = balance.perNode.get(id)!;
    return { id, address, weight, zone, region, partitions, preferred, share };
  });
  return {
    clusterId,
    epoch,
    fingerprint: members.fingerprint(),
    ...resolveStrategy(strategy),
    replicas,
    regionReplicas: { ...layout.regionReplicas },
    partitionCount,
    nodes,
    owners: Array.from({ length: partitionCount }, (_, partition) => [...layout.owners(partition)]),
    maxOverMean: balance.maxOverMean,
    change: changeView(layout),
  };
}

function changeView(layout: Layout): ChangeView | null {
  const { change, partitionCount: partitions } = layout;
  if (change === undefined) return null;
  const { strategy, replicas, leaving, stages, isPaused } = change;
  const moved = stages.reduce((count, stage) => (stage === MOVED ? count + 1 : count), 0);
  const owners = Array.from({ length: partitions }, (_, each) => [...layout.nextOwners(each)]);
  const head = { ...resolveStrategy(strategy), replicas, leaving, owners };
  return { ...head, moved, partitions, isPaused };
}
