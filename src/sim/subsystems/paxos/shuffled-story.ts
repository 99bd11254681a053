/**
 * The smallest run of a register that can go wrong: a few compare-and-sets, and acceptors that lose
 * their disks one after the other. There is no time in it.
 *
 *     messages on their way  { prepare 7 → a · promised 5 → p · accept 7 → c · … }
 *     a step                 any one of them arrives, or somebody runs out of patience
 *
 * So what is late and what is not has nothing to do with how long things take, and what would
 * happen once in a million runs over a network happens here in one of a thousand.
 */
import { NO_BALLOT, PROPOSERS } from "../../../core/protocol/ballot.ts";
import { Random } from "../../../core/base/random.ts";
import { utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import type { RegisterAnswer, RegisterQuestion } from "../../../core/consensus/paxos/messages.ts";
import { Acceptor, refusal } from "../../../core/consensus/paxos/acceptor.ts";
import { Proposal } from "../../../core/consensus/paxos/proposal.ts";
import { Proposer } from "../../../core/consensus/paxos/proposer.ts";
import { Recovery } from "../../../core/consensus/paxos/recovery.ts";
import type { Electorate } from "../../../core/consensus/paxos/round.ts";
import type { Held } from "../../../core/consensus/paxos/vote.ts";
import { type NodeId, nodeId } from "../../../core/model/ring/node-id.ts";
import type { LinearizabilityVerdict, RegisterEvent } from "../../checks/linearizability.ts";
import { judgeRegister, type RegisterState } from "../../checks/linearizability.ts";
import { REGISTER_KEY } from "./register-world.ts";

export interface ShuffledOptions {
  readonly acceptors: number;
  readonly operations: number;
  readonly losses: number;
}

interface Seat {
  readonly name: NodeId;
  readonly acceptor: Acceptor;
  held: Held;
  epoch: number;
  /** Under way since it has lost its disk. */
  recovery: Recovery | undefined;
}

interface Running {
  readonly proposal: Proposal;
  readonly proposer: Proposer;
  readonly calledAt: number;
  /** Nothing for a read. */
  readonly written: { readonly value: string; readonly expected: RegisterState } | undefined;
}

const NOTHING: Held = { vote: undefined, floor: NO_BALLOT };
const COUNTED_MAX = 30;
const LATE_RATE = 0.3;
const LATE_CHANCE = 0.04;
const STEPS_MAX = 150;
const JUDGE_STEPS_MAX = 100_000;
const CONFIG = { roundMs: 1, restMs: 1, restMsMax: 1 };

export class ShuffledStory {
  readonly #random: Random;
  readonly #options: ShuffledOptions;
  readonly #seats: readonly Seat[];
  readonly #mail: (() => void)[] = [];
  /** On a way that takes far longer. */
  readonly #late: (() => void)[] = [];
  readonly #running: Map<number, Running> = new Map();
  readonly #history: RegisterEvent[] = [];
  #epoch = 0;
  #step = 0;
  #begun = 0;
  #lost = 0;
  #seen: RegisterState = undefined;

  constructor(seed: number, options: ShuffledOptions) {
    this.#random = new Random(seed);
    this.#options = options;
    this.#seats = Array.from({ length: options.acceptors }, (_, index) => {
      const name = nodeId(`a${index}`);
      return { name, acceptor: new Acceptor(), held: NOTHING, epoch: 0, recovery: undefined };
    });
  }

  run(): LinearizabilityVerdict {
    const { operations, losses } = this.#options;
    while (this.#step++ < STEPS_MAX) {
      const kind = this.#random.integer(12);
      if (kind === 0 && this.#begun < operations) this.#begin();
      else if (kind === 1 && this.#lost < losses) this.#lose();
      else if (kind === 2) this.#loseHeart();
      else this.#deliver();
    }
    for (const { calledAt, written } of this.#running.values()) {
      if (written === undefined) continue;
      this.#history.push({
        kind: "cas",
        ...written,
        isDone: true,
        calledAt,
        answeredAt: undefined,
      });
    }
    return judgeRegister(this.#history, JUDGE_STEPS_MAX);
  }

  /** Whoever recovers has this epoch for itself. */
  beginFence(): number {
    return ++this.#epoch;
  }

  #drawProposer(): Proposer {
    const proposer = new Proposer(this.#random.integer(PROPOSERS), 0);
    proposer.onSeen({ counter: this.#random.integer(COUNTED_MAX), proposer: 0 });
    return proposer;
  }

  #electorate(epoch: number): Electorate {
    return { epoch, voters: [this.#seats.map(({ name }) => name)] };
  }

  #begin(): void {
    const id = ++this.#begun;
    const proposer = this.#drawProposer();
    const isRead = this.#random.chance(0.2);
    const written = isRead ? undefined : { value: `v${id}`, expected: this.#seen };
    const change = (current: Uint8Array | undefined): Uint8Array | "keep" =>
      textOf(current) === written?.expected ? utf8Encode(written!.value) : "keep";
    const proposal = new Proposal(
      {
        id,
        key: REGISTER_KEY,
        deadlineAt: Number.POSITIVE_INFINITY,
        operation: isRead ? undefined : { id, change },
        config: CONFIG,
        proposer,
        random: this.#random,
        isUp: () => true,
        send: (to, question) => this.#ask(to, question, (answer) => this.#hear(id, to, answer)),
      },
      this.#electorate(this.#random.integer(this.#epoch + 1)),
    );
    this.#running.set(id, { proposal, proposer, calledAt: this.#step, written });
    proposal.start(0);
    this.#look(id);
  }

  #ask(to: NodeId, question: RegisterQuestion, hear: (answer: RegisterAnswer) => void): void {
    this.#post(() => {
      const answer = this.#judge(
        this.#seats.find(({ name }) => name === to)!,
        question,
      );
      if (answer !== undefined) this.#post(() => hear(answer));
    });
  }

  #judge(seat: Seat, question: RegisterQuestion): RegisterAnswer | undefined {
    if (question.kind === "remove") return undefined;
    const { epoch } = seat;
    if (question.epoch < epoch) return refusal(question, "stale-epoch", { epoch });
    seat.epoch = question.epoch;
    const { held, answer } = seat.acceptor.judge(seat.held, question);
    if (held !== undefined) seat.held = held;
    return answer;
  }

  #hear(id: number, from: NodeId, answer: RegisterAnswer): void {
    const proposal = this.#running.get(id)?.proposal;
    if (proposal === undefined) return;
    if (answer.kind === "promised") proposal.onPromised(0, from, answer);
    else if (answer.kind === "accepted") proposal.onAccepted(0, from, answer);
    else {
      proposal.onRefused(0, from, answer);
      if (answer.reason === "stale-epoch") {
        proposal.onElectorate(0, this.#electorate(answer.epoch));
      }
    }
    this.#look(id);
  }

  #look(id: number): void {
    const { proposal, calledAt, written } = this.#running.get(id)!;
    const { outcome } = proposal;
    if (outcome === undefined) return;
    this.#running.delete(id);
    const answeredAt = this.#step;
    if (outcome.kind === "unavailable" || outcome.kind === "unknown") {
      if (outcome.kind === "unavailable" || written === undefined) return;
      this.#history.push({
        kind: "cas",
        ...written,
        isDone: true,
        calledAt,
        answeredAt: undefined,
      });
      return;
    }
    this.#seen = textOf(outcome.value);
    const times = { calledAt, answeredAt };
    if (outcome.kind === "kept") this.#history.push({ kind: "read", value: this.#seen, ...times });
    else this.#history.push({ kind: "cas", ...written!, isDone: true, ...times });
  }

  #post(deliver: () => void): void {
    (this.#random.chance(LATE_RATE) ? this.#late : this.#mail).push(deliver);
  }

  #deliver(): void {
    const isLate = this.#mail.length === 0 || this.#random.chance(LATE_CHANCE);
    const mail = isLate ? this.#late : this.#mail;
    if (mail.length === 0) return;
    const [deliver] = mail.splice(this.#random.integer(mail.length), 1);
    deliver!();
  }

  #lose(): void {
    if (this.#seats.some(({ acceptor }) => !acceptor.isVoting)) return;
    const seat = this.#random.pick(this.#seats);
    this.#lost++;
    // What was said before the loss and comes long after it is what a lost disk is dangerous for.
    this.#late.push(...this.#mail.splice(0));
    seat.held = NOTHING;
    seat.epoch = 0;
    seat.acceptor.isVoting = false;
    this.#recover(seat, this.beginFence());
  }

  #recover(seat: Seat, epoch: number): void {
    const recovery: Recovery = new Recovery(
      {
        id: 0,
        key: REGISTER_KEY,
        proposer: this.#drawProposer(),
        self: seat.name,
        isUp: () => true,
        send: (to, question) =>
          this.#ask(to, question, (answer) => {
            if (seat.recovery !== recovery) return;
            recovery.onAnswer(to, answer);
            this.#onRecovery(seat, recovery, epoch);
          }),
      },
      this.#electorate(epoch),
    );
    seat.recovery = recovery;
    recovery.start();
  }

  #onRecovery(seat: Seat, { outcome }: Recovery, epoch: number): void {
    if (outcome === undefined) return;
    if (outcome === "failed") return this.#recover(seat, epoch);
    seat.recovery = undefined;
    seat.held = outcome;
    seat.epoch = epoch;
    seat.acceptor.isVoting = true;
  }

  /** Somebody has waited for long enough, and begins anew. */
  #loseHeart(): void {
    const running = [...this.#running];
    if (running.length === 0) return;
    const [id, { proposal }] = this.#random.pick(running);
    proposal.onDeadline(proposal.dueAt);
    this.#look(id);
  }
}

function textOf(bytes: Uint8Array | undefined): RegisterState {
  return bytes === undefined ? undefined : utf8Decode(bytes, 0, bytes.length);
}
