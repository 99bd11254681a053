/**
 * An acceptor: what a node answers to proposers, and what it has to remember for it.
 *
 *     prepare b   above the promise and above what is accepted      promise b, tell what is held
 *     accept b    not below the promise, above what is accepted     hold the value under b
 *     remove b    exactly b is held, a tombstone, nothing promised  forget it, raise the floor to b
 *
 * Whatever has no vote here has promised the floor. Without that a late message of before the
 * removal would find an acceptor that knows nothing, and bring back what was deleted.
 *
 * It keeps nothing itself. The caller reads what is held, asks for a ruling, stores what the ruling
 * says to hold, and lets the answer leave when that is durable. Where there is nothing to store,
 * the answer waits for what was stored of the register before: it may tell of it.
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
  /** What to hold from now on, if it is anything new; without a vote the row is removed. */
  readonly stored: StoredRegister | undefined;
  readonly response: PaxosResponse | undefined;
}

const NO_OP: AcceptorDecision = { stored: undefined, response: undefined };

export class Acceptor {
  /**
   * False from when the node may have lost something that it promised or accepted, until it has
   * learned it again: see `rejoining.ts`. Its owner sets it, before the first question.
   */
  isVoting = true;

  /** The question is of the epoch that the node is in, and the register is one of its own. */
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
    // The same question again: it has its answer, and this would contradict it.
    if (isSameBallot(ballot, promise) || isSameBallot(ballot, accepted)) return NO_OP;
    return { stored: undefined, response: rejection(request, "behind", { promise }) };
  }

  accept({ vote, floor }: StoredRegister, request: Accept): AcceptorDecision {
    const { id, ballot, next, value } = request;
    const promise = promiseOf({ vote, floor });
    const accepted = vote?.accepted ?? NO_BALLOT;
    const response = { kind: "accepted", id, ballot } as const;
    // A ballot stands for one value: this one is held already.
    if (isSameBallot(ballot, accepted)) return { stored: undefined, response };
    if (isHigherBallot(promise, ballot) || !isHigherBallot(ballot, accepted)) {
      return { stored: undefined, response: rejection(request, "behind", { promise }) };
    }
    const promised = { counter: next, proposer: ballot.proposer };
    return { stored: { vote: { promise: promised, accepted: ballot, value }, floor }, response };
  }

  /** All acceptors have accepted the tombstone of this ballot. */
  remove({ vote, floor }: StoredRegister, ballot: Ballot): AcceptorDecision {
    if (vote === undefined || !isSameBallot(vote.accepted, ballot)) return NO_OP;
    if (!isTombstone(vote.value) || isHigherBallot(vote.promise, ballot)) return NO_OP;
    return { stored: { vote: undefined, floor: higherBallot(floor, ballot) }, response: undefined };
  }
}

/** Also for the caller, who judges epochs and owners, and tells its own epoch. */
export function rejection(
  { id, epoch, ballot }: Prepare | Accept,
  reason: VoteRejectionReason,
  overrides: Partial<Pick<VoteRejected, "promise" | "epoch">> = {},
): VoteRejected {
  return { kind: "vote-rejected", id, ballot, reason, promise: NO_BALLOT, epoch, ...overrides };
}
