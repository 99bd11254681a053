/** Decides whether a base backup has read enough nodes to have every acknowledged write. */
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../core/model/node-id.ts";
import { replacedMembers } from "../../core/cluster/rebalance/replacement/replacement-decision.ts";
import type { Copyset } from "../../core/model/ring/copysets.ts";

/**
 * `unread` are the owners of a partition whose rows are missing, and the other members whose hints
 * are. Returns 0 if they include no owner, because even a sloppy quorum has one.
 */
export function countUnreadNodes(
  layout: Layout,
  owners: readonly NodeId[],
  unread: readonly NodeId[],
): number {
  // A replaced member may have been the one owner of a sloppy quorum.
  const lacksOwner = [...owners, ...replacedMembers(layout)].some((id) => unread.includes(id));
  return lacksOwner ? new Set(unread.map(nodeOf)).size : 0;
}

/** The copysets may be those of another layout, so they only show which quorums are in use. */
export function hasReadQuorum(
  layout: Layout,
  owners: readonly NodeId[],
  unread: readonly NodeId[],
  known: readonly Copyset[] | undefined,
): boolean {
  const unreadNodes = countUnreadNodes(layout, owners, unread);
  if (unreadNodes === 0) return true;
  const inRegionOf = (ids: readonly NodeId[], member: NodeId): readonly NodeId[] =>
    ids.filter((id) => layout.regionOf(id) === layout.regionOf(member));
  const isRegional =
    known?.some(({ members }) => inRegionOf(members, members[0]!).length === members.length) ??
    true;
  const groups = isRegional ? owners.map((id) => inRegionOf(owners, id)) : [owners];
  const isSloppy = known?.some((set) => set.isSloppy) ?? true;
  const sloppyCopies = isSloppy ? unreadNodes : 0;
  return groups.every((group) => {
    const missing = group.filter((id) => unread.includes(id)).length;
    return 2 * missing < group.length && 2 * sloppyCopies <= group.length;
  });
}
