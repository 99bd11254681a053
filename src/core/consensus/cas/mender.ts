/**
 * How an owner votes again that has lost its votes: all of them with its disk, or a row of one.
 *
 *     lost ─▶ fence ─▶ note what is lost ─▶ learn partition after partition ─▶ vote there again
 *              │                               keys of the others, each learned as in recovery.ts
 *              └─ the cluster agrees on an epoch of its own for all that this node holds
 *
 * Nobody counts a promise of before the fence in an epoch after it, so whatever this node has said
 * and forgotten binds nobody any more. What is learned is written down partition by partition: it
 * goes on there after a restart. Until then it votes on none of it, and nobody who has to learn
 * something himself counts on what it tells. The floor of a partition comes last, before its first
 * vote.
 */
import { Deadline, type DeadlineWheel, type Timed } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RegisterAnswer, RegisterQuestion } from "../paxos/messages.ts";
import type { Proposer } from "../paxos/proposer.ts";
import { Recovery } from "../paxos/recovery.ts";
import { copiesNeeded } from "../paxos/rejoining.ts";
import type { Electorate } from "../paxos/round.ts";
import type { VoteOrder, VoteReport } from "./admin.ts";
import { Remains, type Told } from "./remains.ts";
import type { Roll } from "./roll.ts";
import type { Standing } from "./standing.ts";
import type { Sweep } from "./sweep.ts";
import type { VoteRows } from "./vote-rows.ts";

/** The layout in which all that this node holds has an epoch that began just now, or nothing. */
export type Fence = (now: Instant, done: (now: Instant, layout?: Layout) => void) => void;

export interface MenderSetup {
  readonly self: NodeId;
  readonly rows: VoteRows;
  readonly roll: Roll;
  readonly standing: Standing;
  readonly sweep: Sweep;
  readonly proposer: Proposer;
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly electorateOf: (partition: number) => Electorate;
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, question: RegisterQuestion) => void;
  readonly fence: Fence;
  readonly nextId: () => number;
}

/** One register, and those who know it when they are few. */
interface Lost {
  readonly partition: number;
  readonly key: Key;
  readonly keepers: ReadonlySet<NodeId> | undefined;
}

/** One register on its way here: until it is on the disk, or takes too long. */
interface Lesson {
  readonly partition: number;
  readonly key: Key;
  readonly recovery: Recovery;
  readonly endsAt: Instant;
  readonly done: (now: Instant, isDone: boolean) => void;
}

interface Loss {
  readonly epoch: number;
  readonly partitions: ReadonlySet<number>;
}

const TEND_MS = 500;
const LESSON_MS = 1_000;

export class Mender implements Timed {
  readonly #setup: MenderSetup;
  readonly #deadline: Deadline = new Deadline(this);
  /** Partitions with a row that cannot be read, until that is written down. */
  readonly #damaged: Set<number> = new Set();
  /** By partition: the epoch in which it is being learned. */
  readonly #learning: Map<number, number> = new Map();
  readonly #lessons: Map<number, Lesson> = new Map();
  readonly #remains: Remains;
  #isFencing = false;
  /** Since when which partitions are lost, until that is written down. */
  #loss: Loss | undefined = undefined;

  constructor(setup: MenderSetup) {
    this.#setup = setup;
    this.#remains = new Remains(setup.self, setup.isUp);
  }

