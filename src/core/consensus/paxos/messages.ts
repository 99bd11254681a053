/**
 * What a proposer and the acceptors of a register say to each other (CASPaxos: one value a key,
 * replaced in two rounds).
 *
 *     proposer                             acceptor
 *        │── prepare (ballot) ───────────────▶│   promises to listen to nothing lower
 *        │◀──────────────── promised (value) ─│   and says what it has accepted
 *        │── accept (ballot, new value) ─────▶│   unless it has promised a higher one
 *        │◀──────────────────────── accepted ─│
 *        │◀──────────────────── vote-refused ─│   to either, and why
 *        │── remove (ballot) ────────────────▶│   a tombstone that all have accepted; no answer
 *
 * Any of these may be lost, doubled or late. An answer leaves when what it says is durable.
 * Questions bear the epoch in which the proposer knows the acceptors: whoever is in another one
 * refuses, before any acceptor is asked.
 */
import type { Ballot } from "../../protocol/ballot.ts";
import type { Key } from "../../model/ring/key.ts";

export interface Prepare {
  readonly kind: "prepare";
  /** Of the proposal, for its answers. */
  readonly id: number;
  readonly epoch: number;
  readonly key: Key;
  /** None, to ask without a promise. */
  readonly ballot: Ballot;
}

export interface Promised {
  readonly kind: "promised";
  readonly id: number;
  readonly ballot: Ballot;
  /** Under which the value was accepted; none when nothing is held. */
  readonly accepted: Ballot;
  /** Up to here removed tombstones are forgotten, in the whole partition. */
  readonly floor: Ballot;
  /** An envelope, or no bytes. */
  readonly value: Uint8Array;
}

export interface Accept {
  readonly kind: "accept";
  readonly id: number;
  readonly epoch: number;
  readonly key: Key;
  readonly ballot: Ballot;
  /**
   * With this counter the same proposer will ask next, and it is promised now; or that of the
   * ballot.
   */
  readonly next: number;
  readonly value: Uint8Array;
}

export interface Accepted {
  readonly kind: "accepted";
  readonly id: number;
  readonly ballot: Ballot;
}

/**
 * Order is the wire's: append only.
 *
 *     behind       a higher ballot was promised: `promise`
 *     stale-epoch  the two are in different epochs: `epoch`
 *     not-voting   what was promised or accepted here is lost, and not yet learned again
 *     not-owner    the register is not of this node
 */
export const VOTE_REJECTION_REASONS = ["behind", "stale-epoch", "not-voting", "not-owner"] as const;
export type VoteRejectionReason = (typeof VOTE_REJECTION_REASONS)[number];

export interface VoteRejected {
  readonly kind: "vote-rejected";
  readonly id: number;
  /** Of the question. */
  readonly ballot: Ballot;
  readonly reason: VoteRejectionReason;
  readonly promise: Ballot;
  /** Of the refuser. */
  readonly epoch: number;
}

export interface Remove {
  readonly kind: "remove";
  readonly epoch: number;
  readonly key: Key;
  readonly ballot: Ballot;
}

export type PaxosRequest = Prepare | Accept | Remove;
export type PaxosResponse = Promised | Accepted | VoteRejected;
export type PaxosMessage = PaxosRequest | PaxosResponse;
