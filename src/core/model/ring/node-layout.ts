/** Converts between members and the whole nodes that operators and strategies see. */
import { Layout, type LayoutNode } from "./layout.ts";
import { type NodeId, nodeOf, memberIdOf, processIndexOf } from "../node-id.ts";
import { countProcesses } from "./processes.ts";

/** A node as an operator describes it. */
export interface NodeSpec extends LayoutNode {
  /** The number of processes, if there are several. */
  readonly processes?: number | undefined;
}

/** Returns the processes of a node, which use consecutive ports. */
export function membersOf({ id, address, processes = 1, ...place }: NodeSpec): LayoutNode[] {
  return Array.from({ length: processes }, (_, index) => {
    return { id: memberIdOf(id, index), address: processAddress(address, index), ...place };
  });
}

/** The inverse of `membersOf`. */
export function nodesOf(members: readonly LayoutNode[]): readonly NodeSpec[] {
  const counts = countProcesses(members);
  return members
    .filter(({ id }) => processIndexOf(id) === 0)
    .map((one) => (counts.get(one.id) === 1 ? one : { ...one, processes: counts.get(one.id) }));
}

export function processAddress(address: string, index: number): string {
  return index === 0 ? address : address.replace(/[0-9]+$/, (port) => `${Number(port) + index}`);
}

/** Replaces every process with its node. Returns `layout` itself if each node has only one. */
export function nodeLayoutOf(layout: Layout): Layout {
  const { nodes: members, change, removed } = layout;
  if (layout.processCounts.size === members.length) return layout;
  const nodes = members.filter(({ id }) => processIndexOf(id) === 0);
  const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
  const table = (owners: Uint16Array): Uint16Array =>
    owners.map((index) => indexes.get(nodeOf(members[index]!.id))!);
  const only = (ids: readonly NodeId[]): NodeId[] => ids.filter((id) => processIndexOf(id) === 0);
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
