/** Works out the one command with which a cluster continues without its unreachable members. */
import { replacedMembers } from "../../cluster/rebalance/replacement/replacement-decision.ts";
import {
  checkSafety,
  type TargetLayout,
  targetLayoutOf,
} from "../../model/ring/placement/desired-layout.ts";
import { DRAINING } from "../../model/ring/changes/layout-change.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { formatNames, type NodeId, nodeName, nodeOf } from "../../model/ring/node-id.ts";
import { ownerCount, replicasOfMembers } from "../../model/ring/regions.ts";
import { partitionsWhere, type QuorumRule } from "../quorums.ts";

export interface RemovalAdvice {
  /** One sentence, with the command if there is one. */
  readonly text: string;
  /** What that command proposes. */
  readonly change?: { readonly target: TargetLayout; readonly lost: readonly NodeId[] };
}

/** Tells whether a running member has all its data of a partition, and its vote on the layout. */
interface Survivors {
  readonly isIntact: QuorumRule["counts"];
  readonly hasVote: (member: string) => boolean;
}

/** `down` are whole nodes. `kept` are the members that the leader says it does not remove. */
export function adviseRemoval(
  layout: Layout,
  down: readonly NodeId[],
  kept: readonly string[],
  survivors: Survivors = { isIntact: () => true, hasVote: () => true },
): RemovalAdvice {
  const names = down.map(nodeName).join(",");
  const condition = `If ${formatNames(down)} ${down.length === 1 ? "is" : "are"} gone for good`;
  const before = targetLayoutOf(layout);
  const nodes = before.nodes.filter(({ id }) => !down.includes(id));
  const remaining = {
    ...before,
    nodes,
    regionReplicas: replicasOfMembers(nodes, before.regionReplicas),
  };
  if (nodes.length === 0 || layout.catalogue.checkQuorums(ownerCount(nodes, remaining))) {
    return { text: `${condition}, start an empty node under each missing name.` };
  }
  // See `checkRemoval`. Without the loss, the change would wait for a second command.
  const hasOnlyCopy = replacedMembers(layout).some((id) => {
    return down.includes(nodeOf(id)) && (down.length > 1 || kept.includes(id));
  });
  const lost = hasOnlyCopy || needsMajorityOf(layout, down, survivors) ? down : [];
  if (lost.length === 0 && nodes.length === before.nodes.length) {
    return { text: `${condition}, let the layout change finish.` };
  }
  const target = { ...remaining, isForced: checkSafety(remaining) !== undefined };
  const costs = [
    ...(lost.length > 0 ? ["loses the writes that no other node has"] : []),
    ...(target.isForced ? ["lowers the redundancy until you add nodes"] : []),
  ];
  const loss = lost.length > 0 ? ` --accept-data-loss ${names}` : "";
  const flags = loss + (target.isForced ? " --force" : "");
  const cost = costs.length === 0 ? "" : ` (this ${costs.join(", and ")})`;
  const text = `${condition}, run gramme layout apply --remove ${names}${flags}${cost}.`;
  return { text, change: { target, lost } };
}

/** Whether the voters, or the owners of some partition, have no majority without these nodes. */
function needsMajorityOf(
  layout: Layout,
  down: readonly NodeId[],
  { isIntact, hasVote }: Survivors,
): boolean {
  const { lost = [], stages } = layout.change ?? {};
  const isDown = (id: NodeId): boolean => down.includes(nodeOf(id));
  const lacks = (set: readonly NodeId[], counts: (id: NodeId) => boolean): boolean => {
    const usable = set.filter((id) => !isDown(id) && counts(id));
    return set.some((id) => isDown(id) && !lost.includes(id)) && 2 * usable.length <= set.length;
  };
  if (layout.voters.some((set) => lacks(set, hasVote))) return true;
  const blocked = partitionsWhere(layout, (partition) => {
    const { owners, coOwners } = layout.holders(partition);
    const sides = stages?.[partition] === DRAINING ? [owners, coOwners] : [owners];
    const local = layout.regions.flatMap((region) => {
      return sides.map((side) => side.filter((id) => layout.regionOf(id) === region));
    });
    return [...sides, ...local].some((set) => lacks(set, (id) => isIntact(id, partition)));
  });
  return blocked.length > 0;
}
