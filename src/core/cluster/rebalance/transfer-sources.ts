/**
 * Whose rows a new owner needs, so that no write is lost that was acknowledged by the old ones.
 *
 *     a b c ─▶ a b d       d takes over from c
 *     a b c ─▶ a d e       d from b, e from c
 *     a b ─▶ a b c         c from both: nobody leaves
 *     a b c ─▶ a b         a and b from c
 *
 * One who takes over from one who leaves stands where that one stood: among the new owners a write
 * is on as many as it was among the old. To be filled by any other owner than that loses writes.
 * Where nobody leaves, or who leaves is away, half of the old owners are needed at least: any write
 * that was acknowledged by most of them is on one of these.
 */
import type { NodeId } from "../../model/ring/node-id.ts";

export interface TransferSources {
  /** All of these. */
  readonly all: readonly NodeId[];
  /** Or, when one of them is away: at least half of the old owners. */
  readonly fallbacks: readonly NodeId[];
}

const NONE: TransferSources = { all: [], fallbacks: [] };

/** Nothing for who needs nothing: that one has been an owner, and all who leave are replaced. */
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
  // Who leaves and is not replaced leaves its rows to all.
  const unreplaced = leavingOwners.slice(newOwners.length);
  if (index < 0) return { all: unreplaced, fallbacks: [] };
  const leavingOwner = leavingOwners[index];
  if (leavingOwner === undefined) return { all: others, fallbacks: others };
  return { all: [leavingOwner, ...unreplaced], fallbacks: others };
}

/**
 * At least half: of two one, of three two. What is left of a set without them is no majority. To
 * ask for a majority would be too much: of two owners the one that has died could not be replaced.
 */
export function halfOf(nodes: readonly NodeId[]): number {
  return (nodes.length + 1) >> 1;
}
