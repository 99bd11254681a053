/** Compares and combines the positions of readers of one journal. */
import type { FeedPosition } from "../../core/feed/cursor.ts";
import type { NodeId } from "../../core/model/node-id.ts";

export type ReadPosition = Pick<FeedPosition, "time" | "members">;

/** Returns the time up to which a reader has had the entries of a member. */
export function doneAt({ time, members }: ReadPosition, member: NodeId): number {
  return members.get(member) ?? time;
}

/** Applies `pick` to the two times, and to those of each member. */
export function combine(
  earlier: ReadPosition,
  later: ReadPosition,
  pick: (earlier: number, later: number) => number,
): ReadPosition {
  const time = pick(earlier.time, later.time);
  const members = new Map<NodeId, number>();
  for (const member of [...later.members.keys(), ...earlier.members.keys()]) {
    const done = pick(doneAt(earlier, member), doneAt(later, member));
    // A removed member leaves the position once its journal has been read.
    if (later.members.has(member) || done !== time) members.set(member, done);
  }
  return { time, members };
}
