/**
 * Combines the states that acceptors return in the prepare phase.
 *
 *     a: x under 4   b: x under 4   c: no response     x is chosen
 *     a: x under 4   b: y under 6   c: no response     y may or may not be chosen
 *
 * The value with the highest ballot wins. If a majority holds exactly that ballot, no later round
 * can find an older value. Otherwise the value must be accepted again before it is returned to a
 * client.
 */
import type { Ballot } from "../../protocol/ballot.ts";
import { isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Promised } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { RegisterContent } from "./content.ts";
import { decodeContent } from "./content.ts";
import type { VoterSets } from "./joint-quorum.ts";
import { JointQuorum } from "./joint-quorum.ts";

const EMPTY_CONTENT: RegisterContent = { value: undefined, operations: [], evictedCounter: 0 };

export class PromiseSet {
  readonly #voters: VoterSets;
  /** The acceptors that responded, and the accepted ballot of each. */
  readonly #acceptors: NodeId[] = [];
  readonly #accepted: Ballot[] = [];
  #highest: Ballot = NO_BALLOT;
  #content: RegisterContent = EMPTY_CONTENT;

  constructor(voters: VoterSets) {
    this.#voters = voters;
  }

  /** Returns false if the acceptor's content cannot be decoded. It keeps a view of `value`. */
  add(from: NodeId, { accepted, value }: Promised): boolean {
    // Rule P7: if any value was chosen, the one with the highest ballot includes it.
    if (isHigherBallot(accepted, this.#highest)) {
      const content = decodeContent(value);
      if (content === undefined) return false;
      this.#content = content;
      this.#highest = accepted;
    }
    if (!this.#acceptors.includes(from)) this.#acceptors.push(from);
    this.#accepted[this.#acceptors.indexOf(from)] = accepted;
    return true;
  }

  /** The content with the highest ballot. */
  get content(): RegisterContent {
    return this.#content;
  }

  /** Whether a majority holds `content`. */
  get isChosen(): boolean {
    return this.#agreement().isMet;
  }

  /** Whether the value could still prove chosen, if the remaining acceptors hold it too. */
  get mayBeChosen(): boolean {
    return !this.#agreement().isImpossible;
  }

  #agreement(): JointQuorum {
    const agreement = new JointQuorum(this.#voters);
    for (let i = 0; i < this.#acceptors.length; i++) {
      const acceptor = this.#acceptors[i]!;
      if (isSameBallot(this.#accepted[i]!, this.#highest)) agreement.accept(acceptor);
      else agreement.reject(acceptor);
    }
    return agreement;
  }
}
