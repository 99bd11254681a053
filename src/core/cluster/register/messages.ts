/**
 * The CASPaxos messages between a proposer and the acceptors of the register. It holds one
 * value, which is replaced in two rounds. See docs/internals/caspaxos.md.
 *
 *     proposer                             acceptor
 *        │── prepare (ballot) ───────────────▶│   promises to reject lower ballots
 *        │◀──────────────── promised (value) ─│   and returns its accepted value
 *        │── accept (ballot, new value) ─────▶│   stored unless a higher ballot is promised
 *        │◀──────────────────────── accepted ─│
 *        │◀─────────────────── vote-rejected ─│   in response to either, with a reason
 *
 * Any message may be lost, duplicated or delayed. A response is sent only when the state that it
 * reports is durable. Requests carry the epoch of the proposer's acceptor set. A node in a
 * different epoch rejects them before they reach its acceptor.
 */
import type { Ballot } from "../../protocol/ballot.ts";

export interface Prepare {
  readonly kind: "prepare";
  /** The proposal's ID, which the responses echo. */
  readonly id: number;
  readonly epoch: number;
  /** `NO_BALLOT` reads the state without a promise. */
  readonly ballot: Ballot;
}

export interface Promised {
  readonly kind: "promised";
  readonly id: number;
  readonly ballot: Ballot;
  /** The ballot of the accepted value, or `NO_BALLOT` if there is none. */
  readonly accepted: Ballot;
  /** The encoded content, or empty. */
  readonly value: Uint8Array;
}

export interface Accept {
  readonly kind: "accept";
  readonly id: number;
  readonly epoch: number;
  readonly ballot: Ballot;
  readonly value: Uint8Array;
}

export interface Accepted {
  readonly kind: "accepted";
  readonly id: number;
  readonly ballot: Ballot;
}

/**
 * The index is the wire encoding, so only append to this list.
 *
 *     behind       a higher ballot was promised; see `promise`
 *     stale-epoch  the proposer and the acceptor are in different epochs; see `epoch`
 *     not-voting   the acceptor may have lost state and has not recovered it yet
 *     not-owner    the node does not hold the register
 */
export const VOTE_REJECTION_REASONS = ["behind", "stale-epoch", "not-voting", "not-owner"] as const;
export type VoteRejectionReason = (typeof VOTE_REJECTION_REASONS)[number];

export interface VoteRejected {
  readonly kind: "vote-rejected";
  readonly id: number;
  /** The ballot of the rejected request. */
  readonly ballot: Ballot;
  readonly reason: VoteRejectionReason;
  readonly promise: Ballot;
  /** The epoch of the rejecting node. */
  readonly epoch: number;
}

export type PaxosRequest = Prepare | Accept;
export type PaxosResponse = Promised | Accepted | VoteRejected;
export type PaxosMessage = PaxosRequest | PaxosResponse;
