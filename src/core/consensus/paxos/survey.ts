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
import { higherBallot, isAbove, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Promised } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Envelope } from "./envelope.ts";
import { decodeEnvelope } from "./envelope.ts";
import type { Voters } from "./majorities.ts";
import { Majorities } from "./majorities.ts";

const UNWRITTEN: Envelope = { value: undefined, operations: [], forgotten: 0 };

export class Survey {
  readonly #voters: Voters;
  readonly #accepted: Map<NodeId, Ballot> = new Map();
  #last: Ballot = NO_BALLOT;
  #envelope: Envelope | undefined = undefined;
  #floor: Ballot = NO_BALLOT;

  constructor(voters: Voters) {
    this.#voters = voters;
  }

  /** False when what it holds cannot be read. */
  add(from: NodeId, { accepted, floor, value }: Promised): boolean {
    if (isAbove(accepted, this.#last)) {
      // It is kept beyond this message, whose bytes are a view.
      const envelope = decodeEnvelope(value.slice());
      if (envelope === undefined) return false;
      this.#envelope = envelope;
      this.#last = accepted;
    }
    this.#accepted.set(from, accepted);
    this.#floor = higherBallot(this.#floor, floor);
    return true;
  }

  /** Under which the last value was accepted. */
  get accepted(): Ballot {
    return this.#last;
  }

  get floor(): Ballot {
    return this.#floor;
  }

  /** Where nothing is held, whatever was there before was removed, up to the floor. */
  get envelope(): Envelope {
    return this.#envelope ?? { ...UNWRITTEN, forgotten: this.#floor.counter };
  }

  /** A majority holds exactly this. */
  get isSettled(): boolean {
    return this.#agreement().isMet;
  }

  /** Nobody who has answered holds anything else. */
  get isUnanimous(): boolean {
    return [...this.#accepted.values()].every((accepted) => isSameBallot(accepted, this.#last));
  }

  /** It still may, if those who have not answered hold it too. */
  get maySettle(): boolean {
    return !this.#agreement().isImpossible;
  }

  #agreement(): Majorities {
    const agreement = new Majorities(this.#voters);
    for (const [acceptor, accepted] of this.#accepted) {
      if (isSameBallot(accepted, this.#last)) agreement.accept(acceptor);
      else agreement.reject(acceptor);
    }
    return agreement;
  }
}
