/**
 * The preview of a planned layout change: the data that moves, the resulting balance, and the
 * failures that the cluster tolerates.
 *
 *     n3   0 ─▶ 192 partitions   192 gained, 0 lost
 */
import { balanceOf } from "../placement/balance.ts";
import type { Layout, LayoutNode } from "../layout.ts";
import type { NodeId } from "../../node-id.ts";
import { nodeLayoutOf } from "../node-layout.ts";
import { movement } from "../placement/placement.ts";
import { inRegion, type Region, regionsOf } from "../regions.ts";
import { type StepRisk, stepRisks } from "./step-risks.ts";
import { zonesOf } from "../placement/zones.ts";
import type { Count } from "../../../base/count.ts";

export interface DataSize {
  /** Tombstones and the chunks of large collections count as keys too. */
  readonly keys: Count;
  readonly bytes: Count;
}

export interface PlannedNode {
  readonly id: NodeId;
  /** The number of partitions that the node owns before and after the change. */
  readonly before: Count;
  readonly after: Count;
  /** The number of partitions that the node must fetch. `lost` counts those that it gives up. */
  readonly gained: Count;
  readonly lost: Count;
  /** The size of the partitions that the node must fetch. */
  readonly incomingBytes: number;
}

export interface PlanReport {
  /** All nodes that are members before or after the change, sorted by id. */
  readonly nodes: readonly PlannedNode[];
  /** The number of partitions to fetch, summed over all nodes. `movedMin` is its lower bound. */
  readonly moved: Count;
  readonly movedMin: Count;
  readonly movedBytes: number;
  readonly movedKeys: number;
  /** The largest weighted load divided by the mean. 1 is perfectly even. */
  readonly maxOverMeanBefore: number;
  readonly maxOverMeanAfter: number;
  /**
   * How many replicas of a key can be down without losing a majority quorum, before and after the
   * change.
   */
  readonly downMaxBefore: number;
  readonly downMaxAfter: number;
  /** The failures that the cluster tolerates before, during and after the change. */
  readonly steps: readonly StepRisk[];
  /** Warnings for the operator to review before approving the change. */
  readonly risks: readonly string[];
}

/** The report and `down` refer to whole nodes. `sizes` has an entry for each partition. */
export function planReport(
  current: Layout,
  planned: Layout,
  sizes: readonly DataSize[],
  down?: ReadonlySet<NodeId>,
): PlanReport {
  const [from, to] = [nodeLayoutOf(current), nodeLayoutOf(planned)];
  const ids = new Set([...from.nodes, ...to.nodes].map(({ id }) => id));
  const nodes = [...ids].sort().map((id) => plannedNode(from, to, id, sizes));
  const { moved, minimum } = movement(from, to);
  return {
    nodes,
    moved,
    movedMin: minimum,
    movedBytes: nodes.reduce((sum, { incomingBytes }) => sum + incomingBytes, 0),
    movedKeys: sizes.reduce((sum, { keys }, partition) => {
      return sum + keys * to.owners(partition).filter((id) => !from.isOwner(id, partition)).length;
    }, 0),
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
  sizes: readonly DataSize[],
): PlannedNode {
  let [before, after, gained, lost, incomingBytes] = [0, 0, 0, 0, 0];
  for (const [partition, { bytes }] of sizes.entries()) {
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
  return { id, before, after, gained, lost, incomingBytes };
}

/** A quorum needs a majority of the replicas, and a local quorum of those in its region. */
function downMax(layout: Layout): number {
  return Math.min(
    ...regionsOf(layout.nodes, layout).map(({ ownersEach }) => (ownersEach - 1) >> 1),
  );
}

function risksOf(from: Layout, to: Layout): readonly string[] {
  const risks: string[] = [];
  if (to.ownersEach === 1) {
    risks.push("each key has one replica: if that node loses data, the data is gone");
  }
  if (to.regions.length > Math.max(1, from.regions.length)) {
    risks.push(
      `the level quorum will need ${(to.ownersEach >> 1) + 1} of ${to.ownersEach} replicas and ` +
        "may wait for another region: use local-quorum to avoid that",
    );
  }
  for (const region of regionsOf(to.nodes, to)) {
    risks.push(...regionRisks(region).map((risk) => inRegion(region.name) + risk));
  }
  if (to.ownersEach < from.ownersEach) {
    risks.push(`each key will have ${to.ownersEach} replicas instead of ${from.ownersEach}`);
  }
  return risks;
}

function regionRisks({ ownersEach, nodes, replicas }: Region<LayoutNode>): readonly string[] {
  const risks: string[] = [];
  if (ownersEach === 2) risks.push("each key has two replicas: if one is down, there is no quorum");
  if (ownersEach > 2 && nodes.length === ownersEach) {
    risks.push("every node owns every key: there is no fallback for a node that is down");
  }
  const { count, limit } = zonesOf(nodes, replicas);
  const quorum = Math.floor(ownersEach / 2) + 1;
  if (count > 1 && ownersEach - limit < quorum) {
    risks.push(
      `up to ${limit} of the ${ownersEach} replicas of a key are in one zone: if that ` +
        "zone is down, there is no quorum",
    );
  }
  return risks;
}
