/**
 * One question to all voters of a register, and who has answered it.
 *
 * An acceptor that cannot be reached, or does not vote for now, is away: no higher ballot changes
 * that. One that refuses may agree to the next.
 */
import type { Ballot } from "../../protocol/ballot.ts";
import type { PaxosRequest } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { QuorumShortfall, QuorumSize, VoterSets } from "./joint-quorum.ts";
import { allVoters, JointQuorum } from "./joint-quorum.ts";

/** Who votes on the register. One epoch has one set of voters, or one pair of sets. */
export interface AcceptorSet {
  readonly epoch: number;
  readonly voters: VoterSets;
}

export interface PaxosTransport {
  readonly isUp: (acceptor: NodeId) => boolean;
  /** Also to this very node. Takes the message, and answers later. */
  readonly send: (acceptor: NodeId, request: PaxosRequest) => void;
}

export class PaxosRound {
  readonly ballot: Ballot;
  readonly #voters: VoterSets;
  readonly #quorum: JointQuorum;
  readonly #available: JointQuorum;

  /** A majority of each set, when nothing else is needed. */
  constructor(ballot: Ballot, voters: VoterSets, needed?: QuorumSize) {
    this.ballot = ballot;
    this.#voters = voters;
    this.#quorum = new JointQuorum(voters, needed);
    this.#available = new JointQuorum(voters, needed);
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

  /** Too many are away for any round. */
  get isUnavailable(): boolean {
    return this.#available.isImpossible;
  }

  get shortfall(): QuorumShortfall {
    return this.#quorum.shortfall;
  }
}
