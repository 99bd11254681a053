/** Measures how evenly a layout distributes its partitions, relative to node weights. */
import type { Layout } from "../layout.ts";
import type { NodeId } from "../../node-id.ts";

export interface NodeLoad {
  /**
   * The number of partitions that the node owns. `coordinated` counts those for which it is the
   * preferred coordinator.
   */
  readonly partitions: number;
  readonly coordinated: number;
  /** Owned partitions divided by the node's fair share by weight. 1 is exactly fair. */
  readonly share: number;
  readonly coordinatorShare: number;
}

export interface LayoutBalance {
  readonly perNode: ReadonlyMap<NodeId, NodeLoad>;
  /** The largest `share`, which is the max/mean ratio of the weighted load. */
  readonly maxOverMean: number;
  readonly coordinatorMaxOverMean: number;
}

export function balanceOf(layout: Layout): LayoutBalance {
  const { nodes, partitionCount } = layout;
  const partitions = new Map<NodeId, number>(nodes.map(({ id }) => [id, 0]));
  const coordinatedCounts = new Map(partitions);
  let total = 0;
  for (let partition = 0; partition < partitionCount; partition++) {
    const owners = layout.owners(partition);
    total += owners.length;
    coordinatedCounts.set(owners[0]!, coordinatedCounts.get(owners[0]!)! + 1);
    for (const owner of owners) partitions.set(owner, partitions.get(owner)! + 1);
  }
  const totalWeight = nodes.reduce((sum, node) => sum + node.weight, 0);
  const perNode = new Map<NodeId, NodeLoad>();
  let maxOverMean = 0;
  let coordinatorMaxOverMean = 0;
  for (const { id, weight } of nodes) {
    const part = weight / totalWeight;
    const owned = partitions.get(id)!;
    const coordinated = coordinatedCounts.get(id)!;
    const share = owned / (total * part);
    const coordinatorShare = coordinated / (partitionCount * part);
    perNode.set(id, { partitions: owned, coordinated, share, coordinatorShare });
    maxOverMean = Math.max(maxOverMean, share);
    coordinatorMaxOverMean = Math.max(coordinatorMaxOverMean, coordinatorShare);
  }
  return { perNode, maxOverMean, coordinatorMaxOverMean };
}