  /** What no owner has any more is not waited for. */
  obey(order: VoteOrder): VoteReport {
    const { lost } = this.#setup.standing;
    if (order === "give-up") this.#remains.giveUp(lost);
    return { hasLost: this.isMending, ...this.#remains.report(lost) };
  }

  /** Something is lost, or may be: others know another node of this name. */
  get isMending(): boolean {
    const { roll, standing } = this.#setup;
    return roll.isLost || standing.lost.size + this.#damaged.size > 0;
  }

  /** To be called whenever there may be something to do. */
  tend(now: Instant): void {
    const { deadlines, roll } = this.#setup;
    if (this.isMending || roll.isMissing) deadlines.set(this.#deadline, now);
  }

  /** It does not vote there: what it said from now on would be in doubt as well. */
  hasLost(partition: number): boolean {
    return this.#setup.standing.hasLost(partition) || this.#damaged.has(partition);
  }

  /** Where rows of unknown keys were lost it is no use: what was not learned stays damaged. */
  onDamaged(now: Instant, partition: number): void {
    if (this.hasLost(partition) || !this.#setup.rows.isComplete(partition)) return;
    this.#damaged.add(partition);
    this.tend(now);
  }

  onDeadline(now: Instant): void {
    for (const [id, { endsAt }] of this.#lessons) if (now >= endsAt) this.#end(now, id, false);
    const { deadlines, roll } = this.#setup;
    if (this.isMending || roll.isMissing) deadlines.set(this.#deadline, now + TEND_MS);
    roll.tend(now);
    if (this.#loss !== undefined) this.#note(this.#loss);
    else if (roll.isLost || this.#damaged.size > 0) this.#fence(now);
    else for (const partition of this.#setup.standing.lost) this.#learn(now, partition);
  }

  /** Whether it was meant for this. */
  onAnswer(now: Instant, from: NodeId, answer: RegisterAnswer): boolean {
    const lesson = this.#lessons.get(answer.id);
    if (lesson === undefined) return false;
    if (lesson.recovery.outcome === undefined) {
      lesson.recovery.onAnswer(from, answer);
      this.#look(now, answer.id);
    }
    return true;
  }

  #fence(now: Instant): void {
    const { fence, roll, self, standing } = this.#setup;
    if (this.#isFencing || standing.words === undefined) return;
    this.#isFencing = true;
    fence(now, (_at, layout) => {
      this.#isFencing = false;
      if (layout === undefined) return;
      const partitions = new Set<number>();
      for (let partition = 0; partition < layout.partitionCount; partition++) {
        if (!layout.isHolder(self, partition)) this.#damaged.delete(partition);
        else if (roll.isLost || this.hasLost(partition)) partitions.add(partition);
      }
      this.#note((this.#loss = { epoch: layout.epoch, partitions }));
    });
  }

  #note(loss: Loss): void {
    const { roll, standing } = this.#setup;
    standing.lose(loss.epoch, loss.partitions, roll.isLost, (now) => {
      this.#loss = undefined;
      for (const partition of loss.partitions) this.#damaged.delete(partition);
      this.#learning.clear();
      roll.onLossNoted(now);
      this.tend(now);
    });
  }

  #learn(now: Instant, partition: number): void {
    const { layout, roll, rows, self, standing, sweep } = this.#setup;
    const epoch = layout().epochOf(partition);
    if (layout().epoch < standing.since || this.#learning.get(partition) === epoch) return;
    const learned = (): void =>
      standing.learn(partition, (at) => {
        this.#remains.forget(partition);
        this.tend(at);
      });
    // What it does not hold any more it begins without, should it ever hold it again.
    if (!layout().isHolder(self, partition)) return learned();
    this.#learning.set(partition, epoch);
    const { voters } = this.#setup.electorateOf(partition);
    const own = voters.filter((set) => set.includes(self));
    // Also what it has itself: an older copy of its disk may know what was forgotten since.
    const owners = [...new Set(own.flat())];
    let keepers: ReadonlySet<NodeId> | undefined;
    sweep.begin(now, {
      partition,
      owners,
      isEnough: (told) => {
        const isUsual = own.every((set) => isEnough(set, told));
        if (isUsual) this.#remains.onEnough(partition);
        keepers = isUsual ? undefined : this.#remains.keepers(partition, owners, told);
        return told.has(self) && (isUsual || keepers !== undefined);
      },
      visit: (at, key, done) => this.#recover(at, { partition, key, keepers }, done),
      finish: (at, floor) => {
        // Should one of them lose its disk next, this node has to notice.
        const isKnown = roll.knows(layout().holders(partition).all);
        if (isKnown) rows.raise(at, partition, floor, learned);
        // Should there be no room for that word, it begins anew.
        if (isKnown) this.#learning.delete(partition);
        return isKnown;
      },
    });
  }

  #recover(
    now: Instant,
    { partition, key, keepers }: Lost,
    done: (now: Instant, isDone: boolean) => void,
  ): void {
    const { electorateOf, isUp, nextId, proposer, self, send } = this.#setup;
    const id = nextId();
    const electorate = electorateOf(partition);
    const recovery = new Recovery({ id, key, proposer, self, keepers, isUp, send }, electorate);
    this.#lessons.set(id, { partition, key, recovery, endsAt: now + LESSON_MS, done });
    recovery.start();
    this.#look(now, id);
  }

  #look(now: Instant, id: number): void {
    const { partition, key, recovery } = this.#lessons.get(id)!;
    const { outcome } = recovery;
    if (outcome === undefined) return;
    if (outcome === "failed") return this.#end(now, id, false);
    // It votes there by now, and what it has said since is not in what the others told.
    if (!this.#setup.standing.hasLost(partition)) return this.#end(now, id, true);
    this.#setup.rows.store(partition, key, outcome, (at) => this.#end(at, id, true));
  }

  #end(now: Instant, id: number, isDone: boolean): void {
    const lesson = this.#lessons.get(id);
    this.#lessons.delete(id);
    lesson?.done(now, isDone);
  }
}

/** So many others that have lost nothing themselves that any majority with this node had one. */
function isEnough(set: readonly NodeId[], told: Told): boolean {
  const whole = set.filter((owner) => told.get(owner)?.isWhole === true);
  return whole.length >= copiesNeeded(set.length);
}
