/**
 * How an acceptor learns one register again that it has lost: its disk is another one, or a row of
 * it cannot be read.
 *
 *     preparing ─so many others─▶ do all of them hold the same? ─yes────────────────▶ hold it too
 *                                              └─no─▶ accepting ─so many others─▶ hold it too
 *
 * What it may have promised and accepted it does not know, and a majority may rest on that. So
 * before it asks anybody a new epoch has begun, in which it has promised nothing yet, and whoever
 * answers refuses what is left of the one before. N - majority + 1 others share an acceptor with
 * every majority that it was part of: whatever was chosen one of them knows.
 *
 * To copy what the others hold is not enough. A value that few have accepted would look as if most
 * had chosen it, though a later one may win yet. Under a ballot of its own that is settled first.
 *
 * It is tried once. Whoever runs it drops it when it takes too long, and tries again.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { type Ballot, isAbove, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Accepted, Promised, RegisterAnswer } from "./messages.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { encodeEnvelope } from "./envelope.ts";
import type { Proposer } from "./proposer.ts";
import { copiesNeeded } from "./rejoining.ts";
import type { Electorate, Mail } from "./round.ts";
import { Round } from "./round.ts";
import { Survey } from "./survey.ts";
import type { Held } from "./vote.ts";

export interface RecoverySetup extends Mail {
  /** As of a proposal. */
  readonly id: number;
  readonly key: Key;
  readonly proposer: Proposer;
  /** Who has lost it, and is not asked. */
  readonly self: NodeId;
  /**
   * All who have not lost it, when they are fewer than are needed, and the rest is given up. All of
   * them have to answer.
   */
  readonly keepers?: ReadonlySet<NodeId> | undefined;
}

/** What to hold from now on, or that somebody is away or has refused. */
export type RecoveryOutcome = Held | "failed";

/** More ballots than others use on one key between two tries. */
const LEAD = 65_536;

export class Recovery {
  readonly #setup: RecoverySetup;
  readonly #electorate: Electorate;
  readonly #survey: Survey;
  #phase: "preparing" | "accepting" | "over" = "preparing";
  #round: Round;
  #value: Uint8Array = EMPTY_BYTES;
  #outcome: RecoveryOutcome | undefined = undefined;

  constructor(setup: RecoverySetup, electorate: Electorate) {
    const { self, isUp } = setup;
    this.#setup = { ...setup, isUp: (acceptor) => acceptor !== self && isUp(acceptor) };
    this.#electorate = electorate;
    this.#survey = new Survey(electorate.voters);
    this.#round = new Round(NO_BALLOT, electorate.voters);
  }

  get outcome(): RecoveryOutcome | undefined {
    return this.#outcome;
  }

  /** Of a set without the one who has lost the register, a majority. */
  needed(set: readonly NodeId[]): number {
    const { self, keepers } = this.#setup;
    if (!set.includes(self)) return (set.length >> 1) + 1;
    if (keepers === undefined) return copiesNeeded(set.length);
    return set.filter((acceptor) => keepers.has(acceptor)).length;
  }

  start(): void {
    const { id, key, proposer } = this.#setup;
    const { epoch, voters } = this.#electorate;
    const ballot = proposer.next();
    if (ballot === undefined) return this.#finish("failed");
    this.#round = new Round(ballot, voters, (set) => this.needed(set));
    this.#round.ask(this.#setup, { kind: "prepare", id, epoch, key, ballot });
    this.#onAnswer();
  }

  onAnswer(from: NodeId, answer: RegisterAnswer): void {
    if (answer.kind === "vote-refused") this.#getAheadOf(answer.promise);
    if (this.#phase === "over" || !isSameBallot(answer.ballot, this.#round.ballot)) return;
    if (this.#isYes(from, answer)) this.#round.onYes(from);
    else if (answer.kind === "vote-refused") this.#round.onNo(from);
    this.#onAnswer();
  }

  onLost(acceptor: NodeId): void {
    if (this.#phase === "over") return;
    this.#round.onNo(acceptor);
    this.#onAnswer();
  }

  /**
   * The next try comes a while later: one ballot higher it would never catch up with a busy key.
   */
  #getAheadOf(promise: Ballot): void {
    if (!isAbove(promise, this.#round.ballot)) return;
    this.#setup.proposer.onSeen({ ...promise, counter: promise.counter + LEAD });
  }

  #isYes(from: NodeId, answer: RegisterAnswer): answer is Promised | Accepted {
    if (answer.kind === "promised") {
      return this.#phase === "preparing" && this.#survey.add(from, answer);
    }
    return answer.kind === "accepted" && this.#phase === "accepting";
  }

  #onAnswer(): void {
    if (this.#round.isImpossible) return this.#finish("failed");
    if (!this.#round.isMet) return;
    const { ballot } = this.#round;
    const { accepted, envelope, isUnanimous } = this.#survey;
    if (this.#phase === "accepting") return this.#hold(ballot, this.#value);
    const value = encodeEnvelope(envelope);
    if (!isUnanimous) return this.#accept(value);
    this.#hold(accepted, accepted.counter > 0 ? value : EMPTY_BYTES);
  }

  #accept(value: Uint8Array): void {
    const { id, key } = this.#setup;
    const { epoch, voters } = this.#electorate;
    const { ballot } = this.#round;
    this.#phase = "accepting";
    this.#value = value;
    this.#round = new Round(ballot, voters, (set) => this.needed(set));
    const next = ballot.counter;
    this.#round.ask(this.#setup, { kind: "accept", id, epoch, key, ballot, next, value });
    this.#onAnswer();
  }

  #hold(accepted: Ballot, value: Uint8Array): void {
    const { ballot: promise } = this.#round;
    this.#finish({ vote: { promise, accepted, value }, floor: this.#survey.floor });
  }

  #finish(outcome: RecoveryOutcome): void {
    this.#phase = "over";
    this.#outcome = outcome;
  }
}
