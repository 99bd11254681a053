/**
 * Selects the layout voters: the one, three or five members that agree on each new layout. Other
 * members only receive the result.
 *
 *     members a b c d          voters {a b c}
 *     c leaves                 {a b c} and {a b d}, a majority of each, then {a b d}
 *
 * Reads and writes do not depend on the voters. Without a majority of them the layout cannot
 * change, but every partition stays available.
 */
import { type NodeId, processIndexOf } from "../node-id.ts";

/** One set of voters, or two during a handover from the first set to the second. */
export type LayoutVoters = readonly (readonly NodeId[])[];

type RegionOf = (id: NodeId) => string;

const VOTERS_MAX = 5;

/**
 * Returns the largest odd number of members, up to five, spread evenly over the regions. Previous
 * voters are preferred, and the rest are taken in the given order. Of the processes of a node, only
 * the first can vote.
 */
export function selectVoters(
  candidates: readonly NodeId[],
  regionOf: RegionOf = () => "",
  before: readonly NodeId[] = [],
): readonly NodeId[] {
  const members = candidates.filter((id) => processIndexOf(id) === 0);
  const odd = members.length - ((members.length + 1) % 2);
  const count = Math.max(0, Math.min(odd, VOTERS_MAX));
  const known = before.filter((voter) => members.includes(voter));
  const others = members.filter((member) => !before.includes(member));
  const sizes = new Map<string, number>();
  const ranked = [...known, ...others].map((id) => {
    const rank = sizes.get(regionOf(id)) ?? 0;
    sizes.set(regionOf(id), rank + 1);
    return { id, rank };
  });
  ranked.sort((left, right) => left.rank - right.rank);
  return ranked
    .slice(0, count)
    .map(({ id }) => id)
    .sort();
}

/**
 * Returns the next step of a voter handover, or undefined if the voters should stay as they are for
 * now.
 *
 * Voters are chosen from the `ready` members: the current voters, and members that are up and have
 * the current layout. If that would shrink the set although there are enough members, the handover
 * waits, because losing a sole voter would block all layout changes. Members in `gone`, which have
 * been down for a long time, fill the positions that no ready member can, but never a majority of
 * them.
 */
export function nextVoters(
  voters: LayoutVoters,
  members: readonly NodeId[],
  ready: readonly NodeId[] = members,
  gone: readonly NodeId[] = [],
  regionOf?: RegionOf,
): LayoutVoters | undefined {
  const [first, second] = voters;
  if (second !== undefined) return [second];
  const count = Math.min(first!.length, selectVoters(members).length);
  const missing = Math.max(0, count - ready.length);
  const desired = selectVoters([...ready, ...gone.slice(0, missing)], regionOf, first);
  if (desired.length < count || missing >= count / 2) return undefined;
  return desired.join() === first!.join() ? undefined : [first!, desired];
}

export function checkVoters(
  voters: LayoutVoters,
  members: ReadonlySet<NodeId>,
): string | undefined {
  if (voters.length < 1 || voters.length > 2) {
    return `a layout must have one or two sets of voters, got ${voters.length}`;
  }
  for (const set of voters) {
    if (set.length < 1 || set.length > VOTERS_MAX || set.length % 2 === 0) {
      return `a voter set must have 1, 3 or ${VOTERS_MAX} voters, got ${set.length}`;
    }
    if (new Set(set).size < set.length) return `a voter is listed twice: ${set.join(" ")}`;
    const nonMember = set.find((voter) => !members.has(voter) || processIndexOf(voter) > 0);
    if (nonMember !== undefined) return `the voter ${nonMember} is not a member`;
  }
  return undefined;
}
