/** Converts between members and whole nodes, which operators and strategies see (`workers.ts`). */
import { Layout, type LayoutNode } from "./layout.ts";
import { type NodeId, nodeOf, workerId, workerOf } from "../node-id.ts";
import { workerCounts } from "./workers.ts";

/** A node as an operator describes it. */
export interface NodeSpec extends LayoutNode {
  /** The number of workers, if there are several. */
  readonly workers?: number | undefined;
}

/** Returns the workers of a node, which use consecutive ports. */
export function membersOf({ id, address, workers = 1, ...place }: NodeSpec): LayoutNode[] {
  return Array.from({ length: workers }, (_, worker) => {
    return { id: workerId(id, worker), address: workerAddress(address, worker), ...place };
  });
}

/** The inverse of `membersOf`. */
export function nodesOf(members: readonly LayoutNode[]): readonly NodeSpec[] {
  const counts = workerCounts(members);
  return members
    .filter(({ id }) => workerOf(id) === 0)
    .map((node) => (counts.get(node.id) === 1 ? node : { ...node, workers: counts.get(node.id) }));
}

export function workerAddress(address: string, worker: number): string {
  return worker === 0 ? address : address.replace(/[0-9]+$/, (port) => `${Number(port) + worker}`);
}

/** Replaces every worker with its node. Returns `layout` itself if no node has several workers. */
export function nodeLayoutOf(layout: Layout): Layout {
  const { nodes: members, change, removed } = layout;
  if (layout.workers.size === members.length) return layout;
  const nodes = members.filter(({ id }) => workerOf(id) === 0);
  const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
  const table = (owners: Uint16Array): Uint16Array =>
    owners.map((index) => indexes.get(nodeOf(members[index]!.id))!);
  const only = (ids: readonly NodeId[]): NodeId[] => ids.filter((id) => workerOf(id) === 0);
  return new Layout({
    ...layout.data,
    nodes,
    ownerIndexes: table(layout.ownerIndexes),
    removed: only(removed),
    change: change && {
      ...change,
      ownerIndexes: table(change.ownerIndexes),
      amendedMoves: new Map(
        [...change.amendedMoves].map(([partition, { from, to }]) => {
          return [partition, { from: from.map(nodeOf), to: to.map(nodeOf) }];
        }),
      ),
      leaving: only(change.leaving),
      joining: only(change.joining),
      lost: only(change.lost),
    },
  });
}
