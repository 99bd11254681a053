/**
 * Combines the states that acceptors return in the prepare phase.
 *
 *     a: x under 4   b: x under 4   c: no response     x is chosen
 *     a: x under 4   b: y under 6   c: no response     y may or may not be chosen
 *
 * The value with the highest ballot wins. If a majority holds exactly that ballot, no later round
 * can find an older value. Otherwise the value must be accepted again before it is returned to a
 * client.
 *
 * An expired value is replaced by a tombstone, which is not chosen yet. A client therefore sees the
 * expiry only after a majority has accepted it, and a node with a slower clock cannot undo it.
 *
 * A partition's floor is the highest ballot of a removed tombstone.
 */
import { copyTransient } from "../../base/bytes.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { higherBallot, isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Promised } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RegisterEnvelope } from "./envelope.ts";
import { decodeEnvelope } from "./envelope.ts";
import type { VoterSets } from "./joint-quorum.ts";
import { JointQuorum } from "./joint-quorum.ts";
import type { ExpiryCheck } from "./operation.ts";

const EMPTY_ENVELOPE: RegisterEnvelope = { value: undefined, operations: [], evictedCounter: 0 };

export class PromiseSet {
  readonly #voters: VoterSets;
  readonly #isExpired: ExpiryCheck | undefined;
  /** The acceptors that responded, and the accepted ballot of each. */
  readonly #acceptors: NodeId[] = [];
  readonly #accepted: Ballot[] = [];
  #highest: Ballot = NO_BALLOT;
  #envelope: RegisterEnvelope | undefined = undefined;
  #floor: Ballot = NO_BALLOT;
  #hasExpired = false;

  constructor(voters: VoterSets, isExpired?: ExpiryCheck) {
    this.#voters = voters;
    this.#isExpired = isExpired;
  }

  /** Returns false if the acceptor's envelope cannot be decoded. */
  add(from: NodeId, { accepted, floor, value }: Promised): boolean {
    if (isHigherBallot(accepted, this.#highest)) {
      // Copy the value, because it outlives the message, whose bytes are a view.
      const envelope = decodeEnvelope(copyTransient(value));
      if (envelope === undefined) return false;
      this.#hasExpired = envelope.value !== undefined && this.#isExpired?.(envelope.value) === true;
      this.#envelope = this.#hasExpired ? { ...envelope, value: undefined } : envelope;
      this.#highest = accepted;
    }
    if (!this.#acceptors.includes(from)) this.#acceptors.push(from);
    this.#accepted[this.#acceptors.indexOf(from)] = accepted;
    this.#floor = higherBallot(this.#floor, floor);
    return true;
  }

  /** The highest accepted ballot. */
  get accepted(): Ballot {
    return this.#highest;
  }

  get floor(): Ballot {
    return this.#floor;
  }

  /** The latest envelope. If there is none, any history up to the floor counts as evicted. */
  get envelope(): RegisterEnvelope {
    return this.#envelope ?? { ...EMPTY_ENVELOPE, evictedCounter: this.#floor.counter };
  }

  /** Whether `envelope` is a tombstone in place of an expired value that the acceptors hold. */
  get hasExpired(): boolean {
    return this.#hasExpired;
  }

  /** Whether a majority holds `envelope`. */
  get isChosen(): boolean {
    return !this.hasExpired && this.#agreement().isMet;
  }

  /** Whether all acceptors that responded hold the highest accepted ballot. */
  get isUnanimous(): boolean {
    return this.#accepted.every((accepted) => isSameBallot(accepted, this.#highest));
  }

  /** Whether the value could still prove chosen, if the remaining acceptors hold it too. */
  get mayBeChosen(): boolean {
    return !this.hasExpired && !this.#agreement().isImpossible;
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
