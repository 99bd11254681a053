/**
 * What a cluster bears at each step of a change: whom it may lose, a node alone or a zone as a
 * whole, so that every partition still takes writes at quorum.
 *
 *     now       most of the owners must hold a write
 *     moving    most of the old and most of the new ones, where they differ
 *     then      most of the new ones
 *
 * Whoever is away already is lost already: while one of three owners is replaced since it died,
 * none of the other two may fail.
 */
import type { Layout, LayoutNode } from "./layout.ts";
import type { NodeId } from "./node-id.ts";

export interface StepRisk {
  readonly step: "now" | "moving" | "then";
  /** That are as this step says. */
  readonly partitions: number;
  /** Of these, without a write quorum as it is. */
  readonly withoutQuorum: number;
  /** Without any one of them a partition would have no write quorum. Ascending. */
  readonly neededNodes: readonly NodeId[];
  readonly neededZones: readonly string[];
  /** That there are at this step, and are not away. */
  readonly nodes: number;
  readonly zones: number;
  /** The most owners of a partition in one zone, of old and new ones apart. */
  readonly inZoneMax: number;
}

/** Each must hold a write by most of its members. */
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
    before.push([old]);
    after.push([next]);
    const isSame = old.length === next.length && old.every((node) => next.includes(node));
    if (!isSame) moving.push([old, next]);
  }
  const all = [...from.nodes, ...to.nodes];
  return [
    riskOf("now", before, from.nodes, down),
    riskOf("moving", moving, all, down),
    riskOf("then", after, to.nodes, down),
  ];
}

function riskOf(
  step: StepRisk["step"],
  partitions: readonly QuorumSets[],
  nodes: readonly LayoutNode[],
  down: ReadonlySet<NodeId>,
): StepRisk {
  const zoneOf = new Map(nodes.map(({ id, zone }) => [id, zone]));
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
