/**
 * Who agrees on layouts: one, three or five of the members. Everybody else is told.
 *
 *     members a b c d          voters {a b c}
 *     c leaves                 {a b c} and {a b d}, a majority of each, then {a b d}
 *
 * The data path needs none of them: without a majority of the voters the layout stays as it is, and
 * every partition goes on.
 */
import type { NodeId } from "./node-id.ts";

/** One set of voters, or two while the second takes over from the first. */
export type LayoutVoters = readonly (readonly NodeId[])[];

const VOTERS_MAX = 5;

/** As many as there should be: an odd number, those of before first, then in the order given. */
export function selectVoters(
  members: readonly NodeId[],
  before: readonly NodeId[] = [],
): readonly NodeId[] {
  const odd = members.length - ((members.length + 1) % 2);
  const count = Math.max(0, Math.min(odd, VOTERS_MAX));
  const known = before.filter((voter) => members.includes(voter));
  const others = members.filter((member) => !before.includes(member));
  return [...known, ...others].slice(0, count).sort();
}

/**
 * What comes next, if those that there are should not stay: never more than one step at a time.
 * Only who is ready is elected. Where that would make fewer than before, though there are members
 * enough, it is waited for the others: a single voter that is lost takes the layout with it. Those
 * who are gone take the seats that nobody else can, but never most of them.
 */
export function nextVoters(
  voters: LayoutVoters,
  members: readonly NodeId[],
  ready: readonly NodeId[] = members,
  gone: readonly NodeId[] = [],
): LayoutVoters | undefined {
  const [first, second] = voters;
  if (second !== undefined) return [second];
  const count = Math.min(first!.length, selectVoters(members).length);
  const missing = Math.max(0, count - ready.length);
  const desired = selectVoters([...ready, ...gone.slice(0, missing)], first);
  if (desired.length < count || missing >= count / 2) return undefined;
  return desired.join() === first!.join() ? undefined : [first!, desired];
}

export function checkVoters(
  voters: LayoutVoters,
  members: ReadonlySet<NodeId>,
): string | undefined {
  if (voters.length < 1 || voters.length > 2) {
    return `there are one or two sets of voters, got ${voters.length}`;
  }
  for (const set of voters) {
    if (set.length < 1 || set.length > VOTERS_MAX || set.length % 2 === 0) {
      return `there are 1, 3 or ${VOTERS_MAX} voters, got ${set.length}`;
    }
    if (new Set(set).size < set.length) return `a voter is named twice: ${set.join(" ")}`;
    const nonMember = set.find((voter) => !members.has(voter));
    if (nonMember !== undefined) return `the voter ${nonMember} is no member`;
  }
  return undefined;
}
