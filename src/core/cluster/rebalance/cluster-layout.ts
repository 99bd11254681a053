/**
 * The layout that a node goes by, and its part when the cluster goes over to another one.
 *
 *     layout-told ─▶ KeptLayout ──durable──▶ adopted: everybody here goes by it from now on
 *                                              ├─▶ Filler       brings what this node will own
 *                    questions of others ──────┼─▶ Giver        reads to them what it owns
 *                                              ├─▶ Leftovers    gets rid of what it owns no more
 *                    progress of others ───────└─▶ Steward      judges when the next step is due
 */
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { everyVoter } from "../../consensus/paxos/majorities.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import { withFence } from "../../model/ring/change-steps.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { DiskAnswer } from "../../storage/engine.ts";
import { Absences } from "./absences.ts";
import type { LayoutFact } from "./events.ts";
import { Filler, type FillReport } from "./filler.ts";
import { Giver } from "./giver.ts";
import { Hearsay } from "./hearsay.ts";
import { KeptLayout } from "./kept-layout.ts";
import { type LayoutConfig, OUTLINES_WEIGHT } from "./layout-config.ts";
import { type Agreement, LayoutRegister } from "./layout-register.ts";
import { Leftovers } from "./leftovers.ts";
import { type LayoutTalk, type LayoutAsk, type LayoutTold, LAYOUT_ASK, layoutTalk, layoutTold, type FenceAsk, type LayoutMessage, type LeftoversTold, type RowsAsk, type ProgressTold } from "./messages.ts";
import type { Wait } from "./next-step.ts";
import { OwnRows } from "./own-rows.ts";
import { PageQueue } from "./page-queue.ts";
import type { RowStore } from "./row-store.ts";
import { Steward } from "./steward.ts";
import { Tellings } from "./tellings.ts";

export interface ClusterLayoutSetup {
  readonly self: NodeId;
  readonly actor: ActorId;
  /** What the settings say. */
  readonly layout: Layout;
  /** As `NodeSetup`. */
  readonly isVouchedFor?: boolean;
  readonly config: LayoutConfig;
  readonly random: Random;
  readonly rows: RowStore;
  readonly effects: Pick<Effects<LayoutTalk | LayoutAsk | LayoutTold, LayoutFact>, "send" | "note">;
  readonly era: () => number;
  readonly isOver: (from: NodeId, era: number) => boolean;
  readonly isUp: (peer: NodeId) => boolean;
  /** Of its usual pace, what the moving of rows has time for. */
  readonly share: (now: Instant) => number;
  /** As `FillerSetup`. */
  readonly carry: (now: Instant, partition: number, done: (now: Instant) => void) => void;
  /** Partitions of others of which this node may still have votes on registers. */
  readonly oldVotes: () => readonly number[];
  /** Things that this node keeps for others. */
  readonly keptForOthers: () => number;
  /** From now on all goes by it. */
  readonly onAdopted: (now: Instant, layout: Layout) => void;
}

export interface ChangeReport {
  readonly epoch: number;
  readonly isChanging: boolean;
  /** Partitions that wait, are being filled, are drained, have moved. */
  readonly stages: readonly number[];
  readonly waits: readonly Wait[];
  readonly fills: readonly FillReport[];
  /** Whether all that it said as a voter on layouts is there. */
  readonly hasVote: boolean;
}

const ID_START_MAX: number = 2 ** 48;
const AGREE_MS = 5_000;
/** Questions of others that wait; those that do not fit come again. */
const FENCES_MAX = 1_024;

export class ClusterLayout {
  readonly #setup: ClusterLayoutSetup;
  readonly #own: OwnRows;
  readonly #absences: Absences;
  readonly #kept: KeptLayout;
  readonly #hearsay: Hearsay;
  readonly #giver: Giver;
  readonly #pages: PageQueue;
  readonly #filler: Filler;
  readonly #leftovers: Leftovers;
  readonly #register: LayoutRegister;
  readonly #steward: Steward;
  readonly #tellings: Tellings;
  #adoptedAt: Instant = Number.NEGATIVE_INFINITY;
  /** Asked by who knows a later layout: answered as soon as that has been learned. */
  #earlyFences: { readonly from: NodeId; readonly ask: FenceAsk }[] = [];
  /** What this node says to itself: heard when the present input is done. */
  readonly #toSelf: LayoutMessage[] = [];

