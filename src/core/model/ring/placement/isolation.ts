/**
 * The isolation of a group, with which it can be sharded although it has filled its nodes. Those
 * nodes keep the group's partition and own no other, so the copy goes only to the other nodes. The
 * old rows stay until the switch, and the move can thus be canceled at any time.
 *
 * The catalogue marks the buckets of an isolated group. Every layout change respects the mark for
 * as long as the group has its partition.
 */
import type { Layout, LayoutNode } from "../layout.ts";
import { keyspace } from "../../keys/key.ts";
import { zonesOf } from "./zones.ts";

/** Runs a strategy on one region. It ignores the isolation if too few other nodes are left. */
export function placeAroundIsolated(
  previous: Layout | undefined,
  { nodes, replicas }: { readonly nodes: readonly LayoutNode[]; readonly replicas: number },
  place: (nodes: readonly LayoutNode[]) => Uint16Array,
): Uint16Array {
  const others = previous === undefined ? nodes : nodesBesideIsolated(previous, nodes, replicas);
  if (others === undefined || others.length === nodes.length) return place(nodes);
  const indexes = others.map((node) => nodes.indexOf(node));
  const table = place(others).map((index) => indexes[index]!);
  const zones = zonesOf(nodes, replicas);
  for (const partition of isolatedPartitions(previous!)) {
    const at = partition * replicas;
    const kept = previous!.owners(partition).map((id) => nodes.findIndex((node) => node.id === id));
    // The other nodes replace an owner that leaves. The strategy's choice has the first turn.
    const candidates = new Set([...kept, ...table.subarray(at, at + replicas), ...indexes]);
    const owners: number[] = [];
    for (const node of candidates) {
      const inZone = owners.filter((each) => zones.ofNode[each] === zones.ofNode[node]);
      if (node >= 0 && owners.length < replicas && inZone.length < zones.limit) owners.push(node);
    }
    table.set(owners, at);
  }
  return table;
}

/**
 * Returns the nodes of a region that own no isolated partition. Returns undefined if they cannot
 * hold all replicas of a key, in as many zones as the whole region does.
 */
export function nodesBesideIsolated(
  layout: Layout,
  nodes: readonly LayoutNode[],
  replicas: number,
): readonly LayoutNode[] | undefined {
  const busy = new Set(isolatedPartitions(layout).flatMap((each) => layout.owners(each)));
  const others = nodes.filter(({ id }) => !busy.has(id));
  if (others.length < replicas) return undefined;
  return zonesOf(others, replicas).limit > zonesOf(nodes, replicas).limit ? undefined : others;
}

function isolatedPartitions({ catalogue, partitioner }: Layout): readonly number[] {
  const partitions = [...catalogue.placements].flatMap(([bucket, { isIsolated }]) => {
    return (isIsolated ? partitioner.groupPartitionOf(keyspace(bucket, "plain")) : undefined) ?? [];
  });
  return [...new Set(partitions)];
}
