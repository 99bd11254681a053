/**
 * The registers of `cas` buckets: one for each key, kept by the owners of its partition.
 *
 *     ask ──▶ queue of the key ──▶ Proposal ──questions──▶ owners: judged, made durable, answered
 *                                     └──▶ report
 *
 * This is what `docs/register.md` leaves to whoever uses registers. The epoch of a question is that
 * of the partition: an owner answers only in its own, and the layout that it goes by is durable.
 * While the partition moves, a majority of the old and of the new owners is needed. One operation
 * of a key runs at a time on a node; those behind it are bounded by what the node admits.
 */
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PROPOSERS } from "../../protocol/ballot.ts";
import { CAS_OPERATIONS } from "../../protocol/cas-terms.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type DiskAnswer, type Engine, DAMAGED } from "../../storage/engine.ts";
import { Acceptor, refusal } from "../paxos/acceptor.ts";
import { decodeEnvelope } from "../paxos/envelope.ts";
import type { RegisterAnswer, RegisterQuestion, VoteRefusal } from "../paxos/messages.ts";
import { Proposal } from "../paxos/proposal.ts";
import { Proposer } from "../paxos/proposer.ts";
import { DEFAULT_REGISTER_CONFIG } from "../paxos/register-config.ts";
import type { Electorate } from "../paxos/round.ts";
import { promiseOf } from "../paxos/vote.ts";
import type { VoteOrder, VoteReport } from "./admin.ts";
import { Carrier } from "./carrier.ts";
import { Forgetter, type SpareTime } from "./forgetter.ts";
import type { ForgettingConfig } from "./forgetting-config.ts";
import { Lister } from "./lister.ts";
import { type Fence, Mender } from "./mender.ts";
import { type CasTalk, casTalk, type CasMessage, type RegistersAsk } from "./messages.ts";
import { OldVotes } from "./old-votes.ts";
import { Roll } from "./roll.ts";
import { Standing } from "./standing.ts";
import { Sweep } from "./sweep.ts";
import { type RegisterTask, Task } from "./task.ts";
import { VoteRows } from "./vote-rows.ts";

export interface RegistersSetup {
  readonly id: NodeId;
  readonly actor: ActorId;
  readonly rows: Pick<Engine, "get" | "scan">;
  readonly effects: Effects<CasTalk>;
  readonly deadlines: DeadlineWheel;
  readonly random: Random;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly layouts: Layouts;
  readonly requests: () => Requests;
  readonly forgetting: ForgettingConfig;
  readonly load: () => SpareTime;
}

export interface Layouts {
  /** This peer goes by a later layout. */
  onPeer(now: Instant, peer: NodeId, epoch: number): void;
  /** The disk had no room for what this node may be brought. */
  onRowRefused(now: Instant): void;
  readonly fence: Fence;
}

/** What others do for this node, and this node for others. */
export interface Requests {
  isAskedOf(peer: NodeId, request: number): boolean;
  onWanted(now: Instant, from: NodeId, id: number, isWanted: boolean): void;
}

const ID_MAX: number = 2 ** 48;
/** What proposals may remember of the values that they wrote last. */
const TURN_BYTES_MAX: number = 4 * 1024 * 1024;

export class Registers {
  readonly #setup: RegistersSetup;
  readonly #rows: VoteRows;
  readonly #roll: Roll;
  readonly #lister: Lister;
  readonly #sweep: Sweep;
  readonly #carrier: Carrier;
  readonly #mender: Mender;
  readonly #oldVotes: OldVotes;
  readonly #forgetter: Forgetter;
  readonly #acceptor: Acceptor = new Acceptor();
  readonly #proposer: Proposer;
  readonly #tasks: Map<number, Task> = new Map();
  /** By key: the one that runs, then those that wait for it. */
  readonly #queues: Map<Key, Task[]> = new Map();
  /** Whose turn has come. They begin one after the other: one may end at once, and so the next. */
  readonly #ready: Task[] = [];
  #lastId: number;
  /** What this node says to itself: heard when the present input is done. */
  readonly #toSelf: CasMessage[] = [];
  #isHearing = false;