  constructor(setup: ClusterLayoutSetup) {
    const { self, config, rows, effects, random } = setup;
    this.#tellings = new Tellings(config.repeatMs);
    const isUp = (node: NodeId): boolean => node === self || setup.isUp(node);
    this.#setup = setup;
    this.#own = new OwnRows(rows, setup.actor);
    const absences = (this.#absences = new Absences(config.awayMs, isUp));
    this.#kept = new KeptLayout(setup.layout, this.#own, (now, before) => {
      this.#onAdopted(now, before);
    });
    const layout = (): Layout => this.current;
    const send = (to: NodeId, message: LayoutMessage): void => this.#send(to, message);
    const shared = { self, config, rows, own: this.#own, effects, send, isUp };
    this.#hearsay = new Hearsay(self, this.#own, layout);
    this.#giver = new Giver(rows, config.pageBytes, layout, setup.era);
    const { isOver, share, carry } = setup;
    this.#pages = new PageQueue({
      pauseMs: config.pagePauseMs,
      share,
      give: (to, ask) => this.#give(to, ask),
    });
    const onFilled = (now: Instant): void => this.#tellings.soon(now);
    const firstId = random.integer(ID_START_MAX);
    this.#filler = new Filler(
      { ...shared, absences, isOver, share, carry, onFilled },
      this.current,
      firstId,
    );
    const hasGiven = (partition: number, epoch: number): boolean =>
      this.#giver.hasGiven(partition, epoch);
    this.#leftovers = new Leftovers({ ...shared, absences, hasGiven, share }, this.current);
    this.#register = new LayoutRegister({
      self,
      own: this.#own,
      random,
      layout,
      firstElection: () => this.#kept.firstElection,
      isUp,
      onFound: (agreed) => this.#onAgreed(agreed),
      onLost: (now) => this.#tellings.soon(now),
      send,
    });
    this.#steward = new Steward({
      self,
      config,
      register: this.#register,
      layout,
      isUp,
      absences,
      remind: (member) => effects.send(member, layoutTold(this.current)),
      onAgreed: (_now, agreed) => this.#onAgreed(agreed),
    });
  }

  get current(): Layout {
    return this.#kept.current;
  }

  /** Others may go by a later layout: one was heard of, or nobody has been heard yet. */
  mayBeBehind(now: Instant): boolean {
    return this.#hearsay.mayBeBehind(now);
  }

  start(now: Instant): void {
    this.#hearsay.start(now);
    if (this.#setup.isVouchedFor === true) this.#hearsay.vouch(now);
    this.#register.start(now);
    this.#leftovers.start(now);
    this.#filler.onLayout(now, this.current);
    this.#steward.start(now);
    this.#tellings.soon(now);
  }

  /**
   * Goes over to what was planned from the layout of now. Answers when that is agreed on; the rows
   * move afterwards.
   */
  change(now: Instant, next: Layout, done: (now: Instant, agreement: Agreement) => void): void {
    this.#register.propose(now, next, AGREE_MS, (at, agreement) => {
      if (agreement.kind === "agreed") this.#onAgreed(agreement.layout);
      done(at, agreement);
    });
    this.#hearSelf(now);
  }

  /**
   * Begins a new epoch for all that this node holds. Answers with the layout of that, or nothing
   * when others had something else to change, or cannot be reached: it may be asked for again. Who
   * knows of a later layout learns that first: what follows an old one is no new epoch for others.
   */
  fence(now: Instant, done: (now: Instant, layout?: Layout) => void): void {
    if (this.#hearsay.isBehind) return done(now);
    this.change(now, withFence(this.current, this.#setup.self), (at, agreement) => {
      if (agreement.kind === "agreed" && agreement.isOurs) done(at, agreement.layout);
      else done(at);
    });
  }

  /** A peer goes by a layout, or a partition of it, of this epoch. */
  onPeer(now: Instant, peer: NodeId, epoch: number): void {
    // A voter tells itself as well how far it is.
    if (peer === this.#setup.self) return;
    if (this.#hearsay.hear(now, epoch)) this.#tellings.soon(now);
    if (this.#kept.mayAskFor(now, epoch)) this.#setup.effects.send(peer, LAYOUT_ASK);
  }

  /**
   * A peer is there, and goes by this epoch. It may have lost its disk, and voters what they have
   * agreed on: on a slow disk this node may be the only one that knows, and not go by it yet.
   */
  onLinked(now: Instant, peer: NodeId, epoch: number): void {
    this.onPeer(now, peer, epoch);
    const { latest } = this.#kept;
    if (latest === this.current || epoch >= latest.epoch) return;
    this.#setup.effects.send(peer, layoutTold(latest));
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    this.#absences.onLost(now, peer);
    this.#filler.onPeerLost(peer);
    this.#leftovers.onPeerLost(peer);
    this.#register.onPeerLost(now, peer);
    this.#hearSelf(now);
  }

  onTold(now: Instant, layout: Layout): void {
    if (layout.epoch === this.current.epoch) this.#tellings.again(now);
    else this.#kept.tell(layout);
  }

  receive(now: Instant, from: NodeId, message: LayoutMessage): void {
    this.#hear(now, from, message);
    this.#hearSelf(now);
  }

  completed(now: Instant, token: number, answer: DiskAnswer): void {
    this.#own.completed(now, token, answer);
    this.#hearSelf(now);
  }

  /** The disk has had no room for a row: what was read meanwhile is not all here. */
  onRowRefused(now: Instant): void {
    this.#filler.onRowRefused(now);
  }

  advance(now: Instant): void {
    this.#hearsay.advance(now);
    this.#register.advance(now);
    this.#filler.advance(now);
    this.#pages.advance(now);
    this.#leftovers.advance(now);
    this.#steward.advance(now);
    if (now >= this.#tellings.nextAt) this.#tell(now);
    this.#hearSelf(now);
  }

  get nextDeadline(): Instant {
    return Math.min(
      this.#register.nextDeadline,
      this.#filler.nextDeadline,
      this.#pages.nextDeadline,
      this.#leftovers.nextDeadline,
      this.#steward.nextDeadline,
      this.#tellings.nextAt,
    );
  }

  /** How far the change under way is, and what it waits for; the voter that leads it knows more. */
  report(): ChangeReport {
    const { epoch, change } = this.current;
    const stages = [0, 0, 0, 0];
    for (const stage of change?.stages ?? []) stages[stage]! += 1;
    const { waits } = this.#steward;
    const { hasVote } = this.#register;
    const fills = this.#filler.report();
    return { epoch, isChanging: change !== undefined, stages, waits, fills, hasVote };
  }

  #hearSelf(now: Instant): void {
    const { self } = this.#setup;
    for (let next = this.#toSelf.shift(); next !== undefined; next = this.#toSelf.shift()) {
      this.#hear(now, self, next);
    }
  }

  #hear(now: Instant, from: NodeId, message: LayoutMessage): void {
    switch (message.kind) {
      case "fence-ask":
        return this.#onFenceAsk(now, from, message);
      case "fenced":
        return this.#filler.onFenced(now, from, message);
      case "rows-ask":
      case "outlines-ask":
        return this.#onRowsAsk(now, from, message);
      case "rows-told":
      case "outlines-told":
        return this.#filler.onRows(now, from, message);
      case "rows-refused":
        return this.#filler.onRefused(now, from, message);
      case "progress-told":
        return this.#onProgress(now, from, message);
      case "leftovers-told":
        return this.#onLeftovers(now, from, message);
      case "leftovers-taken":
        this.#giver.forget(from, message.partition);
        return this.#leftovers.onTaken(now, from, message);
      case "vote-refused":
        // Who leads reminds the others of a layout that they have missed, and nobody reminds it.
        if (message.epoch > this.current.epoch) this.onPeer(now, from, message.epoch);
        return this.#register.receive(now, from, message);
      default:
        return this.#register.receive(now, from, message);
    }
  }

  #onFenceAsk(now: Instant, from: NodeId, ask: FenceAsk): void {
    const { id, partition, epoch } = ask;
    this.onPeer(now, from, epoch);
    const own = this.current.epochOf(partition);
    if (own === epoch) return this.#send(from, { kind: "fenced", id });
    if (own < epoch && this.#earlyFences.length < FENCES_MAX) this.#earlyFences.push({ from, ask });
  }

  #onRowsAsk(now: Instant, from: NodeId, ask: RowsAsk): void {
    this.onPeer(now, from, ask.epoch);
    this.#pages.ask(now, from, ask);
  }

  #give(to: NodeId, ask: RowsAsk): number {
    this.#send(to, this.#giver.answer(to, ask) ?? { kind: "rows-refused", id: ask.id });
    return ask.kind === "outlines-ask" ? OUTLINES_WEIGHT * this.#giver.weightOf(to, ask) : 1;
  }

  #onProgress(now: Instant, from: NodeId, told: ProgressTold): void {
    this.onPeer(now, from, told.epoch);
    this.#steward.onTold(now, from, told);
    // What this node has just learned itself is on its way to everybody.
    const isNew = now < this.#adoptedAt + this.#setup.config.stepEveryMs;
    if (told.epoch >= this.current.epoch || isNew) return;
    this.#setup.effects.send(from, layoutTold(this.current));
  }

  #onLeftovers(now: Instant, from: NodeId, { partition, epoch }: LeftoversTold): void {
    this.onPeer(now, from, epoch);
    if (this.current.epochOf(partition) !== epoch) return;
    if (!this.current.isHolder(this.#setup.self, partition)) return;
    this.#filler.take(now, from, partition, () => {
      this.#send(from, { kind: "leftovers-taken", partition, epoch });
    });
  }

  #onAgreed(layout: Layout): void {
    this.#kept.tell(layout);
    const { effects, self, isUp } = this.#setup;
    for (const { id } of layout.nodes) {
      if (id !== self && isUp(id)) effects.send(id, layoutTold(layout));
    }
  }

  #onAdopted(now: Instant, before: Layout): void {
    const layout = this.current;
    this.#adoptedAt = now;
    this.#setup.effects.note({ kind: "layout-adopted", epoch: layout.epoch });
    this.#register.onLayout(now);
    const fences = this.#earlyFences;
    this.#earlyFences = [];
    for (const { from, ask } of fences) this.#onFenceAsk(now, from, ask);
    this.#giver.onLayout();
    this.#leftovers.onLayout(now, before, layout);
    this.#filler.onLayout(now, layout);
    this.#setup.onAdopted(now, layout);
    this.#tellings.soon(now);
  }

  /** Voters are told how far this node is, for as long as there is a change. */
  #tell(now: Instant): void {
    const { keptForOthers, oldVotes } = this.#setup;
    const { epoch, voters, change } = this.current;
    // Whoever is told of an earlier layout answers with the one of now.
    const { isBehind } = this.#hearsay;
    const isWorthIt =
      change !== undefined || isBehind || !this.#register.isVoting || voters.length > 1;
    this.#tellings.done(now, isWorthIt);
    // What an earlier life has left is not known yet: nothing may build on what is said now.
    if (!this.#leftovers.isCounted) return;
    const told: ProgressTold = {
      kind: "progress-told",
      epoch,
      filled: this.#filler.filled,
      leftovers: [...new Set([...this.#leftovers.partitions, ...oldVotes()])],
      owed: this.#leftovers.owedCount + keptForOthers(),
      isVoting: this.#register.isVoting,
    };
    for (const voter of everyVoter(voters)) this.#send(voter, told);
  }

  #send(to: NodeId, message: LayoutMessage): void {
    const { self, effects } = this.#setup;
    if (to === self) this.#toSelf.push(message);
    else effects.send(to, layoutTalk(message));
  }
}
