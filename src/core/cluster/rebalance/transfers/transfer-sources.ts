/**
 * Chooses the old owners that a new owner must read from, so that no acknowledged write is lost.
 *
 *     a b c ─▶ a b d       d takes over from c
 *     a b c ─▶ a d e       d from b, e from c
 *     a b ─▶ a b c         c from both, because no owner leaves
 *     a b c ─▶ a b         a and b from c
 *
 * A new owner copies the owner that it replaces, so each write has as many copies among the new
 * owners as it had among the old. Copying any other single owner can lose writes. If no owner
 * leaves, or the leaving one is down, at least half of the old owners must be read: every write
 * that a majority acknowledged is on one of them.
 *
 * An owner is replaced only within its region. That preserves the local quorums, and the rows do
 * not cross regions.
 */
import { survivorsOf } from "../../../model/ring/changes/layout-change.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/node-id.ts";

export interface TransferSources {
  /** The nodes that must all be read. */
  readonly all: readonly NodeId[];
  /** The nodes to read if a source is down. At least half of the old owners are then required. */
  readonly fallbacks: readonly NodeId[];
}

const NONE: TransferSources = { all: [], fallbacks: [] };

/** Returns no sources for a node that is already an owner if every leaving owner is replaced. */
export function sourcesFor(layout: Layout, node: NodeId, partition: number): TransferSources {
  const { owners: before, coOwners: after } = layout.holders(partition);
  if (!after.includes(node)) return NONE;
  // A leaving owner without a replacement is a source for all next owners.
  const unreplaced = before.filter((each) => !after.includes(each));
  let replaced: NodeId | undefined = undefined;
  for (const newOwner of after.filter((each) => !before.includes(each))) {
    const region = layout.regionOf(newOwner);
    const index = unreplaced.findIndex((each) => layout.regionOf(each) === region);
    const [leaving] = index < 0 ? [] : unreplaced.splice(index, 1);
    if (newOwner === node) replaced = leaving;
  }
  const distance = (id: NodeId): number => Number(layout.regionOf(id) !== layout.regionOf(node));
  const others = before.filter((each) => each !== node).sort((a, b) => distance(a) - distance(b));
  // After a declared loss, a write may be on one survivor, which a quorum of three can miss.
  if (before.length > 2 && layout.hasShrunk(partition)) {
    return { all: others, fallbacks: others };
  }
  if (before.includes(node)) {
    // The owners of a leaving region may have the only copies of its local writes.
    return { all: unreplaced, fallbacks: layout.regions.length > 1 ? others : [] };
  }
  return { all: replaced === undefined ? others : [replaced, ...unreplaced], fallbacks: others };
}

/** Tests whether the nodes that satisfy `has` overlap every quorum of a set of owners. */
export type QuorumOverlap = (has: (node: NodeId) => boolean) => boolean;

/**
 * Requires half of `owners`, rounded up: one of two, two of three. The remaining nodes are then not
 * a majority. Requiring a majority would be too strict, because a dead owner out of two could never
 * be replaced. Each region in which the partition moves has local quorums, and needs half as well.
 */
export function overlapOf(
  layout: Layout,
  partition: number,
  owners: readonly NodeId[],
): QuorumOverlap {
  const sets = [owners];
  const { from, to } = layout.moveOf(partition);
  for (const region of layout.regions.length > 1 ? layout.regions : []) {
    const isLocal = (id: NodeId): boolean => layout.regionOf(id) === region;
    const stays = (id: NodeId): boolean => from.includes(id) && to.includes(id);
    if ([...from, ...to].filter(isLocal).every(stays)) continue;
    sets.push(survivorsOf(owners.filter(isLocal), layout.change?.lost));
  }
  return (has) => sets.every((set) => 2 * set.filter(has).length >= set.length);
}
