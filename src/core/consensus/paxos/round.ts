/**
 * One question to all voters of a register, and who has answered it.
 *
 * An acceptor that cannot be reached, or does not vote for now, is away: no higher ballot changes
 * that. One that refuses may agree to the next.
 */
import type { Ballot } from "../../protocol/ballot.ts";
import type { RegisterQuestion } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Lack, Needed, Voters } from "./majorities.ts";
import { everyVoter, Majorities } from "./majorities.ts";

/** Who votes on the register. One epoch has one set of voters, or one pair of sets. */
export interface Electorate {
  readonly epoch: number;
  readonly voters: Voters;
}

export interface Mail {
  readonly isUp: (acceptor: NodeId) => boolean;
  /** Also to this very node. Takes the message, and answers later. */
  readonly send: (acceptor: NodeId, question: RegisterQuestion) => void;
}

export class Round {
  readonly ballot: Ballot;
  readonly #voters: Voters;
  readonly #tally: Majorities;
  readonly #present: Majorities;

  /** A majority of each set, when nothing else is needed. */
  constructor(ballot: Ballot, voters: Voters, needed?: Needed) {
    this.ballot = ballot;
    this.#voters = voters;
    this.#tally = new Majorities(voters, needed);
    this.#present = new Majorities(voters, needed);
  }

  ask({ isUp, send }: Mail, question: RegisterQuestion): void {
    for (const acceptor of everyVoter(this.#voters)) {
      if (isUp(acceptor)) send(acceptor, question);
      else this.onAway(acceptor);
    }
  }

  onYes(acceptor: NodeId): void {
    this.#tally.accept(acceptor);
  }

  onNo(acceptor: NodeId): void {
    this.#tally.reject(acceptor);
  }

  onAway(acceptor: NodeId): void {
    this.#tally.reject(acceptor);
    this.#present.reject(acceptor);
  }

  get isMet(): boolean {
    return this.#tally.isMet;
  }

  get isImpossible(): boolean {
    return this.#tally.isImpossible;
  }

  get isComplete(): boolean {
    return this.#tally.isComplete;
  }

  /** Too many are away for any round. */
  get isHopeless(): boolean {
    return this.#present.isImpossible;
  }

  get lack(): Lack {
    return this.#tally.lack;
  }
}
