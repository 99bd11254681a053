/**
 * One Paxos round: sends a request to all voters of a register and counts their responses.
 *
 * An acceptor that is unreachable or not voting is unavailable, and a higher ballot does not change
 * that. An acceptor that rejects this ballot may accept the next one.
 */
import type { Ballot } from "../../protocol/ballot.ts";
import type { PaxosRequest } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { QuorumShortfall, VoterSets } from "./joint-quorum.ts";
import { allVoters, JointQuorum } from "./joint-quorum.ts";

/** The acceptors of a register. Each epoch has exactly one voter set or one pair of sets. */
export interface AcceptorSet {
  readonly epoch: number;
  readonly voters: VoterSets;
  /** Set unless the proposer knows that a quorum has already promised a ballot in this epoch. */
  readonly mayBeUnused?: boolean;
}

export interface PaxosTransport {
  readonly isUp: (acceptor: NodeId) => boolean;
  /** Also sends to this node itself. The response must arrive asynchronously. */
  readonly send: (acceptor: NodeId, request: PaxosRequest) => void;
}

export class PaxosRound {
  readonly ballot: Ballot;
  readonly #voters: VoterSets;
  readonly #quorum: JointQuorum;
  readonly #available: JointQuorum;

  constructor(ballot: Ballot, voters: VoterSets) {
    this.ballot = ballot;
    this.#voters = voters;
    this.#quorum = new JointQuorum(voters);
    this.#available = new JointQuorum(voters);
  }

  broadcast({ isUp, send }: PaxosTransport, request: PaxosRequest): void {
    for (const acceptor of allVoters(this.#voters)) {
      if (isUp(acceptor)) send(acceptor, request);
      else this.onUnavailable(acceptor);
    }
  }

  onAck(acceptor: NodeId): void {
    this.#quorum.accept(acceptor);
  }

  onNack(acceptor: NodeId): void {
    this.#quorum.reject(acceptor);
  }

  onUnavailable(acceptor: NodeId): void {
    this.#quorum.reject(acceptor);
    this.#available.reject(acceptor);
  }

  get isMet(): boolean {
    return this.#quorum.isMet;
  }

  get isImpossible(): boolean {
    return this.#quorum.isImpossible;
  }

  get isComplete(): boolean {
    return this.#quorum.isComplete;
  }

  /** Whether too many acceptors are unavailable for any round to succeed. */
  get isUnavailable(): boolean {
    return this.#available.isImpossible;
  }

  get shortfall(): QuorumShortfall {
    return this.#quorum.shortfall;
  }
}