  constructor(setup: RegistersSetup) {
    const { id: self, actor: identity, random, layout, deadlines } = setup;
    const isUp = (peer: NodeId): boolean => peer === self || setup.isUp(peer);
    const send = (to: NodeId, message: CasMessage): void => this.#send(to, message);
    this.#setup = { ...setup, isUp };
    this.#rows = new VoteRows(setup.rows, (writes, token) => setup.effects.persist(writes, token));
    this.#proposer = new Proposer(random.integer(PROPOSERS), TURN_BYTES_MAX);
    this.#lastId = random.integer(ID_MAX);
    this.#oldVotes = new OldVotes(self, this.#rows, deadlines, layout);
    const members = (): readonly NodeId[] => layout().nodes.map(({ id }) => id);
    const rows = this.#rows;
    const standing = new Standing(rows, identity, random);
    const roll = (this.#roll = new Roll({ self, standing, rows, members, isUp, send }));
    const nextId = (): number => ++this.#lastId;
    const sweep = (this.#sweep = new Sweep({ deadlines, layout, isUp, send, nextId }));
    const ask = (now: Instant, task: RegisterTask): void => this.#enqueue(now, task);
    this.#carrier = new Carrier({ sweep, rows, layout, ask });
    const electorateOf = (partition: number): Electorate => this.#electorateOf(partition);
    const proposing = { proposer: this.#proposer, electorateOf, isUp, send, nextId };
    const shared = { self, rows, deadlines, layout, ...proposing };
    const fence: Fence = (now, done) => setup.layouts.fence(now, done);
    this.#mender = new Mender({ ...shared, roll, standing, sweep, fence });
    this.#forgetter = new Forgetter({
      ...shared,
      config: setup.forgetting,
      isWanted: (key) => this.#queues.has(key),
      spareTime: setup.load,
      onSent: (now) => this.#hearSelf(now),
    });
    this.#lister = new Lister(rows, layout, roll, this.#mender);
  }

  /** It has lost votes, and does not vote where it has not learned them again. */
  get isMending(): boolean {
    return this.#mender.isMending;
  }

  /** All that it ever voted for is there, and everybody would notice if it were not. */
  get isWhole(): boolean {
    return !this.isMending && this.#roll.isKnownByAll;
  }

  /** Votes that it has lost, for an operator to see and to give up. */
  lostVotes(order: VoteOrder): VoteReport {
    return this.#mender.obey(order);
  }

  /** False as long as there is nothing of any register here. */
  get isUsed(): boolean {
    return this.#rows.isUsed || this.#roll.isUsed;
  }

  /** Partitions of others of which it may still have votes. */
  get leftovers(): readonly number[] {
    return this.#oldVotes.partitions;
  }

  /**
   * What its last life did not get to erase keeps a change from going on. Without a change the
   * layout may be that of the settings, and older than what the node is an owner of.
   */
  start(now: Instant): void {
    if (this.#setup.layout().change !== undefined) this.#oldVotes.onLayout(now);
    this.#mender.tend(now);
    this.#forgetter.start(now);
  }

  /** For an operation that nobody else has given one. */
  drawId(): number {
    return 1 + this.#setup.random.integer(CAS_OPERATIONS - 1);
  }

  /**
   * Whether this node knows a value of this key. Of what it cannot read it knows none: after a loss
   * on the disk that may be every key that there never was.
   */
  hasValue(partition: number, key: Key): boolean {
    if (!this.#rows.isUsed) return false;
    const held = this.#rows.held(partition, key);
    if (held === DAMAGED) return false;
    if (held.vote === undefined || held.vote.accepted.counter === 0) return false;
    return decodeEnvelope(held.vote.value)?.value !== undefined;
  }

  ask(now: Instant, task: RegisterTask): void {
    this.#enqueue(now, task);
    this.#hearSelf(now);
  }

  receive(now: Instant, from: NodeId, message: CasMessage): void {
    this.#hear(now, from, message);
    this.#hearSelf(now);
  }

  completed(now: Instant, token: number, answer: DiskAnswer): void {
    this.#rows.completed(now, token, answer);
    if (answer === "full") this.#setup.layouts.onRowRefused(now);
    this.#hearSelf(now);
  }

  onLayout(now: Instant): void {
    for (const task of [...this.#tasks.values()]) {
      task.proposal?.onElectorate(now, this.#electorateOf(task.asked.partition));
      this.#settle(now, task);
    }
    this.#sweep.onLayout();
    this.#mender.tend(now);
    this.#oldVotes.onLayout(now);
    if (this.#roll.isUsed) this.#roll.onLayout(now);
    this.#hearSelf(now);
  }

  onPeerLinked(peer: NodeId): void {
    this.#roll.introduceTo(peer);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    for (const task of [...this.#tasks.values()]) {
      task.proposal?.onLost(now, peer);
      this.#settle(now, task);
    }
    this.#lister.forget(peer);
    this.#sweep.onPeerLost(peer);
    this.#hearSelf(now);
  }

  /**
   * Brings all registers of a partition that moves over to its new owners; `done` when a majority
   * of them has each.
   */
  carry(now: Instant, partition: number, done: (now: Instant) => void): void {
    this.#carrier.carry(now, partition, done);
    this.#hearSelf(now);
  }

  #enqueue(now: Instant, asked: RegisterTask): void {
    const task = new Task(++this.#lastId, asked, (at, due) => this.#onDue(at, due));
    this.#tasks.set(task.id, task);
    const queue = this.#queues.get(asked.key);
    if (queue === undefined) {
      this.#queues.set(asked.key, [task]);
      return this.#begin(now, task);
    }
    queue.push(task);
    this.#setup.deadlines.set(task.deadline, asked.deadlineAt);
  }

  #begin(now: Instant, task: Task): void {
    const { random, isUp } = this.#setup;
    const { partition, key, deadlineAt, operation } = task.asked;
    const parts = { config: DEFAULT_REGISTER_CONFIG, proposer: this.#proposer, random, isUp };
    const send = (to: NodeId, question: RegisterQuestion): void => {
      task.noteSent(question);
      this.#send(to, question);
    };
    const proposal = new Proposal(
      { ...parts, id: task.id, key, deadlineAt, operation, send },
      this.#electorateOf(partition),
    );
    task.proposal = proposal;
    proposal.start(now);
    this.#settle(now, task);
  }

  #onDue(now: Instant, task: Task): void {
    const { proposal, asked } = task;
    if (proposal !== undefined) {
      proposal.onDeadline(now);
      this.#settle(now, task);
    } else if (now >= asked.deadlineAt) {
      // Its turn never came: nothing of it was sent.
      this.#end(task);
      const since = asked.operation?.since;
      if (since !== undefined) task.finish(now, { kind: "unknown", since });
      else task.finish(now, { kind: "unavailable", needed: 1, got: 0 });
    }
    this.#hearSelf(now);
  }

  #settle(now: Instant, task: Task): void {
    const { proposal } = task;
    if (proposal === undefined || !this.#tasks.has(task.id)) return;
    const { outcome } = proposal;
    if (outcome === undefined) return this.#setup.deadlines.set(task.deadline, proposal.dueAt);
    this.#end(task);
    task.finish(now, outcome);
  }

  #end(task: Task): void {
    const { key } = task.asked;
    this.#tasks.delete(task.id);
    this.#setup.deadlines.cancel(task.deadline);
    const queue = this.#queues.get(key)!;
    const wasFirst = queue[0] === task;
    queue.splice(queue.indexOf(task), 1);
    if (queue.length === 0) this.#queues.delete(key);
    else if (wasFirst) this.#ready.push(queue[0]!);
  }

  #electorateOf(partition: number): Electorate {
    const layout = this.#setup.layout();
    const { owners, coOwners } = layout.holders(partition);
    const voters = coOwners.length === 0 ? [owners] : [owners, coOwners];
    return { epoch: layout.epochOf(partition), voters };
  }

  #hearSelf(now: Instant): void {
    if (this.#isHearing) return;
    this.#isHearing = true;
    const { id: self } = this.#setup;
    while (this.#ready.length + this.#toSelf.length > 0) {
      const task = this.#ready.shift();
      if (task !== undefined) this.#begin(now, task);
      const message = this.#toSelf.shift();
      if (message !== undefined) this.#hear(now, self, message);
    }
    this.#isHearing = false;
  }

  #hear(now: Instant, from: NodeId, message: CasMessage): void {
    switch (message.kind) {
      case "prepare":
      case "accept":
      case "remove":
        return this.#judge(now, from, message);
      case "promised":
      case "accepted":
      case "vote-refused":
        return this.#onAnswer(now, from, message);
      case "enrol":
        this.#roll.onEnrol(now, from, message);
        return this.#mender.tend(now);
      case "enrol-ask":
        return this.#roll.introduceTo(from);
      case "enrolled":
        this.#roll.onEnrolled(from, message);
        return this.#mender.tend(now);
      case "registers-ask":
        this.#setup.layouts.onPeer(now, from, message.epoch);
        return this.#onAsk(now, from, message);
      case "registers-told":
        return this.#sweep.onTold(now, from, message);
      case "wanted-ask": {
        const isWanted = this.#setup.requests().isAskedOf(from, message.request);
        return this.#send(from, { kind: "wanted", id: message.id, isWanted });
      }
      case "wanted":
        return this.#setup.requests().onWanted(now, from, message.id, message.isWanted);
    }
  }

  #onAsk(now: Instant, from: NodeId, question: RegistersAsk): void {
    const told = this.#lister.answer(now, from, question);
    if (told !== undefined) this.#send(from, told);
  }

