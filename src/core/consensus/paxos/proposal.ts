/**
 * One operation on a register: a read, or a change that is made of what is there.
 *
 *     a change ──turn kept──▶ accepting ◀─majority── preparing ◀─────┐
 *                              │    │                    │           │
 *     a read ─▶ looking        │    └─ refused, silence ─┴─▶ resting ┘
 *                  │           ▼
 *                  └─settled─▶ over
 *
 * What the change makes of the value is proposed to all voters. If it keeps the value, that is
 * accepted again before it is told, unless a majority holds it already (`survey.ts`). A read looks
 * first, which binds nobody and writes nothing, and proposes only where the acceptors differ.
 *
 * Whoever runs it tells it every answer, loss and deadline, and looks at `outcome` and `dueAt`
 * after each.
 */
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type Ballot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import { type Envelope, changedBy, decodeEnvelope, doneIn, encodeEnvelope } from "./envelope.ts";
import type { Accepted, Promised, VoteRefused } from "./messages.ts";
import type { ChangeOperation, RegisterOutcome } from "./operation.ts";
import type { Proposer } from "./proposer.ts";
import type { RegisterConfig } from "./register-config.ts";
import { type Electorate, type Mail, Round } from "./round.ts";
import { Survey } from "./survey.ts";

export interface ProposalSetup extends Mail {
  /** Comes back with every answer; of no other proposal of this node. */
  readonly id: number;
  readonly key: Key;
  readonly deadlineAt: Instant;
  /** Nothing for a read. */
  readonly operation: ChangeOperation | undefined;
  readonly config: RegisterConfig;
  readonly proposer: Proposer;
  readonly random: Random;
}

/** What is being accepted, and what it means for the operation once it is. */
interface Intent {
  readonly value: Uint8Array;
  readonly outcome: RegisterOutcome;
  /** Promised together with it. */
  readonly next: Ballot | undefined;
}

type Phase = "looking" | "preparing" | "accepting" | "resting" | "over";

const NEVER = Number.POSITIVE_INFINITY;
/** When a majority has been heard, a look waits for the others for this part of a round. */
const LOOKS_A_ROUND = 8;

export class Proposal {
  readonly #setup: ProposalSetup;
  #electorate: Electorate;
  #phase: Phase = "resting";
  #round: Round;
  #survey: Survey;
  #intent: Intent | undefined = undefined;
  /** Under this counter the change was first sent to be accepted: from then on it may happen. */
  #since: number | undefined;
  #wakeAt: Instant = NEVER;
  #roundMs: number;
  #restMs: number;
  #outcome: RegisterOutcome | undefined = undefined;

  constructor(setup: ProposalSetup, electorate: Electorate) {
    this.#setup = setup;
    this.#electorate = electorate;
    this.#round = new Round(NO_BALLOT, electorate.voters);
    this.#survey = new Survey(electorate.voters);
    this.#since = setup.operation?.since;
    this.#roundMs = setup.config.roundMs;
    this.#restMs = setup.config.restMs;
  }

  get outcome(): RegisterOutcome | undefined {
    return this.#outcome;
  }

  /** When `onDeadline` is to be called. */
  get dueAt(): Instant {
    return this.#phase === "over" ? NEVER : Math.min(this.#wakeAt, this.#setup.deadlineAt);
  }

