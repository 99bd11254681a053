/**
 * How registers without a value are forgotten in the end: no row of them is left.
 *
 *     the home of a key stores a tombstone ──▶ resting ──▶ Removal: do all owners hold it? ──▶ gone
 *     a slow walk finds one that was left ──────▲                 └─ no: until the next walk
 *
 * All owners have to be there, so it is tried by the first of them, and only while no partition
 * moves. Everything else is missed, and found again: what rests is not written down, a removal is
 * tried once, and an owner may miss the last word of it. So each of them walks over all it holds.
 *
 * That is safe at any moment (`register/removal.ts`): an operation that comes once more when
 * nothing of it is left finds the floor, and stays unknown. The rest is there so that none comes.
 *
 * A promise for a value that never came leaves a row too, and goes the same way.
 */
import { Deadline, type DeadlineWheel, type Timed } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { RegisterAnswer, RegisterQuestion } from "../paxos/messages.ts";
import type { Proposer } from "../paxos/proposer.ts";
import { Removal } from "../paxos/removal.ts";
import type { Electorate } from "../paxos/round.ts";
import { isEmpty, promiseOf, type Vote } from "../paxos/vote.ts";
import type { ForgettingConfig } from "./forgetting-config.ts";
import type { VoteRows } from "./vote-rows.ts";
import { Walk } from "./walk.ts";

export interface ForgetterSetup {
  readonly self: NodeId;
  readonly config: ForgettingConfig;
  readonly rows: VoteRows;
  readonly proposer: Proposer;
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly electorateOf: (partition: number) => Electorate;
  readonly isUp: (peer: NodeId) => boolean;
  /** Somebody here waits for an operation on it. */
  readonly isWanted: (key: Key) => boolean;
  readonly send: (to: NodeId, question: RegisterQuestion) => void;
  readonly nextId: () => number;
  readonly spareTime: () => SpareTime;
  /** What this node was sent by itself is to be heard. */
  readonly onSent: (now: Instant) => void;
}

/** What clients leave for work that nobody waits for. */
export interface SpareTime {
  mayCompare(now: Instant): boolean;
  /** Some was done, after which it usually rests so long. */
  onCompared(now: Instant, usualMs: number): void;
}

interface Resting {
  readonly partition: number;
  readonly until: Instant;
}

interface Trial {
  readonly partition: number;
  readonly key: Key;
  readonly removal: Removal;
  readonly endsAt: Instant;
}

const TRIAL_MS = 1_000;

export class Forgetter implements Timed {
  readonly #setup: ForgetterSetup;
  readonly #deadline: Deadline = new Deadline(this);
  /** In the order in which they came, which is that of their ends. */
  readonly #resting: Map<Key, Resting> = new Map();
  readonly #trials: Map<number, Trial> = new Map();
  readonly #walk: Walk;
  #walkAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(setup: ForgetterSetup) {
    this.#setup = setup;
    this.#walk = new Walk(setup.self, setup.rows, setup.layout);
  }

  start(now: Instant): void {
    if (this.#setup.rows.isUsed) this.#schedule(now);
  }

  /** What this node holds of a register now, if anything. */
  onStored(now: Instant, partition: number, key: Key, vote: Vote | undefined): void {
    this.#resting.delete(key);
    const { self, layout } = this.#setup;
    const isHome = layout().owners(partition)[0] === self;
    const isLeft = vote !== undefined && isEmpty(vote) && !this.#isTried(key);
    if (isHome && isLeft) this.#lay(now, partition, key);
    this.#schedule(now);
  }

  /** Whether it was meant for this. */
  onAnswer(now: Instant, from: NodeId, answer: RegisterAnswer): boolean {
    const trial = this.#trials.get(answer.id);
    if (trial === undefined) return false;
    const { partition, key, removal } = trial;
    if (answer.kind === "promised") removal.onPromised(from, answer);
    else if (answer.kind === "accepted") removal.onAccepted(from, answer);
    else removal.onRefused(from, answer);
    if (removal.outcome === undefined) return true;
    this.#trials.delete(answer.id);
    if (removal.outcome !== "renewed") return true;
    this.#lay(now, partition, key);
    this.#schedule(now);
    return true;
  }

  onDeadline(now: Instant): void {
    const { spareTime, onSent } = this.#setup;
    for (const [id, { endsAt }] of this.#trials) if (now >= endsAt) this.#trials.delete(id);
    if (spareTime().mayCompare(now)) {
      this.#goOn(now);
      this.#removeRested(now);
    }
    this.#schedule(now);
    onSent(now);
  }

  /**
   * What a removal stores itself is no reason for another one. They would never end while an owner
   * has lost its votes, and it could not learn them again: their ballots would be above its own.
   */
  #isTried(key: Key): boolean {
    for (const trial of this.#trials.values()) if (trial.key === key) return true;
    return false;
  }

  #schedule(now: Instant): void {
    const { config, deadlines } = this.#setup;
    const [oldest] = this.#resting.values();
    const dueAt = Math.min(this.#walkAt, oldest?.until ?? Number.POSITIVE_INFINITY);
    const at = Math.max(dueAt, now + config.pauseMs);
    if (!this.#deadline.isSet || at < this.#deadline.dueMs) deadlines.set(this.#deadline, at);
  }

  #lay(now: Instant, partition: number, key: Key): void {
    const { restMs, restingMax } = this.#setup.config;
    if (this.#resting.size >= restingMax || this.#resting.has(key)) return;
    this.#resting.set(key, { partition, until: now + restMs });
  }

  /** It waits while there is no room for what it may find. */
  #goOn(now: Instant): void {
    const { config, spareTime } = this.#setup;
    const { pauseMs, restingMax, sliceRows, walkEveryMs } = config;
    if (now < this.#walkAt || this.#resting.size >= restingMax) return;
    for (const { partition, key } of this.#walk.next(sliceRows)) this.#lay(now, partition, key);
    if (this.#walk.isAtStart) this.#walkAt = now + walkEveryMs;
    spareTime().onCompared(now, pauseMs);
  }

  #removeRested(now: Instant): void {
    for (const [key, { partition, until }] of this.#resting) {
      if (now < until || this.#trials.size >= this.#setup.config.removalsMax) return;
      this.#resting.delete(key);
      if (this.#mayGo(partition, key)) this.#remove(now, partition, key);
    }
  }

  #mayGo(partition: number, key: Key): boolean {
    const { electorateOf, isUp, isWanted, layout, rows, self } = this.#setup;
    if (layout().change !== undefined || isWanted(key)) return false;
    if (!layout().isHolder(self, partition)) return false;
    if (!electorateOf(partition).voters.flat().every(isUp)) return false;
    const held = rows.held(partition, key);
    return held === DAMAGED || (held.vote !== undefined && isEmpty(held.vote));
  }

  #remove(now: Instant, partition: number, key: Key): void {
    const { config, electorateOf, isUp, nextId, proposer, rows, send, spareTime } = this.#setup;
    const id = nextId();
    const held = rows.held(partition, key);
    // With a lower ballot it would be refused for certain.
    if (held !== DAMAGED) proposer.onSeen(promiseOf(held));
    const rested = held === DAMAGED ? NO_BALLOT : (held.vote?.accepted ?? NO_BALLOT);
    const setup = { id, key, proposer, rested, isUp, send };
    const removal = new Removal(setup, electorateOf(partition));
    this.#trials.set(id, { partition, key, removal, endsAt: now + TRIAL_MS });
    removal.start();
    spareTime().onCompared(now, config.pauseMs);
  }
}
