/**
 * How a deleted register is forgotten: its tombstone goes when every acceptor holds it.
 *
 *     preparing ─majority: a tombstone─▶ accepting ─all of them─▶ remove, to all; over
 *
 * A majority is not enough. An acceptor that was left out may hold an older value, and would be the
 * only one that knows anything of the register afterwards. Those that remove it raise the floor of
 * their partition to the ballot, so that nothing from before it is accepted any more. Any of them
 * may miss the last message: it keeps a tombstone, for another removal.
 *
 * Whoever runs it may have missed a value and its deletion while an older tombstone rested. Then
 * all accept the younger one, and none goes.
 *
 * It is tried once. Whoever runs it drops it when it takes too long.
 */
import { type Ballot, isAbove, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Accepted, Promised, VoteRefused } from "./messages.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { encodeEnvelope } from "./envelope.ts";
import { everyVoter } from "./majorities.ts";
import type { Proposer } from "./proposer.ts";
import type { Electorate, Mail } from "./round.ts";
import { Round } from "./round.ts";
import { Survey } from "./survey.ts";

export interface RemovalSetup extends Mail {
  /** As of a proposal. */
  readonly id: number;
  readonly key: Key;
  readonly proposer: Proposer;
  /** Under which the tombstone was accepted that has rested; any, where none has to. */
  readonly rested?: Ballot;
}

/**
 *     removed   all acceptors were told so
 *     renewed   they hold a tombstone that has not rested
 *     kept      there is a value, or somebody is away or has refused
 */
export type RemovalOutcome = "removed" | "renewed" | "kept";

export class Removal {
  readonly #setup: RemovalSetup;
  readonly electorate: Electorate;
  readonly #survey: Survey;
  #phase: "preparing" | "accepting" | "over" = "preparing";
  #round: Round;
  #outcome: RemovalOutcome | undefined = undefined;

  constructor(setup: RemovalSetup, electorate: Electorate) {
    this.#setup = setup;
    this.electorate = electorate;
    this.#survey = new Survey(electorate.voters);
    this.#round = new Round(NO_BALLOT, electorate.voters);
  }

  get outcome(): RemovalOutcome | undefined {
    return this.#outcome;
  }

  start(): void {
    const { id, key, proposer } = this.#setup;
    const { epoch, voters } = this.electorate;
    const ballot = proposer.next();
    if (ballot === undefined) return this.#finish("kept");
    this.#round = new Round(ballot, voters);
    this.#round.ask(this.#setup, { kind: "prepare", id, epoch, key, ballot });
    this.#onAnswer();
  }

  onPromised(from: NodeId, promised: Promised): void {
    if (this.#phase !== "preparing" || !this.#isOfRound(promised)) return;
    if (this.#survey.add(from, promised)) this.#round.onYes(from);
    else this.#round.onNo(from);
    this.#onAnswer();
  }

  onAccepted(from: NodeId, accepted: Accepted): void {
    if (this.#phase !== "accepting" || !this.#isOfRound(accepted)) return;
    this.#round.onYes(from);
    this.#onAnswer();
  }

  onRefused(from: NodeId, refused: VoteRefused): void {
    this.#setup.proposer.onSeen(refused.promise);
    if (this.#isOfRound(refused)) this.onLost(from);
  }

  onLost(acceptor: NodeId): void {
    if (this.#phase === "over") return;
    this.#round.onNo(acceptor);
    this.#onAnswer();
  }

  get #hasRested(): boolean {
    const { rested } = this.#setup;
    return rested === undefined || !isAbove(this.#survey.accepted, rested);
  }

  #isOfRound({ ballot }: Promised | Accepted | VoteRefused): boolean {
    return isSameBallot(ballot, this.#round.ballot);
  }

  #onAnswer(): void {
    if (this.#round.isImpossible) return this.#finish("kept");
    if (!this.#round.isMet) return;
    if (this.#phase === "accepting") {
      return this.#hasRested ? this.#remove() : this.#finish("renewed");
    }
    const { envelope } = this.#survey;
    if (envelope.value !== undefined) return this.#finish("kept");
    this.#accept(encodeEnvelope(envelope));
  }

  #accept(value: Uint8Array): void {
    const { id, key } = this.#setup;
    const { epoch, voters } = this.electorate;
    const { ballot } = this.#round;
    this.#phase = "accepting";
    this.#round = new Round(ballot, voters, (set) => set.length);
    const next = ballot.counter;
    this.#round.ask(this.#setup, { kind: "accept", id, epoch, key, ballot, next, value });
    this.#onAnswer();
  }

  #remove(): void {
    const { key, send } = this.#setup;
    const { epoch, voters } = this.electorate;
    const { ballot } = this.#round;
    for (const acceptor of everyVoter(voters)) {
      send(acceptor, { kind: "remove", epoch, key, ballot });
    }
    this.#finish("removed");
  }

  #finish(outcome: RemovalOutcome): void {
    this.#phase = "over";
    this.#outcome = outcome;
  }
}