  start(now: Instant): void {
    const { key, operation, proposer } = this.#setup;
    if (operation === undefined) return this.#ask(now, "looking", NO_BALLOT);
    const turn = proposer.takeTurn(key, this.#electorate.epoch);
    const envelope = turn === undefined ? undefined : decodeEnvelope(turn.value);
    if (turn === undefined || envelope === undefined) return this.#prepare(now);
    this.#decide(now, turn.ballot, envelope, false);
  }

  onPromised(now: Instant, from: NodeId, promised: Promised): void {
    if (this.#phase !== "looking" && this.#phase !== "preparing") return;
    if (!isSameBallot(promised.ballot, this.#round.ballot)) return;
    if (this.#survey.add(from, promised)) this.#round.onYes(from);
    else this.#round.onNo(from);
    this.#onAnswer(now);
  }

  onAccepted(now: Instant, from: NodeId, accepted: Accepted): void {
    if (this.#phase !== "accepting" || !isSameBallot(accepted.ballot, this.#round.ballot)) return;
    this.#round.onYes(from);
    this.#onAnswer(now);
  }

  /** When the epoch was refused, and the caller knows a later one, `onElectorate` follows. */
  onRefused(now: Instant, from: NodeId, refused: VoteRefused): void {
    this.#setup.proposer.onSeen(refused.promise);
    if (!this.#isAsking || !isSameBallot(refused.ballot, this.#round.ballot)) return;
    if (refused.reason === "not-voting") this.#round.onAway(from);
    else this.#round.onNo(from);
    this.#onAnswer(now);
  }

  /** What it was asked may not have arrived, or its answer may not. */
  onLost(now: Instant, acceptor: NodeId): void {
    if (!this.#isAsking) return;
    this.#round.onAway(acceptor);
    this.#onAnswer(now);
  }

  /** Others vote from now on. What was answered before counts no more. */
  onElectorate(now: Instant, electorate: Electorate): void {
    if (this.#phase === "over" || electorate.epoch <= this.#electorate.epoch) return;
    this.#electorate = electorate;
    this.#prepare(now);
  }

  onDeadline(now: Instant): void {
    if (this.#phase === "over") return;
    if (now >= this.#setup.deadlineAt) return this.#giveUp();
    if (now < this.#wakeAt) return;
    if (this.#isAsking) this.#roundMs *= 2;
    this.#prepare(now);
  }

  get #isAsking(): boolean {
    return this.#phase !== "resting" && this.#phase !== "over";
  }

  #onAnswer(now: Instant): void {
    const { ballot, isMet, isImpossible, isComplete } = this.#round;
    const { envelope } = this.#survey;
    if (isImpossible) return this.#onNoMajority(now);
    if (!isMet) return;
    if (this.#phase === "accepting") return this.#onMajority();
    const isSettled = this.#survey.isSettled;
    if (this.#phase === "preparing") this.#decide(now, ballot, envelope, isSettled);
    else if (isSettled) this.#finish({ kind: "kept", value: envelope.value });
    else if (isComplete || !this.#survey.maySettle) this.#prepare(now);
    // Those who are silent may hold it too, and settle it; or be away.
    else this.#wakeAt = Math.min(this.#wakeAt, now + this.#setup.config.roundMs / LOOKS_A_ROUND);
  }

  #prepare(now: Instant): void {
    const ballot = this.#setup.proposer.next();
    if (ballot === undefined) return this.#giveUp();
    this.#ask(now, "preparing", ballot);
  }

  #ask(now: Instant, phase: "looking" | "preparing", ballot: Ballot): void {
    const { id, key } = this.#setup;
    const { epoch, voters } = this.#electorate;
    this.#survey = new Survey(voters);
    this.#begin(now, phase, ballot);
    this.#round.ask(this.#setup, { kind: "prepare", id, epoch, key, ballot });
    if (this.#round.isImpossible) this.#onNoMajority(now);
  }

  /**
   * A majority has promised the ballot, and this is the last that any of them has accepted.
   * `isSettled`: a majority holds exactly this.
   */
  #decide(now: Instant, ballot: Ballot, envelope: Envelope, isSettled: boolean): void {
    const { operation, proposer } = this.#setup;
    const { value } = envelope;
    const { counter } = ballot;
    const earlier = operation === undefined ? undefined : doneIn(envelope, operation.id);
    const isRepeated = earlier !== undefined && earlier.isIdle === undefined;
    if (earlier === undefined && this.#since !== undefined && envelope.forgotten >= this.#since) {
      return this.#giveUp();
    }
    const isOver = operation === undefined || earlier !== undefined;
    const changed = isOver ? "keep" : operation.change(value);
    if (changed === "keep") {
      const outcome = isRepeated
        ? ({ kind: "changed", value, isRepeated } as const)
        : ({ kind: "kept", value } as const);
      // What fewer have accepted of an earlier try would be found later, and be done after all.
      if (isSettled && (isOver || this.#since === undefined)) return this.#finish(outcome);
      const isLeft = !isOver && operation.since !== undefined;
      const kept = isLeft
        ? changedBy(envelope, { id: operation.id, counter, isIdle: true }, value)
        : envelope;
      return this.#accept(now, ballot, { value: encodeEnvelope(kept), outcome, next: undefined });
    }
    this.#since ??= counter;
    const done = changedBy(envelope, { id: operation!.id, counter }, changed);
    const outcome = { kind: "changed", value: changed, isRepeated } as const;
    this.#accept(now, ballot, { value: encodeEnvelope(done), outcome, next: proposer.next() });
  }

  #accept(now: Instant, ballot: Ballot, intent: Intent): void {
    const { id, key } = this.#setup;
    const { epoch } = this.#electorate;
    const next = intent.next?.counter ?? ballot.counter;
    this.#intent = intent;
    this.#begin(now, "accepting", ballot);
    const { value } = intent;
    this.#round.ask(this.#setup, { kind: "accept", id, epoch, key, ballot, next, value });
    if (this.#round.isImpossible) this.#onNoMajority(now);
  }

  #begin(now: Instant, phase: Phase, ballot: Ballot): void {
    this.#phase = phase;
    this.#round = new Round(ballot, this.#electorate.voters);
    this.#wakeAt = now + this.#roundMs;
  }

  #onMajority(): void {
    const { key, proposer } = this.#setup;
    const { value, outcome, next } = this.#intent!;
    const { epoch } = this.#electorate;
    if (next !== undefined) proposer.keepTurn(key, { epoch, ballot: next, value });
    this.#finish(outcome);
  }

  #onNoMajority(now: Instant): void {
    // Nothing is in doubt, and no ballot would help: the caller may as well know at once.
    if (this.#round.isHopeless && this.#since === undefined) return this.#giveUp();
    this.#phase = "resting";
    this.#wakeAt = now + this.#setup.random.fraction() * this.#restMs;
    this.#restMs = Math.min(2 * this.#restMs, this.#setup.config.restMsMax);
  }

  #giveUp(): void {
    if (this.#since === undefined) this.#finish({ kind: "unavailable", ...this.#round.lack });
    else this.#finish({ kind: "unknown", since: this.#since });
  }

  #finish(outcome: RegisterOutcome): void {
    this.#phase = "over";
    this.#outcome = outcome;
  }
}