  #onAnswer(now: Instant, from: NodeId, answer: RegisterAnswer): void {
    if (answer.kind === "vote-refused") this.#setup.layouts.onPeer(now, from, answer.epoch);
    if (this.#mender.onAnswer(now, from, answer)) return;
    if (this.#forgetter.onAnswer(now, from, answer)) return;
    const task = this.#tasks.get(answer.id);
    const proposal = task?.proposal;
    if (task === undefined || proposal === undefined) return;
    task.note(from, answer);
    if (answer.kind === "promised") proposal.onPromised(now, from, answer);
    else if (answer.kind === "accepted") proposal.onAccepted(now, from, answer);
    else {
      // It may vote in a moment, when others have written it down: to ask again is worth it.
      const isSoon = answer.reason === "not-voting";
      proposal.onRefused(now, from, isSoon ? { ...answer, reason: "behind" } : answer);
    }
    this.#settle(now, task);
  }

  #judge(now: Instant, from: NodeId, question: RegisterQuestion): void {
    const { layout, layouts, id: self } = this.#setup;
    const { key, epoch } = question;
    const partition = layout().partitioner.of(key);
    const electorate = this.#electorateOf(partition);
    if (epoch !== electorate.epoch) {
      layouts.onPeer(now, from, epoch);
      return this.#refuse(from, question, "stale-epoch", electorate.epoch);
    }
    if (!layout().isHolder(self, partition)) {
      return this.#refuse(from, question, "not-owner");
    }
    const held = this.#rows.held(partition, key);
    if (held === DAMAGED) this.#mender.onDamaged(now, partition);
    const isWhole = held !== DAMAGED && !this.#mender.hasLost(partition);
    if (!this.#roll.mayVote(now, electorate.voters) || !isWhole) {
      return this.#refuse(from, question, "not-voting");
    }
    const { held: next, answer } = this.#acceptor.judge(held, question);
    if (next === undefined && answer === undefined) return;
    if (next === undefined && !this.#rows.isStoring(key)) return this.#send(from, answer!);
    const stored = next ?? held;
    this.#lister.onWritten(partition, key);
    this.#rows.store(partition, key, stored, () => {
      if (answer !== undefined) this.#send(from, answer);
    });
    this.#proposer.onPromised(key, promiseOf(stored));
    this.#forgetter.onStored(now, partition, key, stored.vote);
  }

  /** Whoever has a tombstone removed waits for no answer. */
  #refuse(to: NodeId, question: RegisterQuestion, reason: VoteRefusal, epoch?: number): void {
    if (question.kind === "remove") return;
    this.#send(to, refusal(question, reason, epoch === undefined ? {} : { epoch }));
  }

  #send(to: NodeId, message: CasMessage): void {
    const { id: self, effects } = this.#setup;
    if (to === self) this.#toSelf.push(message);
    else effects.send(to, casTalk(message));
  }
}
