/**
 * The CASPaxos acceptor: decides how to respond to a proposer and which state to store.
 *
 *     prepare b   b is above the promise       promise b, return the value
 *     accept b    b is at least the promise    store the value under b
 *
 * The acceptor stores nothing itself. The caller reads the state, calls `handle`, stores the new
 * state, and sends the response once that is durable. If there is no new state, the response must
 * still wait for earlier writes of the register, because it may reveal them.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Accept, Prepare, PaxosResponse, PaxosRequest } from "./messages.ts";
import type { VoteRejectionReason, VoteRejected } from "./messages.ts";
import type { AcceptorState } from "./acceptor-state.ts";

export interface AcceptorDecision {
  /** The new state, or undefined if it is unchanged. */
  readonly stored: AcceptorState | undefined;
  readonly response: PaxosResponse | undefined;
}

export const NO_VOTE: AcceptorState = {
  promise: NO_BALLOT,
  accepted: NO_BALLOT,
  value: EMPTY_BYTES,
};
const NO_OP: AcceptorDecision = { stored: undefined, response: undefined };

export class Acceptor {
  /**
   * False from a possible loss of state until that state is recovered (see `rejoin.ts`). The caller
   * sets it before the first request.
   */
  isVoting = true;

  /** The caller has checked the request's epoch, and that this node holds the register. */
  handle(vote: AcceptorState | undefined, request: PaxosRequest): AcceptorDecision {
    const { promise, accepted } = vote ?? NO_VOTE;
    assert(!isHigherBallot(accepted, promise), "the accepted ballot is above the promise");
    // Rule P11: an acceptor that has lost its state could contradict its earlier votes.
    if (!this.isVoting) return { stored: undefined, response: rejection(request, "not-voting") };
    return request.kind === "prepare" ? this.prepare(vote, request) : this.accept(vote, request);
  }

  prepare(vote: AcceptorState | undefined, request: Prepare): AcceptorDecision {
    const { id, ballot } = request;
    const { promise, accepted, value } = vote ?? NO_VOTE;
    const response = { kind: "promised", id, ballot, accepted, value } as const;
    if (ballot.counter === 0) return { stored: undefined, response };
    // Rule P2: a lower promise would let this acceptor accept a ballot that it promised to reject.
    if (isHigherBallot(ballot, promise)) {
      return { stored: { promise: ballot, accepted, value }, response };
    }
    // A duplicate request already got its response, which a rejection would contradict.
    if (isSameBallot(ballot, promise) || isSameBallot(ballot, accepted)) return NO_OP;
    return { stored: undefined, response: rejection(request, "behind", { promise }) };
  }

  accept(vote: AcceptorState | undefined, request: Accept): AcceptorDecision {
    const { id, ballot, value } = request;
    // The decoder of messages rejects anything else.
    assert(ballot.counter > 0 && value.length > 0, "an accept needs a ballot and a value");
    const { promise, accepted } = vote ?? NO_VOTE;
    const response = { kind: "accepted", id, ballot } as const;
    // A ballot identifies one value, so this value is already stored.
    if (isSameBallot(ballot, accepted)) return { stored: undefined, response };
    // Rule P3: the proposer of the promised ballot relies on the state that it was told.
    if (isHigherBallot(promise, ballot)) {
      return { stored: undefined, response: rejection(request, "behind", { promise }) };
    }
    // Rule P3: an accept is also a promise, because its prepare may not have arrived.
    return { stored: { promise: ballot, accepted: ballot, value }, response };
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
