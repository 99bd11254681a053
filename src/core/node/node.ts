/**
 * A cluster member, without any I/O: four doors in, and the five of `effects.ts` out.
 *
 *     request    a client asks, abandon ┐
 *     receive    a peer speaks          ├─▶ coordinator, replica, … ─▶ send, persist, …
 *     completed  a write is durable     │
 *     advance    time has passed        ┘
 *
 * Every input runs to completion. This file introduces the subsystems to each other and routes; it
 * decides nothing. Time is an argument, randomness was given, wall time comes stamped on a request:
 * the same inputs make the same outputs.
 */
import { assert, unreachable } from "../base/assert.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { WallTime } from "../base/wall-time.ts";
import { Membership } from "../cluster/membership/membership.ts";
import { memberTalk } from "../cluster/membership/messages.ts";
import { Reach } from "../cluster/membership/reach.ts";
import { type ChangeReport, ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import type { Agreement } from "../cluster/rebalance/layout-register.ts";
import { layoutTold } from "../cluster/rebalance/messages.ts";
import { LAYOUT_TOKENS_MIN } from "../cluster/rebalance/own-rows.ts";
import { Registers } from "../consensus/cas/registers.ts";
import { CAS_TOKENS_MIN } from "../consensus/cas/vote-rows.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import type { DropReason } from "../protocol/events.ts";
import { type Refusal, pong, refused, written } from "../protocol/messages.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { BackgroundKind } from "../replication/admission/background-budget.ts";
import { type LoadReport, Load, watchingDisk } from "../replication/admission/load.ts";
import type { RepairOrder, RepairReport } from "../replication/anti-entropy/admin.ts";
import type { MerkleTree } from "../replication/anti-entropy/merkle-tree.ts";
import type { Repair } from "../replication/anti-entropy/repair.ts";
import { Coordinator } from "../replication/coordinator/coordinator.ts";
import type { HintOrder, HintReport } from "../replication/handoff/admin.ts";
import { Handoff } from "../replication/handoff/handoff.ts";
import { Replica } from "../replication/replica/replica.ts";
import { mayBeOverRow } from "../replication/replica/row.ts";
import type { Purge, PurgeReport } from "../replication/tombstone-gc/purge.ts";
import { PURGE_TOKENS_MIN } from "../replication/tombstone-gc/witness.ts";
import type { DiskAnswer } from "../storage/engine.ts";
import { makePurge, makeRepair, type Surroundings } from "./background.ts";
import { Comings } from "./comings.ts";
import type { Fact } from "./events.ts";
import type { Message } from "./messages.ts";
import type { NodeSetup } from "./node-setup.ts";
import { type RowKeepers, rowsToMove } from "./row-views.ts";
import { Service } from "./service.ts";

const NEVER = Number.POSITIVE_INFINITY;

export class Node {
  readonly id: NodeId;
  readonly generation: number;
  readonly #effects: Effects<Message, Fact>;
  readonly #deadlines: DeadlineWheel = new DeadlineWheel();
  readonly #membership: Membership;
  readonly #peers: Reach;
  readonly #repair: Repair;
  readonly #purge: Purge;
  readonly #replica: Replica;
  readonly #handoff: Handoff;
  /** Of `cas` buckets. */
  readonly registers: Registers;
  readonly #service: Service;
  readonly #coordinator: Coordinator;
  readonly #load: Load;
  readonly #comings: Comings;
  readonly #wall: WallTime = new WallTime();
  readonly #layouts: ClusterLayout;
  readonly #keepers: RowKeepers = {
    replica: () => this.#replica,
    service: () => this.#service,
    keepsHint: (partition, key) => this.#handoff.keeps(partition, key),
    wallMs: () => this.#wall.ms,
  };
  #isStarted = false;
  /** Of the input that is being run. */
  #now: Instant = 0;

  constructor(setup: NodeSetup) {
    this.id = setup.id;
    this.generation = setup.generation;
    this.#effects = setup.effects;
    this.#layouts = this.#makeLayouts(setup);
    this.#membership = new Membership({
      self: setup.id,
      clusterId: setup.layout.clusterId,
      generation: setup.generation,
      address: setup.address,
      config: setup.membership,
      random: setup.random.fork("membership"),
      members: this.layout.nodes,
      removed: this.layout.removed,
      seeds: setup.seeds,
      effects: {
        send: (to, talk) => setup.effects.send(to, memberTalk(talk)),
        contact: (address, member) => setup.effects.contact(address, member),
        note: (fact) => this.#comings.onMemberFact(this.#now, fact),
      },
    });
    this.#peers = new Reach(this.#membership, (id) => this.#load.disk.isDegraded(this.#now, id));
    this.#replica = new Replica({
      identity: setup.actor,
      epochs: setup.epochs,
      rows: setup.rows,
      effects: watchingDisk(
        setup.effects,
        () => this.#now,
        () => this.#load.disk,
      ),
      acknowledger: this,
      onRow: ({ partition, key }, before, row) => {
        this.#repair.onRow(this.#now, partition, key, before);
        this.#purge.onChange(key);
        if (row !== undefined && mayBeOverRow(row)) this.#purge.onRow(partition, key, row);
      },
    });
    this.#purge = makePurge(setup, this.#surroundings());
    this.#repair = makeRepair(setup, this.#surroundings());
    this.registers = this.#makeRegisters(setup);
    this.#handoff = this.#makeHandoff(setup);
    this.#service = new Service({
      self: setup.id,
      effects: setup.effects,
      replica: this.#replica,
      handoff: this.#handoff,
      layout: () => this.layout,
      now: () => this.#now,
      onLater: (peer, epoch) => this.#layouts.onPeer(this.#now, peer, epoch),
      hasExpired: (remainingMs) => this.#load.hasExpired(this.#now, remainingMs),
      isOver: (from, era) => this.#isOver(from, era),
    });
    this.#coordinator = this.#makeCoordinator(setup);
    this.#load = new Load(this.#coordinator, {
      self: setup.id,
      effects: setup.effects,
      deadlines: this.#deadlines,
      members: () => this.layout.nodes.map(({ id }) => id),
      isLinked: (node) => this.#peers.isLinked(node),
    });
    this.#comings = new Comings({
      effects: setup.effects,
      membership: this.#membership,
      peers: this.#peers,
      coordinator: this.#coordinator,
      handoff: this.#handoff,
      repair: this.#repair,
      purge: this.#purge,
      layouts: this.#layouts,
      registers: this.registers,
    });
  }

  /** From now on it looks after others, and after its own rows, also when nobody asks it. */
  start(now: Instant): void {
    this.#isStarted = true;
    this.#handoff.start(now);
    this.#membership.start(now);
    this.#repair.onLayout(now);
    this.#purge.onLayout(now);
    this.registers.start(now);
    this.#layouts.start(now);
  }

  /**
   * What `trees` of its last life has left, when its rows are exactly those of that moment. To be
   * called before `start`; bytes that are no trees are passed over.
   */
  restoreTrees(trees: Uint8Array): void {
    assert(!this.#isStarted, "trees are restored before the first write");
    this.#repair.restore(trees);
  }

  /** Sums of the rows as they are now, to be kept with them over a clean stop. */
  trees(): Uint8Array | undefined {
    return this.#repair.snapshot();
  }

  tree(partition: number): MerkleTree | undefined {
    return this.#repair.tree(partition);
  }

  /** The node is about to stop in order: others need not find out for themselves. */
  leave(now: Instant): void {
    this.#comings.leave(now);
  }

  request(now: Instant, request: ClientRequest): void {
    this.#now = now;
    this.#coordinator.request(now, request, undefined);
  }

  /** Whoever asked is gone: what is not needed any more is not done, and the answer is nobody's. */
  abandon(now: Instant, requests: ReadonlySet<number>): void {
    this.#now = now;
    this.#coordinator.abandon(now, requests);
  }

  receive(now: Instant, from: NodeId, message: Message): void {
    this.#now = now;
    if (!this.#comings.mayBeHeard(from, message)) return this.#drop(from, "removed");
    switch (message.kind) {
      case "write":
        return this.#service.onWrite(from, message);
      case "written":
        return this.#onWritten(now, from, message.id);
      case "read":
        return this.#service.onRead(from, message);
      case "same":
        return this.#coordinator.onSame(now, from, message.id);
      case "held":
        return this.#coordinator.onHeld(now, from, message.id, message.record);
      case "refused":
        this.#layouts.onPeer(now, from, message.epoch);
        // What was asked is asked again by the layout that is on its way.
        if (message.reason === "stale-epoch") return;
        return this.#onRefused(now, from, message.id, message.reason);
      case "repair":
        return this.#service.onRepair(from, message);
      case "hint":
        return this.#service.onHint(now, from, message);
      case "hinted-ask":
        return this.#service.onHintedAsk(from, message);
      case "ping":
        return this.#effects.send(from, pong(message.id));
      case "pong":
        this.#comings.onPong(from, message.id);
        return this.#coordinator.onPong(now, from, message.id);
      case "ask":
        return this.#onAsk(now, from, message.request);
      case "answer":
        return this.#coordinator.onAnswer(now, from, message.id, message.outcome);
      case "hello":
        if (!this.#comings.onHello(now, from, message)) this.#drop(from, "old-generation");
        return undefined;
      case "goodbye":
        return this.#comings.onGoodbye(now, from);
      case "located":
        return this.#membership.onLocated(from, message.generation, message.address);
      case "member-talk":
        return this.#membership.receive(now, from, message.talk);
      case "repair-talk":
        return this.#repair.receive(now, from, message.talk);
      case "purge-talk":
        return this.#purge.receive(now, from, message.talk);
      case "condition":
        return this.#load.disk.onTold(now, from, message);
      case "cas-talk":
        return this.registers.receive(now, from, message.talk);
      case "layout-ask":
        return this.#effects.send(from, layoutTold(this.layout));
      case "layout-told":
        return this.#layouts.onTold(now, message.layout);
      case "layout-talk":
        return this.#layouts.receive(now, from, message.talk);
      default:
        return unreachable(message);
    }
  }

  completed(now: Instant, token: number, answer: DiskAnswer): void {
    this.#now = now;
    // Hints number their writes downwards.
    if (token < 0) this.#handoff.completed(now, token, answer);
    else if (token > CAS_TOKENS_MIN) this.registers.completed(now, token, answer);
    else if (token > LAYOUT_TOKENS_MIN) this.#layouts.completed(now, token, answer);
    else if (token > PURGE_TOKENS_MIN) this.#purge.completed(now, token, answer);
    else {
      this.#load.disk.onDurable(now, token);
      if (answer === "full") this.#layouts.onRowRefused(now);
      this.#replica.completed(now, token, answer);
    }
  }

  /** `wallMs` is what the clock on the wall says: values expire also where nobody asks. */
  advance(now: Instant, wallMs: number): void {
    this.#now = now;
    this.#wall.see(wallMs);
    if (this.#isStarted) this.#load.onLate(now, now - this.#dueAt);
    this.#deadlines.advance(now);
    if (!this.#isStarted) return;
    // Its own wheel: what it must notice first is that it comes late itself.
    this.#membership.advance(now);
    this.#repair.advance(now);
    this.#purge.advance(now);
    this.#layouts.advance(now);
  }

  /** What is kept for others, for an operator to see and to steer. */
  hints(now: Instant, order: HintOrder): HintReport {
    this.#now = now;
    return this.#handoff.obey(now, order);
  }

  /** What begins now bears it. */
  get era(): number {
    return this.#purge.era;
  }

  /** How far the forgetting of deletions has got. */
  tombstones(): PurgeReport {
    return this.#purge.report();
  }

  /** Anti-entropy, for an operator to see and to hurry. */
  repair(now: Instant, order: RepairOrder): RepairReport {
    this.#now = now;
    return this.#repair.obey(now, this.generation, order);
  }

  /**
   * Asks the voters for another layout, planned from that of now. Answers when that is agreed on or
   * given up; rows move afterwards, and clients notice nothing.
   */
  change(now: Instant, next: Layout, done: (now: Instant, agreement: Agreement) => void): void {
    this.#now = now;
    this.#layouts.change(now, next, done);
  }

  /** How the cluster's way to another layout goes. */
  layoutReport(): ChangeReport {
    return this.#layouts.report();
  }

  /** When to call `advance` next; early is harmless. */
  get nextDeadline(): Instant | undefined {
    if (!this.#isStarted) return this.#deadlines.earliest;
    const background = Math.min(
      this.#repair.nextDeadline ?? NEVER,
      this.#purge.nextDeadline ?? NEVER,
      this.#layouts.nextDeadline,
    );
    const at = Math.min(this.#dueAt, background);
    return at === NEVER ? undefined : at;
  }

  /** When it was to be called by the deadlines that are never set into the past. */
  get #dueAt(): Instant {
    return Math.min(this.#deadlines.earliest ?? NEVER, this.#membership.nextDeadline ?? NEVER);
  }

  get layout(): Layout {
    return this.#layouts.current;
  }

  /** Of its usual pace, what such work of the host has time for: above 0, at most 1. */
  backgroundShare(now: Instant, kind: BackgroundKind): number {
    return this.#load.background.share(now, kind);
  }

  /** How busy it is, and what gives way to that. */
  load(now: Instant): LoadReport {
    return this.#load.report(now);
  }

  /** What still waits for somebody. Zero when the node is at rest. */
  get openRequests(): number {
    return this.#coordinator.openCount + this.#comings.unawareCount;
  }

  /** A write of this replica is durable, or found no room: tell whoever waits for it. */
  onStored(now: Instant, to: NodeId, id: number, answer: DiskAnswer): void {
    const isOwn = to === this.id;
    if (answer === "full") {
      if (isOwn) this.#onRefused(now, this.id, id, "full");
      else this.#effects.send(to, refused(id, "full", this.layout.epoch));
    } else if (isOwn) this.#onWritten(now, this.id, id);
    else this.#effects.send(to, written(id));
  }

  #makeLayouts(setup: NodeSetup): ClusterLayout {
    return new ClusterLayout({
      ...setup,
      self: setup.id,
      config: setup.changes,
      random: setup.random.fork("layout"),
      rows: rowsToMove(setup, this.#keepers),
      era: () => this.#purge.era,
      isOver: (from, era) => this.#isOver(from, era),
      isUp: (peer) => this.#peers.isLinked(peer),
      share: (now) => this.#load.background.share(now, "moves"),
      carry: (now, partition, done) => this.registers.carry(now, partition, done),
      oldVotes: () => this.registers.leftovers,
      keptForOthers: () => this.#handoff.keptCount,
      onAdopted: (now, layout) => this.#onLayout(now, layout),
    });
  }

  #makeHandoff(setup: NodeSetup): Handoff {
    return new Handoff({
      self: setup.id,
      config: setup.config,
      rows: setup.rows,
      random: setup.random.fork("handoff"),
      effects: setup.effects,
      deadlines: this.#deadlines,
      layout: () => this.layout,
      era: () => this.#purge.era,
      isLinked: (node) => this.#peers.isLinked(node),
      onKept: (key) => this.#purge.onChange(key),
      share: (now) => this.#load.background.share(now, "hints"),
      onStored: (now, to, id, answer) => this.onStored(now, to, id, answer),
      storeOwn: (id, key, record) => {
        const partition = this.layout.partitioner.of(key);
        return this.#replica.receive({ partition, key }, record, { to: setup.id, id });
      },
    });
  }

  #surroundings(): Surroundings {
    return {
      keepers: this.#keepers,
      layout: () => this.layout,
      isUp: (peer) => this.#peers.isLinked(peer),
      load: () => this.#load.background,
      era: () => this.#purge.era,
      isOver: (from, era) => this.#isOver(from, era),
      onEra: (now, oldest) => {
        this.#coordinator.endBefore(now, oldest);
        this.#repair.endBefore(now, oldest);
      },
    };
  }

  #makeRegisters(setup: NodeSetup): Registers {
    return new Registers({
      ...setup,
      ...this.#surroundings(),
      deadlines: this.#deadlines,
      random: setup.random.fork("registers"),
      layouts: this.#layouts,
      requests: () => this.#coordinator,
    });
  }

  #makeCoordinator(setup: NodeSetup): Coordinator {
    return new Coordinator({
      self: setup.id,
      identity: setup.actor,
      config: setup.config,
      secret: setup.secret,
      random: setup.random,
      effects: setup.effects,
      liveness: this.#peers,
      replica: this.#replica,
      hints: this.#handoff,
      registers: this.registers,
      deadlines: this.#deadlines,
      layout: () => this.layout,
      wall: this.#wall,
      era: () => this.#purge.era,
      mayRepair: (now) => this.#load.background.mayRepair(now),
      mayBeBehind: (now) => this.#layouts.mayBeBehind(now),
    });
  }

  #onWritten(now: Instant, from: NodeId, id: number): void {
    if (!this.#handoff.onWritten(now, from, id)) this.#coordinator.onWritten(now, from, id);
  }

  #onRefused(now: Instant, from: NodeId, id: number, reason: Refusal): void {
    if (this.#handoff.onRefused(now, from, id, reason)) return;
    this.#coordinator.onRefused(now, from, id, reason);
  }

  #onAsk(now: Instant, from: NodeId, request: ClientRequest): void {
    const { timeoutMs } = request;
    // None said is the default, not none left.
    const isLate = timeoutMs > 0 && this.#load.hasExpired(this.#now, timeoutMs);
    if (isLate) return this.#drop(from, "expired");
    this.#coordinator.request(now, request, from);
  }

  /** Everything here goes by another layout from now on. */
  #onLayout(now: Instant, layout: Layout): void {
    this.#membership.follow(now, layout.nodes, layout.removed);
    this.#coordinator.onLayout(now);
    this.registers.onLayout(now);
    this.#handoff.onLayout(now);
    this.#repair.onLayout(now);
    this.#purge.onLayout(now);
    for (const { from, message } of this.#service.onLayout()) this.receive(now, from, message);
  }

  /**
   * A member that has not said hello may be in a later era, and what comes from it of an earlier
   * life. Who is none, as the host that restores a backup, has no earlier life.
   */
  #isOver(from: NodeId, era: number): boolean {
    if (this.#purge.isOver(this.#now, from, era)) return true;
    return !this.#peers.hasConnection(from) && this.layout.node(from) !== undefined;
  }

  #drop(from: NodeId, reason: DropReason): void {
    this.#effects.note({ kind: "message-dropped", from, reason });
  }
}
