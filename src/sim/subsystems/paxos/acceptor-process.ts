/**
 * A node that votes: the acceptor, a disk that takes its time, and what the caller of an acceptor
 * has to do.
 *
 *     question ─▶ epoch ─▶ ruling ─▶ stored ──sync──▶ durable ─▶ answer
 *
 * An epoch that it hears of is begun at once, and durable before any answer of it. A crash takes it
 * back to what is durable. One that takes the disk leaves nothing; then it learns from the others
 * what it held.
 */
import type { Instant } from "../../../core/base/instant.ts";
import { Acceptor, refusal } from "../../../core/consensus/paxos/acceptor.ts";
import type { RegisterAnswer, RegisterQuestion } from "../../../core/consensus/paxos/messages.ts";
import { Proposer } from "../../../core/consensus/paxos/proposer.ts";
import { Recovery } from "../../../core/consensus/paxos/recovery.ts";
import { type Held, decodeFloor, decodeVote, encodeFloor, encodeVote } from "../../../core/consensus/paxos/vote.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { NO_BALLOT, PROPOSERS } from "../../../core/protocol/ballot.ts";
import { REGISTER_KEY, type RegisterWorld } from "./register-world.ts";

interface Disk {
  readonly held: Held;
  readonly epoch: number;
  readonly isVoting: boolean;
}

const NEW_DISK: Disk = {
  held: { vote: undefined, floor: NO_BALLOT },
  epoch: 0,
  isVoting: true,
};
const RECOVER_AGAIN_MS = 20;

export class AcceptorProcess {
  readonly name: NodeId;
  readonly #world: RegisterWorld;
  readonly #others: () => readonly AcceptorProcess[];
  readonly #acceptor: Acceptor = new Acceptor();
  #proposer: Proposer;
  #disk: Disk = NEW_DISK;
  #durable: Disk = NEW_DISK;
  #syncedAt: Instant = 0;
  /** What was under way in an earlier life never ends. */
  #life = 0;
  #recoveries = 0;
  #isUp = true;

  constructor(name: NodeId, world: RegisterWorld, others: () => readonly AcceptorProcess[]) {
    this.name = name;
    this.#world = world;
    this.#others = others;
    this.#proposer = this.#boot();
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  get isVoting(): boolean {
    return this.#durable.isVoting;
  }

  receive(question: RegisterQuestion, reply: (answer: RegisterAnswer) => void): void {
    if (!this.#isUp) return;
    this.#beginEpoch(question.epoch);
    const { epoch } = this.#disk;
    const isStale = question.epoch < epoch;
    const { voters } = this.#world.electorate(epoch);
    const isOwner = voters.some((set) => set.includes(this.name));
    if (isStale || !isOwner) {
      if (question.kind === "remove") return;
      return reply(refusal(question, isStale ? "stale-epoch" : "not-owner", { epoch }));
    }
    this.#acceptor.isVoting = this.#disk.isVoting;
    const { held, answer } = this.#acceptor.judge(this.#disk.held, question);
    if (held !== undefined) this.#hold(held);
    this.whenDurable(() => {
      if (answer !== undefined) reply(answer);
    });
  }

  crash(downMs: number, takesDisk: boolean): void {
    this.#life++;
    if (takesDisk) this.#durable = { ...NEW_DISK, isVoting: false };
    this.#disk = this.#durable;
    this.#isUp = false;
    this.#world.after(downMs, () => this.#restart());
  }

  /** Once all that is held now is; in the order of the calls. */
  whenDurable(durable: () => void): void {
    const { now, random, options } = this.#world;
    const life = this.#life;
    const disk = this.#disk;
    if (options.syncMsMean === 0) {
      this.#durable = disk;
      return durable();
    }
    this.#syncedAt = Math.max(this.#syncedAt, now + random.exponential(options.syncMsMean));
    this.#world.after(this.#syncedAt - now, () => {
      if (life !== this.#life) return;
      this.#durable = disk;
      durable();
    });
  }

  #boot(): Proposer {
    return new Proposer(this.#world.random.integer(PROPOSERS), 0);
  }

  #restart(): void {
    this.#isUp = true;
    this.#proposer = this.#boot();
    if (!this.#disk.isVoting) this.#recover(this.#world.beginFence(), this.#life);
  }

  /** In an epoch that has begun since the disk was lost, again and again until it knows enough. */
  #recover(epoch: number, life: number): void {
    if (life !== this.#life || this.#disk.isVoting) return;
    const { random } = this.#world;
    const send = (to: NodeId, question: RegisterQuestion): void => {
      const acceptor = this.#others().find(({ name }) => name === to)!;
      this.#world.carry(question, (carried) =>
        acceptor.receive(carried, (answer) => this.#world.carry(answer, (told) => hear(to, told))),
      );
    };
    const parts = { self: this.name, key: REGISTER_KEY, isUp: () => true, send };
    const recovery = new Recovery(
      { id: ++this.#recoveries, proposer: this.#proposer, ...parts },
      this.#world.electorate(epoch),
    );
    const hear = (from: NodeId, answer: RegisterAnswer): void => {
      if (life !== this.#life || this.#disk.isVoting) return;
      recovery.onAnswer(from, answer);
      const { outcome } = recovery;
      if (outcome === undefined || outcome === "failed") return;
      this.#beginEpoch(epoch);
      this.#disk = { ...this.#disk, isVoting: true };
      this.#hold(outcome);
      this.whenDurable(() => {});
    };
    recovery.start();
    this.#world.after(RECOVER_AGAIN_MS * (1 + random.fraction()), () => this.#recover(epoch, life));
  }

  #beginEpoch(epoch: number): void {
    if (epoch > this.#disk.epoch) this.#disk = { ...this.#disk, epoch };
  }

  #hold(held: Held): void {
    const isAsBytes = this.#world.options.hasBytes;
    this.#disk = { ...this.#disk, held: isAsBytes ? throughRows(held) : held };
  }
}

function throughRows({ vote, floor }: Held): Held {
  return {
    vote: vote === undefined ? undefined : decodeVote(encodeVote(vote)),
    floor: decodeFloor(encodeFloor(floor))!,
  };
}
