/**
 * The CASPaxos acceptor: decides how to respond to a proposer and which state to store.
 *
 *     prepare b   b is above the promise and accepted ballot    promise b, return the value
 *     accept b    b is at least the promise, above accepted     store the value under b
 *     remove b    a tombstone is stored under exactly b, and    delete the row, and raise the
 *                 nothing higher is promised                    floor to b
 *
 * The floor is the highest ballot of a tombstone removed from the partition. A register without a
 * row counts as having promised the floor. Otherwise a delayed message from before a removal would
 * find an empty acceptor and resurrect the deleted value.
 *
 * The acceptor stores nothing itself. The caller reads the state, calls `handle`, stores the new
 * state, and sends the response once that is durable. If there is no new state, the response must
 * still wait for earlier writes of the register, because it may reveal them.
 */
import { unreachable } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { higherBallot, isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Accept, Prepare, PaxosResponse, PaxosRequest } from "./messages.ts";
import type { VoteRejectionReason, VoteRejected } from "./messages.ts";
import { isTombstone } from "./envelope.ts";
import type { StoredRegister } from "./acceptor-state.ts";
import { promiseOf } from "./acceptor-state.ts";

export interface AcceptorDecision {
  /** The new state, or undefined if it is unchanged. A state without `vote` removes the row. */
  readonly stored: StoredRegister | undefined;
  readonly response: PaxosResponse | undefined;
}

const NO_OP: AcceptorDecision = { stored: undefined, response: undefined };

export class Acceptor {
  /**
   * False from a possible loss of state until that state is recovered (see `rejoin.ts`). The caller
   * sets it before the first request.
   */
  isVoting = true;

  /** The caller has checked the request's epoch, and that this node holds the register. */
  handle(stored: StoredRegister, request: PaxosRequest): AcceptorDecision {
    if (!this.isVoting) {
      if (request.kind === "remove") return NO_OP;
      return { stored: undefined, response: rejection(request, "not-voting") };
    }
    switch (request.kind) {
      case "prepare":
        return this.prepare(stored, request);
      case "accept":
        return this.accept(stored, request);
      case "remove":
        return this.remove(stored, request.ballot);
      default:
        return unreachable(request);
    }
  }

  prepare({ vote, floor }: StoredRegister, request: Prepare): AcceptorDecision {
    const { id, ballot } = request;
    const accepted = vote?.accepted ?? NO_BALLOT;
    const value = vote?.value ?? EMPTY_BYTES;
    const response = { kind: "promised", id, ballot, accepted, floor, value } as const;
    if (ballot.counter === 0) return { stored: undefined, response };
    const promise = promiseOf({ vote, floor });
    if (isHigherBallot(ballot, promise) && isHigherBallot(ballot, accepted)) {
      return { stored: { vote: { promise: ballot, accepted, value }, floor }, response };
    }
    // A duplicate request already got its response, which a rejection would contradict.
    if (isSameBallot(ballot, promise) || isSameBallot(ballot, accepted)) return NO_OP;
    return { stored: undefined, response: rejection(request, "behind", { promise }) };
  }

  accept({ vote, floor }: StoredRegister, request: Accept): AcceptorDecision {
    const { id, ballot, next, value } = request;
    const promise = promiseOf({ vote, floor });
    const accepted = vote?.accepted ?? NO_BALLOT;
    const response = { kind: "accepted", id, ballot } as const;
    // A ballot identifies one value, so this value is already stored.
    if (isSameBallot(ballot, accepted)) return { stored: undefined, response };
    if (isHigherBallot(promise, ballot) || !isHigherBallot(ballot, accepted)) {
      return { stored: undefined, response: rejection(request, "behind", { promise }) };
    }
    const promised = { counter: next, proposer: ballot.proposer };
    return { stored: { vote: { promise: promised, accepted: ballot, value }, floor }, response };
  }

  /** Removes the tombstone with this ballot, which all acceptors have accepted. */
  remove({ vote, floor }: StoredRegister, ballot: Ballot): AcceptorDecision {
    if (vote === undefined || !isSameBallot(vote.accepted, ballot)) return NO_OP;
    if (!isTombstone(vote.value) || isHigherBallot(vote.promise, ballot)) return NO_OP;
    return { stored: { vote: undefined, floor: higherBallot(floor, ballot) }, response: undefined };
  }
}

/** Builds a rejection. Callers also use it to reject a wrong epoch or owner. */
export function rejection(
  { id, epoch, ballot }: Prepare | Accept,
  reason: VoteRejectionReason,
  overrides: Partial<Pick<VoteRejected, "promise" | "epoch">> = {},
): VoteRejected {
  return { kind: "vote-rejected", id, ballot, reason, promise: NO_BALLOT, epoch, ...overrides };
}
