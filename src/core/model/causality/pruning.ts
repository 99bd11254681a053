/**
 * Version vector pruning: removes the context entries of actors that have no live dot.
 *
 * Such an entry only serves to reject copies of the actor's replaced values. It may be removed once
 * tombstone GC has established that no such copy exists. Pruning at any other time resurrects
 * replaced values. See docs/internals/tombstone-gc.md.
 *
 *     before   seen {a/1: 4, a/2: 1, b/1: 2, b/2: 7, c/1: 3}    live b/1 #2
 *     after    seen {b/1: 2, b/2: 7}                            live b/1 #2
 *
 * The entries of an identity are removed either all together or except for its latest epoch. A node
 * continues its latest epoch in the row, so removing only b/2 above would make node b resume b/1,
 * which it may have left because it lost some of its dots.
 */
import { type Actor, compareActors, sameIdentity } from "./actor.ts";
import { CausalRecord } from "./record.ts";

/** Returns the record without its dead entries, and without the counter resets of their actors. */
export function withoutDeadEntries({ context, dots, resets }: CausalRecord): CausalRecord {
  const live = dots.filter((dot, at) => at === 0 || compareActors(dots[at - 1]!, dot) !== 0);
  const kept = context.filter((entry, at) => {
    const next = context[at + 1];
    const isLatestEpoch = next === undefined || !sameIdentity(next, entry);
    return isLatestEpoch ? live.some((dot) => sameIdentity(dot, entry)) : includes(live, entry);
  });
  const keptResets = resets.filter((reset) => includes(kept, reset));
  return new CausalRecord(kept, dots, keptResets);
}

function includes(actors: readonly Actor[], actor: Actor): boolean {
  return actors.some((each) => compareActors(each, actor) === 0);
}
