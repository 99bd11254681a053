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
 */
import type { NodeId } from "../../model/ring/node-id.ts";

export interface TransferSources {
  /** The nodes that must all be read. */
  readonly all: readonly NodeId[];
  /** The nodes to read if a source is down. At least half of the old owners are then required. */
  readonly fallbacks: readonly NodeId[];
}

const NONE: TransferSources = { all: [], fallbacks: [] };

/** Returns no sources for a node that is already an owner if every leaving owner is replaced. */
export function sourcesFor(
  node: NodeId,
  before: readonly NodeId[],
  after: readonly NodeId[],
): TransferSources {
  if (!after.includes(node)) return NONE;
  const newOwners = after.filter((each) => !before.includes(each));
  const leavingOwners = before.filter((each) => !after.includes(each));
  const others = before.filter((each) => each !== node);
  const index = newOwners.indexOf(node);
  // A leaving owner without a replacement is a source for all next owners.
  const unreplaced = leavingOwners.slice(newOwners.length);
  if (index < 0) return { all: unreplaced, fallbacks: [] };
  const leavingOwner = leavingOwners[index];
  if (leavingOwner === undefined) return { all: others, fallbacks: others };
  return { all: [leavingOwner, ...unreplaced], fallbacks: others };
}

/**
 * Returns half the size, rounded up: one of two, two of three. The remaining nodes are then not a
 * majority. Requiring a majority would be too strict, because a dead owner out of two could never
 * be replaced.
 */
export function halfOf(nodes: readonly NodeId[]): number {
  return (nodes.length + 1) >> 1;
}
