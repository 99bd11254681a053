/**
 * How an acceptor votes again that has lost its disk, or a row of it.
 *
 * It may have promised and accepted what it does not know any more, and a majority may rest on
 * that. So it must not vote (`Acceptor.isVoting`) until it cannot contradict itself:
 *
 *     1  a new epoch begins: the others refuse questions of the one before
 *     2  N - majority + 1 others, all in the new epoch, tell what they hold, once that is durable
 *     3  it stores what they told, joined as here; when that is durable, it votes
 *
 * So many others share an acceptor with every majority that it was part of. The fence comes before
 * the copies: else a question of before, which it has said yes to, could still find its majority
 * after they are taken. The floor of a partition is copied before its first vote.
 */
import { higherBallot, isHigherBallot } from "../../protocol/ballot.ts";
import type { StoredRegister, AcceptorState } from "./acceptor-state.ts";
import { promiseOf } from "./acceptor-state.ts";

/** How many others must tell, of a set with so many acceptors; of each set, where there are two. */
export function copiesNeeded(acceptors: number): number {
  return acceptors - (acceptors >> 1);
}

/** What to hold after these copies of one register. */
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
