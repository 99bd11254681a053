/**
 * What the acceptors of a majority hold, taken together.
 *
 *     a: x under 4   b: x under 4   c: silent     x is there, and settled
 *     a: x under 4   b: y under 6   c: silent     y may be there: nobody knows yet
 *
 * The value that counts is the one under the highest ballot. When a majority holds exactly that, no
 * later question can find anything before it. Otherwise it has to be accepted again before it may
 * be told to anybody.
 */
import type { Ballot } from "../../protocol/ballot.ts";
import { higherBallot, isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Promised } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RegisterEnvelope } from "./envelope.ts";
import { decodeEnvelope } from "./envelope.ts";
import type { VoterSets } from "./joint-quorum.ts";
import { JointQuorum } from "./joint-quorum.ts";

const EMPTY_ENVELOPE: RegisterEnvelope = { value: undefined, operations: [], evictedCounter: 0 };

export class PromiseSet {
  readonly #voters: VoterSets;
  readonly #accepted: Map<NodeId, Ballot> = new Map();
  #highest: Ballot = NO_BALLOT;
  #envelope: RegisterEnvelope | undefined = undefined;
  #floor: Ballot = NO_BALLOT;

  constructor(voters: VoterSets) {
    this.#voters = voters;
  }

  /** False when what it holds cannot be read. */
  add(from: NodeId, { accepted, floor, value }: Promised): boolean {
    if (isHigherBallot(accepted, this.#highest)) {
      // It is kept beyond this message, whose bytes are a view.
      const envelope = decodeEnvelope(value.slice());
      if (envelope === undefined) return false;
      this.#envelope = envelope;
      this.#highest = accepted;
    }
    this.#accepted.set(from, accepted);
    this.#floor = higherBallot(this.#floor, floor);
    return true;
  }

  /** Under which the last value was accepted. */
  get accepted(): Ballot {
    return this.#highest;
  }

  get floor(): Ballot {
    return this.#floor;
  }

  /** Where nothing is held, whatever was there before was removed, up to the floor. */
  get envelope(): RegisterEnvelope {
    return this.#envelope ?? { ...EMPTY_ENVELOPE, evictedCounter: this.#floor.counter };
  }

  /** A majority holds exactly this. */
  get isChosen(): boolean {
    return this.#agreement().isMet;
  }

  /** Nobody who has answered holds anything else. */
  get isUnanimous(): boolean {
    return [...this.#accepted.values()].every((accepted) => isSameBallot(accepted, this.#highest));
  }

  /** It still may, if those who have not answered hold it too. */
  get mayBeChosen(): boolean {
    return !this.#agreement().isImpossible;
  }

  #agreement(): JointQuorum {
    const agreement = new JointQuorum(this.#voters);
    for (const [acceptor, accepted] of this.#accepted) {
      if (isSameBallot(accepted, this.#highest)) agreement.accept(acceptor);
      else agreement.reject(acceptor);
    }
    return agreement;
  }
}
