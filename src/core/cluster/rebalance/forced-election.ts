/**
 * Replaces the voters when a layout that declares one of them lost finds no majority.
 *
 *     every other member confirms that it knows of no later layout
 *         ──▶ the surviving and the newly elected voters agree on a layout that names the latter
 *
 * Both steps are ordinary rounds of the register. Their requests travel in a `forced-request`, to
 * which every member responds, whether or not it is a voter and whatever state it has.
 *
 * The rules that comments name are in docs/internals/safety-rules.md.
 */
import type { Instant } from "../../base/instant.ts";
import { allVoters } from "../register/joint-quorum.ts";
import type { AcceptorSet } from "../register/round.ts";
import { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import { selectVoters } from "../../model/ring/layout-voters.ts";
import type { OnAgreement } from "./layout-agreement.ts";

export interface ForcedElectionDeps {
  readonly layout: () => Layout;
  /** Proposes `next` with forced requests, or only reads if it is undefined. */
  readonly run: (
    now: Instant,
    next: Layout | undefined,
    acceptors: AcceptorSet,
    done: OnAgreement,
  ) => void;
}

/**
 * Returns the members that a forced election must ask, or undefined if `next` allows none.
 * The lost voters may have agreed on a later layout, which any of these could have adopted.
 */
export function neededToForce(base: Layout, next: Layout): readonly NodeId[] | undefined {
  const { lost = [] } = next.change ?? {};
  const isNewlyLost = (id: NodeId): boolean => lost.includes(id) && !base.change?.lost.includes(id);
  if (!allVoters(base.voters).some(isNewlyLost)) return undefined;
  return base.nodes.map(({ id }) => id).filter((id) => !lost.includes(id));
}

/** Each of the `unasked` members must first confirm that it has no later layout. */
export function forceElection(
  deps: ForcedElectionDeps,
  now: Instant,
  next: Layout,
  unasked: readonly NodeId[],
  done: OnAgreement,
): void {
  const base = deps.layout();
  const { epoch } = base;
  if (epoch >= next.epoch) return done(now, { kind: "agreed", layout: base, isOurs: false });
  // Rule P16: the lost voters may have chosen a layout that only one member has received.
  if (unasked.length > 0) {
    return deps.run(now, undefined, { epoch, voters: [[unasked[0]!]] }, (at, read) => {
      if (read.kind === "agreed") forceElection(deps, at, next, unasked.slice(1), done);
      else done(at, read);
    });
  }
  const isLeft = (id: NodeId): boolean => !next.change!.lost.includes(id);
  const survivors = base.voters[0]!.filter(isLeft);
  const candidates = [...base.processCounts.keys()].filter(isLeft);
  const elected = selectVoters(candidates, (id) => next.regionOf(id), survivors);
  if (elected.length === 0) return done(now, { kind: "unavailable", needed: 1, got: 0 });
  const forced = new Layout({ ...next.data, voters: [elected], votersSince: next.epoch });
  // Rule P17: the surviving voters may hold a chosen layout, and the elected ones vote next.
  const voters = survivors.length === 0 ? [elected] : [survivors, elected];
  deps.run(now, forced, { epoch, voters }, done);
}
