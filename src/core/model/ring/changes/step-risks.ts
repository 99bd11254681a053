/**
 * Computes the fault tolerance at each step of a layout change: which single nodes or whole zones
 * are needed for every partition to keep its write quorum.
 *
 *     now       a write needs a majority of the current owners
 *     moving    a majority of the old owners and of the new owners, where they differ
 *     then      a majority of the new owners
 *
 * Nodes that are already down count as failed. For example, while a dead node is being replaced,
 * neither of the other two owners of its partitions may fail. Each region also needs a majority of
 * its own owners, and its zones are named like "eu/a".
 */
import type { Layout, LayoutNode } from "../layout.ts";
import type { NodeId } from "../../node-id.ts";
import { locationOf } from "../regions.ts";

export interface StepRisk {
  readonly step: "now" | "moving" | "then";
  /** The number of partitions to which this step applies. */
  readonly partitions: number;
  /** How many of those partitions already lack a write quorum. */
  readonly withoutQuorum: number;
  /**
   * The sorted nodes and zones whose individual loss would leave a partition without a write
   * quorum.
   */
  readonly neededNodes: readonly NodeId[];
  readonly neededZones: readonly string[];
  /** The number of nodes and zones that are available at this step. */
  readonly nodes: number;
  readonly zones: number;
  /**
   * The largest number of owners of one partition in one zone. Old and new owners are counted
   * separately.
   */
  readonly inZoneMax: number;
}

/** The sets of nodes from each of which a write needs a majority. */
type QuorumSets = readonly (readonly NodeId[])[];

export function stepRisks(
  from: Layout,
  to: Layout,
  down: ReadonlySet<NodeId> = new Set(),
): readonly StepRisk[] {
  const before: QuorumSets[] = [];
  const moving: QuorumSets[] = [];
  const after: QuorumSets[] = [];
  for (let partition = 0; partition < from.partitionCount; partition++) {
    const old = from.owners(partition);
    const next = to.owners(partition);
    const [oldSets, nextSets] = [quorumSetsOf(from, old), quorumSetsOf(to, next)];
    before.push(oldSets);
    after.push(nextSets);
    const isSame = old.length === next.length && old.every((node) => next.includes(node));
    if (!isSame) moving.push([...oldSets, ...nextSets]);
  }
  const all = [...from.nodes, ...to.nodes];
  return [
    riskOf("now", before, from.nodes, down),
    riskOf("moving", moving, all, down),
    riskOf("then", after, to.nodes, down),
  ];
}

function quorumSetsOf(layout: Layout, owners: readonly NodeId[]): QuorumSets {
  const ownersIn = (region: string): NodeId[] =>
    owners.filter((id) => layout.regionOf(id) === region);
  return [owners, ...layout.regions.map(ownersIn)];
}

function riskOf(
  step: StepRisk["step"],
  partitions: readonly QuorumSets[],
  nodes: readonly LayoutNode[],
  down: ReadonlySet<NodeId>,
): StepRisk {
  const zoneOf = new Map(nodes.map((node) => [node.id, locationOf(node)]));
  const all = [...zoneOf.keys()].filter((node) => !down.has(node));
  const neededNodes = new Set<NodeId>();
  const neededZones = new Set<string>();
  let inZoneMax = 0;
  let withoutQuorum = 0;
  for (const quorumSets of partitions) {
    let lacksQuorum = false;
    for (const quorumSet of quorumSets) {
      const available = quorumSet.filter((node) => !down.has(node));
      const spare = available.length - (Math.floor(quorumSet.length / 2) + 1);
      if (spare < 0) lacksQuorum = true;
      if (spare <= 0) for (const node of available) neededNodes.add(node);
      for (const [zone, count] of countEach(available, zoneOf)) {
        if (count > spare) neededZones.add(zone);
      }
      inZoneMax = Math.max(inZoneMax, ...countEach(quorumSet, zoneOf).values());
    }
    if (lacksQuorum) withoutQuorum++;
  }
  return {
    step,
    partitions: partitions.length,
    withoutQuorum,
    neededNodes: [...neededNodes].sort(),
    neededZones: [...neededZones].sort(),
    nodes: all.length,
    zones: new Set(all.map((node) => zoneOf.get(node))).size,
    inZoneMax,
  };
}

function countEach(
  nodes: readonly NodeId[],
  zoneOf: ReadonlyMap<NodeId, string>,
): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const node of nodes) {
    const zone = zoneOf.get(node)!;
    counts.set(zone, (counts.get(zone) ?? 0) + 1);
  }
  return counts;
}
