/** Works out the one command with which a cluster continues without its unreachable members. */
import type { StandbyNode } from "../../cluster/rebalance/admin.ts";
import { replacedMembers } from "../../cluster/rebalance/replacement/replacement-decision.ts";
import {
  checkSafety,
  type TargetLayout,
  targetLayoutOf,
} from "../../model/ring/placement/desired-layout.ts";
import { DRAINING } from "../../model/ring/changes/layout-change.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { formatNames, type NodeId, nodeName, nodeOf } from "../../model/node-id.ts";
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
  /** Returns a waiting standby that may take the place of the node. */
  readonly standbyOf?: (dead: NodeId) => StandbyNode | undefined;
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
  const standbys = new Map<NodeId, StandbyNode>();
  for (const id of down) {
    const standby = survivors.standbyOf?.(id);
    const isTaken = [...standbys.values()].some((each) => each.id === standby?.id);
    if (standby !== undefined && !isTaken) standbys.set(id, standby);
  }
  const nodes = before.nodes.flatMap((node) => {
    const standby = standbys.get(node.id);
    if (standby === undefined) return down.includes(node.id) ? [] : [node];
    const { processes: _, ...inherited } = node;
    const { id, address, zone, processes } = standby;
    const own = { id: layout.idForName(id), address, zone: zone || node.zone };
    return [{ ...inherited, ...own, ...(processes > 1 && { processes }) }];
  });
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
  if (lost.length === 0 && standbys.size === 0 && nodes.length === before.nodes.length) {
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
  const replaced = [...standbys].map(([dead, { id, address, zone, processes }]) => {
    const count = processes === layout.processCounts.get(dead) ? "" : `/${processes}`;
    return ` --replace ${nodeName(dead)}=${id}=${address}${count}${zone && `@${zone}`}`;
  });
  const removed = down.filter((id) => !standbys.has(id)).map(nodeName);
  const changes = replaced.join("") + (removed.length > 0 ? ` --remove ${removed.join(",")}` : "");
  const action = standbys.size > 0 ? "make a standby take over with" : "run";
  const text = `${condition}, ${action} gramme layout apply${changes}${flags}${cost}.`;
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
