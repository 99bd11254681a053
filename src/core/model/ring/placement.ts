/**
 * The interface of placement strategies, which choose the owners of every partition.
 *
 * A strategy runs on one node, once per cluster change, and its result is stored and distributed.
 * It must be deterministic, but different versions need not agree. It may also be slow: well under
 * a second for 100 nodes, and a few seconds for 1,000.
 *
 * A strategy must return min(replicas, nodes) distinct owners for each partition, with the
 * preferred coordinator first, and must respect the zone rule (see `zones.ts`). It sees whole nodes
 * only. `planLayout` then replaces each owner with one of its workers (see `workers.ts`).
 */
import { assert } from "../../base/assert.ts";
import { checkLayoutHeader, Layout, type LayoutNode } from "./layout.ts";
import { type NodeId, workerId, workerOf } from "./node-id.ts";
import { nodeLayoutOf, membersOf, type NodeSpec } from "./node-layout.ts";
import { workerFor } from "./workers.ts";

export interface PlacementStrategy {
  readonly name: string;
  /**
   * Returns the owner table in the format of `LayoutData.ownerIndexes`, with indexes into
   * `request.nodes`.
   */
  place(request: PlacementRequest): Uint16Array;
}

export interface PlacementRequest {
  /** Sorted by id. */
  readonly nodes: readonly LayoutNode[];
  readonly partitionCount: number;
  readonly replicas: number;
  /** The current layout, which a strategy may use to minimize movement. */
  readonly previous: Layout | undefined;
}

/** The input for planning a layout. The nodes may be in any order. */
export interface LayoutSpec {
  readonly epoch: number;
  readonly clusterId: string;
  readonly replicas: number;
  readonly partitionCount: number;
  readonly nodes: readonly NodeSpec[];
  readonly previous?: Layout | undefined;
}

/**
 * Plans a layout with the given strategy. The spec comes from an operator, so an invalid one
 * returns a problem instead of failing an assertion.
 */
export function planLayout(
  strategy: PlacementStrategy,
  spec: LayoutSpec,
): Layout | { readonly problem: string } {
  const { epoch, clusterId, replicas, partitionCount, previous } = spec;
  if (previous !== undefined && previous.partitionCount !== partitionCount) {
    const { partitionCount: fixed } = previous;
    return {
      problem: `the partition count of a cluster is fixed at ${fixed}, got ${partitionCount}`,
    };
  }
  const worker = spec.nodes.find(({ id }) => workerOf(id) > 0);
  if (worker !== undefined) return { problem: `${worker.id} is a worker: name its node instead` };
  const nodes = spec.nodes.toSorted(compareIds);
  const members = nodes.flatMap(membersOf).sort(compareIds);
  const header = { epoch, clusterId, strategy: strategy.name, replicas, partitionCount, nodes };
  const problem = checkLayoutHeader({ ...header, nodes: members });
  if (problem !== undefined) return { problem };
  const request = { nodes, partitionCount, replicas, previous: previous && nodeLayoutOf(previous) };
  const indexes = new Map(members.map(({ id }, index) => [id, index]));
  const width = Math.min(replicas, nodes.length);
  const ownerIndexes = strategy.place(request).map((index, entry) => {
    const { id, workers = 1 } = nodes[index]!;
    return indexes.get(workerId(id, workerFor(Math.floor(entry / width), workers)))!;
  });
  return new Layout({ ...header, nodes: members, ownerIndexes });
}

export interface LayoutMovement {
  /** The number of partitions that nodes must fetch, summed over all nodes. */
  readonly moved: number;
  /** The lower bound on `moved` for any layout with the same partition count per node. */
  readonly minimum: number;
  /** `moved / minimum`. It is 1 if movement is optimal, and Infinity if none was necessary. */
  readonly ratio: number;
}

export function movement(from: Layout, to: Layout): LayoutMovement {
  assert(
    from.partitionCount === to.partitionCount,
    "both layouts must have the same partition count",
  );
  const growth = new Map<NodeId, number>();
  let moved = 0;
  for (let partition = 0; partition < to.partitionCount; partition++) {
    const before = from.owners(partition);
    const after = to.owners(partition);
    for (const node of before) growth.set(node, (growth.get(node) ?? 0) - 1);
    for (const node of after) {
      growth.set(node, (growth.get(node) ?? 0) + 1);
      if (!before.includes(node)) moved += 1;
    }
  }
  let minimum = 0;
  for (const partitions of growth.values()) minimum += Math.max(0, partitions);
  return { moved, minimum, ratio: moved === minimum ? 1 : moved / minimum };
}

function compareIds({ id: one }: LayoutNode, { id: other }: LayoutNode): number {
  return one < other ? -1 : one > other ? 1 : 0;
}
