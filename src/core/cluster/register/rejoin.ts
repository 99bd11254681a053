/**
 * The rules by which an acceptor votes again after losing its disk.
 *
 * The acceptor may have forgotten promises and values that a majority depends on. It must not vote
 * (`Acceptor.isVoting`) until it can no longer contradict itself:
 *
 *     1  the fence: a new epoch starts, and the other acceptors reject requests from the old one
 *     2  N - majority + 1 others, all in the new epoch, return their durable state
 *     3  it stores the result of `joinCopies`, and votes once that is durable
 *
 * That many acceptors intersect every majority that included this one. The fence must precede the
 * copies. Otherwise an old request that this acceptor acknowledged could still reach a majority
 * after the copies were taken.
 */
import { higherBallot, isHigherBallot } from "../../protocol/ballot.ts";
import type { AcceptorState } from "./acceptor-state.ts";

/** Returns the number of other acceptors that must respond. With two sets it applies to each. */
export function copiesNeeded(acceptors: number): number {
  return acceptors - (acceptors >> 1);
}

/** Merges the other acceptors' copies into this acceptor's own state. */
export function joinCopies(own: AcceptorState, copies: Iterable<AcceptorState>): AcceptorState {
  return [...copies].reduce((left, right) => {
    // Rule P14: the highest promise and the latest value include all that this acceptor has lost.
    const latest = isHigherBallot(left.accepted, right.accepted) ? left : right;
    return { ...latest, promise: higherBallot(left.promise, right.promise) };
  }, own);
}
