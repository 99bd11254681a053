/**
 * The rules by which an acceptor votes again after losing its disk or a row.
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
 * after the copies were taken. The partition's floor is copied before the first vote.
 *
 * A partition's floor is the highest ballot of a removed tombstone.
 */
import { higherBallot, isHigherBallot } from "../../protocol/ballot.ts";
import type { StoredRegister, AcceptorState } from "./acceptor-state.ts";
import { promiseOf } from "./acceptor-state.ts";

/** Returns the number of other acceptors that must respond. With two sets it applies to each. */
export function copiesNeeded(acceptors: number): number {
  return acceptors - (acceptors >> 1);
}

/** Merges copies of one register into the state to store. */
export function joinCopies(copies: readonly StoredRegister[]): StoredRegister {
  return copies.reduce(joinPair);
}

function joinPair(left: StoredRegister, right: StoredRegister): StoredRegister {
  const floor = higherBallot(left.floor, right.floor);
  const last = latestOf(left.vote, right.vote);
  if (last === undefined) return { vote: undefined, floor };
  const promise = higherBallot(promiseOf(left), promiseOf(right));
  return { vote: { ...last, promise }, floor };
}

function latestOf(
  left: AcceptorState | undefined,
  right: AcceptorState | undefined,
): AcceptorState | undefined {
  if (left === undefined || right === undefined) return left ?? right;
  return isHigherBallot(left.accepted, right.accepted) ? left : right;
}
