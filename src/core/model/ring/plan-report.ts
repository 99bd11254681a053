/**
 * What a planned change means, before anybody does it: what moves, how evenly it ends, and what the
 * cluster bears then.
 *
 *     n3   0 ─▶ 192 partitions   192 to fetch, 0 to give up
 *
 * Sizes come from outside: what a partition holds is taken for the mean of what its owners hold of
 * each of theirs, as far as they can be asked.
 */
import { balanceOf } from "./balance.ts";
import type { Layout } from "./layout.ts";
import type { NodeId } from "./node-id.ts";
import { movement } from "./placement.ts";
import { type StepRisk, stepRisks } from "./step-risks.ts";
import { zonesOf } from "./zones.ts";

export interface PlannedNode {
  readonly id: NodeId;
  /** Partitions that it owns, before and after. */
  readonly before: number;
  readonly after: number;
  /** Partitions that it has to fetch, and those that it does not keep. */
  readonly gained: number;
  readonly lost: number;
  /** Of what it has to fetch: about. */
  readonly incomingBytes: number;
}

export interface PlanReport {
  /** Ascending by id: all that are members before or after. */
  readonly nodes: readonly PlannedNode[];
  /** Partitions that a node has to fetch, summed over the nodes, and the least it could be. */
  readonly moved: number;
  readonly movedMin: number;
  readonly movedBytes: number;
  /** The largest share over the mean: 1 is perfectly even. */
  readonly maxOverMeanBefore: number;
  readonly maxOverMeanAfter: number;
  /** How many owners of a key may be away at once, so that its quorum is there: before, after. */
  readonly downMaxBefore: number;
  readonly downMaxAfter: number;
  /** Whom it may lose now, on the way, and then. */
  readonly steps: readonly StepRisk[];
  /** In words, for whoever has to agree to it. */
  readonly risks: readonly string[];
}

export function planReport(
  from: Layout,
  to: Layout,
  bytesOf: (node: NodeId) => number | undefined,
  down?: ReadonlySet<NodeId>,
): PlanReport {
  const meanBytes = bytesByPartition(from, bytesOf);
  const ids = new Set([...from.nodes, ...to.nodes].map(({ id }) => id));
  const nodes = [...ids].sort().map((id) => plannedNode(from, to, id, meanBytes));
  const { moved, minimum } = movement(from, to);
  return {
    nodes,
    moved,
    movedMin: minimum,
    movedBytes: nodes.reduce((sum, { incomingBytes }) => sum + incomingBytes, 0),
    maxOverMeanBefore: balanceOf(from).maxOverMean,
    maxOverMeanAfter: balanceOf(to).maxOverMean,
    downMaxBefore: downMax(from),
    downMaxAfter: downMax(to),
    steps: stepRisks(from, to, down),
    risks: risksOf(from, to),
  };
}

function plannedNode(
  from: Layout,
  to: Layout,
  id: NodeId,
  meanBytes: readonly number[],
): PlannedNode {
  let [before, after, gained, lost, incomingBytes] = [0, 0, 0, 0, 0];
  for (const [partition, bytes] of meanBytes.entries()) {
    const had = from.isOwner(id, partition);
    const has = to.isOwner(id, partition);
    if (had) before++;
    if (has) after++;
    if (had && !has) lost++;
    if (!had && has) {
      gained++;
      incomingBytes += bytes;
    }
  }
  return { id, before, after, gained, lost, incomingBytes: Math.round(incomingBytes) };
}

function bytesByPartition(
  layout: Layout,
  bytesOf: (node: NodeId) => number | undefined,
): readonly number[] {
  const { perNode } = balanceOf(layout);
  const each = new Map<NodeId, number>();
  for (const [id, { partitions }] of perNode) {
    const bytes = bytesOf(id);
    if (bytes !== undefined) each.set(id, bytes / Math.max(1, partitions));
  }
  return Array.from({ length: layout.partitionCount }, (_, partition) => {
    const reporting = layout.owners(partition).filter((owner) => each.has(owner));
    return (
      reporting.reduce((sum, owner) => sum + each.get(owner)!, 0) / Math.max(1, reporting.length)
    );
  });
}

/** Most of the owners have to be there. */
function downMax({ ownersEach }: Layout): number {
  return ownersEach - (Math.floor(ownersEach / 2) + 1);
}

function risksOf(from: Layout, to: Layout): readonly string[] {
  const risks: string[] = [];
  const { ownersEach, nodes, replicas } = to;
  if (ownersEach === 1) risks.push("each key has one owner: what that loses is lost");
  else if (ownersEach === 2) risks.push("each key has two owners: without one there is no quorum");
  if (ownersEach < from.ownersEach) {
    risks.push(`each key has ${ownersEach} owners afterwards, and ${from.ownersEach} now`);
  }
  if (ownersEach > 2 && nodes.length === ownersEach) {
    risks.push("every node owns every key: while one is away, nobody stands in for it");
  }
  const { count, limit } = zonesOf(nodes, replicas);
  const quorum = Math.floor(ownersEach / 2) + 1;
  if (count > 1 && ownersEach - limit < quorum) {
    risks.push(
      `of the ${ownersEach} owners of a key up to ${limit} are in one zone: without that zone ` +
        "there is no quorum",
    );
  }
  return risks;
}
