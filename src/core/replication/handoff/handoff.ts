/**
 * Hinted hand-off: this node keeps writes for owners that cannot be reached, and brings them home.
 *
 *     coordinator ──hint──▶ stand-in: keeps, durable ──written──▶ coordinator
 *                                  └─ the owner is back: Delivery ──write──▶ owner
 *
 * A coordinator without a stand-in keeps the hint itself; it does not count towards W then, since
 * the coordinator's own row does.
 *
 * An operator may look at what is kept, have it delivered at once, and have it forgotten.
 */
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import { IdTable } from "../../base/id-table.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { Key } from "../../model/ring/key.ts";
import { MOVED } from "../../model/ring/layout-change.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { HintMessage, RejectReason } from "../../protocol/messages.ts";
import type { DiskWriteResult } from "../../storage/engine.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { HintCommand, HintReport, TargetHints } from "./admin.ts";
import {
  type DeliveryConfig,
  type HintDeliveryDeps,
  type InFlightHint,
  HintDelivery,
} from "./delivery.ts";
import { type HintLimits, HintStore, type HintRejectReason, type HintRows } from "./hint-store.ts";

export interface HandoffConfig extends DeliveryConfig, HintLimits {
  /** For who is away longer nothing more is kept. */
  readonly hintWindowMs: number;
}

export interface HandoffDeps {
  readonly self: NodeId;
  readonly config: HandoffConfig;
  readonly rows: HintRows;
  readonly random: Random;
  readonly effects: Effects;
  readonly deadlines: DeadlineWheel;
  layout(): Layout;
  gcEpoch(): number;
  isConnected(node: NodeId): boolean;
  /** Something is kept of this key, or was: it may be gone again soon. */
  onHintStored(key: Key): void;
  /** Of its usual pace, what there is time for. */
  share(now: Instant): number;
  /** The hint with this number of that coordinator is durable, or there was no room. */
  onStored(now: Instant, to: NodeId, id: number, answer: DiskWriteResult): void;
  /**
   * Joins a record into the own row: answers why not, or says so later with `onWritten` or
   * `onRefused`, as a peer would.
   */
  storeLocal(id: number, key: Key, record: Uint8Array): RejectReason | "malformed" | undefined;
}

/** Slices and bytes that are counted in one tick after a start. */
const SLICES_PER_TICK = 64;
const COUNTED_BYTES_PER_TICK: number = 1024 * 1024;
const COUNT_TICK_MS = 5;

export class Handoff implements DeadlineTarget {
  readonly #deps: HandoffDeps;
  readonly #hints: HintStore;
  readonly #deliveries: Map<NodeId, HintDelivery> = new Map();
  readonly #drops: Map<NodeId, HintDrop> = new Map();
  readonly #inFlight: IdTable<InFlightHint>;
  readonly #deliveryDeps: HintDeliveryDeps;
  readonly #counting: Deadline = new Deadline(this);
  /** Since when peers cannot be reached; in this life of the node. */
  readonly #downSince: Map<NodeId, Instant> = new Map();

  constructor(deps: HandoffDeps) {
    const { self, rows, config, random, effects, deadlines } = deps;
    this.#deps = deps;
    this.#hints = new HintStore({
      rows,
      partitions: deps.layout().partitionCount,
      limits: config,
      effects,
    });
    this.#inFlight = new IdTable(random.next() * 0x1_0000 + random.integer(0x1_0000));
    this.#deliveryDeps = {
      self,
      hints: this.#hints,
      effects,
      deadlines,
      inFlightById: this.#inFlight,
      config,
      layout: () => deps.layout(),
      gcEpoch: () => deps.gcEpoch(),
      isConnected: (node) => deps.isConnected(node),
      share: (now) => deps.share(now),
      storeLocal: (id, key, record) => deps.storeLocal(id, key, record),
    };
  }

  /** Looks what an earlier life has left. */
  start(now: Instant): void {
    this.#deps.deadlines.set(this.#counting, now);
  }

  /** Does what an operator asks, and tells how things are then. */
  execute(now: Instant, command: HintCommand): HintReport {
    if (command.kind === "deliver") this.#deliver(now, command.target);
    if (command.kind === "drop") this.#drop(now, command.target);
    const { isCounted } = this.#hints;
    // What is being dropped may not be counted yet.
    const targets = [...new Set([...this.#hints.targets, ...this.#drops.keys()])].sort();
    return { isCounted, targets: targets.map((target) => this.#targetHints(now, target)) };
  }

  /** Keeps what a coordinator sends, and tells it when that is durable. */
  acceptHint(now: Instant, from: NodeId, hint: HintMessage): HintRejectReason | undefined {
    const { id, target, key, delta } = hint;
    if (!this.#isHolder(target, key) || this.#isLeaving) return "not-owner";
    return this.#store(now, key, target, delta, (at, answer) => {
      this.#deps.onStored(at, from, id, answer);
    });
  }

  /** Keeps what this node coordinates and has no stand-in for. Nobody waits. */
  storeLocalHint(now: Instant, key: Key, target: NodeId, record: Uint8Array): void {
    this.#store(now, key, target, record, () => {});
  }

  recordFor(key: Key, target: NodeId): Uint8Array | undefined {
    return this.#hints.recordFor(this.#partitionOf(key), key, target);
  }

  /**
   * Keys of which something is kept for others; more than none while that is not counted, or a full
   * disk may refuse what was taken off, and fewer than none are counted for a target.
   */
  get hintCount(): number {
    const { targets, isCounted } = this.#hints;
    if (!isCounted) return 1;
    return targets.reduce((sum, target) => sum + Math.abs(this.#hints.countFor(target).keys), 0);
  }

  /** Whether something is kept of this key, for whomever. */
  hasHint(partition: number, key: Key): boolean {
    return this.#hints.hasHint(partition, key);
  }

  onConnected(now: Instant, peer: NodeId): void {
    if (!this.#deps.isConnected(peer)) return;
    this.#downSince.delete(peer);
    // A walk that is under way has passed over all that waits for it.
    this.#deliveries.get(peer)?.stop();
    if (this.#hints.mayHaveHintsFor(peer)) this.#scheduleDelivery(now, peer);
  }

  onLost(now: Instant, peer: NodeId): void {
    if (!this.#downSince.has(peer)) this.#downSince.set(peer, now);
    this.#deliveries.get(peer)?.stop();
    if (this.#hints.countFor(peer).keys > 0) this.#scheduleDelivery(now, peer);
  }

  /** Others may own now what is kept for those who did. */
  onLayout(now: Instant): void {
    for (const target of this.#hints.targets) {
      this.#deliveries.get(target)?.stop();
      this.#scheduleDelivery(now, target);
    }
  }

  /** Whether the number is one of a hint under way. */
  onWriteAck(now: Instant, from: NodeId, id: number): boolean {
    const inFlight = this.#inFlight.get(id);
    inFlight?.delivery.onWriteAck(now, from, id, inFlight);
    return inFlight !== undefined;
  }

  onRejected(now: Instant, from: NodeId, id: number, reason: RejectReason): boolean {
    const inFlight = this.#inFlight.get(id);
    inFlight?.delivery.onRejected(now, from, id, reason, inFlight);
    return inFlight !== undefined;
  }

  completed(now: Instant, token: number, answer: DiskWriteResult): void {
    this.#hints.completed(now, token, answer);
  }

  /** Counts what a start has found, then begins. */
  onDeadline(now: Instant): void {
    let bytes = 0;
    for (let i = 0; i < SLICES_PER_TICK && bytes < COUNTED_BYTES_PER_TICK; i++) {
      if (!this.#hints.isCounted) bytes += this.#hints.countNextSlice();
    }
    if (!this.#hints.isCounted) {
      this.#deps.deadlines.set(this.#counting, now + COUNT_TICK_MS);
      return;
    }
    for (const target of this.#hints.targets) {
      this.#trackDown(now, target);
      this.#scheduleDelivery(now, target);
    }
  }

  #store(
    now: Instant,
    key: Key,
    target: NodeId,
    record: Uint8Array,
    stored: (now: Instant, answer: DiskWriteResult) => void,
  ): HintRejectReason | undefined {
    if (this.#isPastHintWindow(now, target)) return "full";
    const partition = this.#partitionOf(key);
    const rejection = this.#hints.store(partition, key, target, record, stored);
    if (rejection !== undefined) return rejection;
    this.#deps.onHintStored(key);
    this.#deps.effects.emit({ kind: "hint-stored", key, target });
    this.#deliveries.get(target)?.onHintStored();
    if (this.#deps.isConnected(target) || !this.#isHolder(target, key)) {
      this.#scheduleDelivery(now, target);
    }
    return undefined;
  }

  /** By this node's own time: what a clock says may jump. */
  #isPastHintWindow(now: Instant, target: NodeId): boolean {
    const since = this.#trackDown(now, target);
    return since !== undefined && now - since > this.#deps.config.hintWindowMs;
  }

  /** Answers since when the target is away; nothing when it is not. */
  #trackDown(now: Instant, target: NodeId): Instant | undefined {
    if (this.#deps.isConnected(target)) return undefined;
    const since = this.#downSince.get(target) ?? now;
    this.#downSince.set(target, since);
    return since;
  }

  /**
   * After a while, and not all of those who kept something at the same moment. For a target that is
   * away too: what it does not own any more does not wait for it.
   */
  #scheduleDelivery(now: Instant, target: NodeId): void {
    const { config, random } = this.#deps;
    if (this.#drops.has(target)) return;
    const delivery = this.#deliveryTo(target);
    if (delivery.isActive) return;
    delivery.start(
      now,
      config.hintDeliveryDelayMs + random.integer(config.hintDeliveryDelayMs + 1),
    );
  }

  #deliver(now: Instant, only: NodeId | undefined): void {
    for (const target of this.#hints.targets) {
      if ((only !== undefined && target !== only) || this.#drops.has(target)) continue;
      const delivery = this.#deliveryTo(target);
      if (delivery.state !== "delivering") delivery.start(now, 0);
    }
  }

  #drop(now: Instant, target: NodeId): void {
    const isNone = this.#hints.isCounted && this.#hints.countFor(target).keys === 0;
    if (isNone || this.#drops.has(target)) return;
    this.#deliveries.get(target)?.stop();
    const { deadlines } = this.#deps;
    const drop = new HintDrop(target, { hints: this.#hints, deadlines }, (at) => {
      this.#drops.delete(target);
      if (this.#hints.mayHaveHintsFor(target)) this.#scheduleDelivery(at, target);
    });
    this.#drops.set(target, drop);
    drop.start(now);
  }

  #targetHints(now: Instant, target: NodeId): TargetHints {
    const count = this.#hints.countFor(target);
    const keys = Math.max(0, count.keys);
    const bytes = Math.max(0, count.bytes);
    const since = this.#trackDown(now, target);
    const delivery = this.#deliveries.get(target);
    const state = this.#drops.has(target) ? "dropping" : (delivery?.state ?? "waiting");
    const downMs = since === undefined ? undefined : Math.max(0, Math.round(now - since));
    return { target, keys, bytes, state, downMs, rowsPerSecond: delivery?.rowsPerSecond(now) ?? 0 };
  }

  #deliveryTo(target: NodeId): HintDelivery {
    let delivery = this.#deliveries.get(target);
    if (delivery === undefined) {
      delivery = new HintDelivery(target, this.#deliveryDeps);
      this.#deliveries.set(target, delivery);
    }
    return delivery;
  }

  /**
   * All has moved: as soon as it has said that it keeps nothing any more, it is removed, and what
   * it took after that would be lost with it.
   */
  get #isLeaving(): boolean {
    const { change } = this.#deps.layout();
    if (change === undefined || !change.leaving.includes(this.#deps.self)) return false;
    return change.stages.every((stage) => stage === MOVED);
  }

  #isHolder(node: NodeId, key: Key): boolean {
    return this.#deps.layout().isHolder(node, this.#partitionOf(key));
  }

  #partitionOf(key: Key): number {
    return this.#deps.layout().partitioner.of(key);
  }
}

/**
 * Forgets what is kept for one target, because an operator says so: some rows, a pause for
 * everything else, some more. What a full disk does not let go of stays, and is still listed.
 */

interface HintDropDeps {
  readonly hints: HintStore;
  readonly deadlines: DeadlineWheel;
}

const DROP_TICK_MS = 5;
const DROP_SLICES_PER_TICK = 64;
const ROWS_PER_TICK = 256;

class HintDrop implements DeadlineTarget {
  readonly #target: NodeId;
  readonly #deps: HintDropDeps;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #onEnd: (now: Instant) => void;
  readonly #cursor: PartitionCursor;

  constructor(target: NodeId, deps: HintDropDeps, onEnd: (now: Instant) => void) {
    this.#target = target;
    this.#deps = deps;
    this.#onEnd = onEnd;
    this.#cursor = deps.hints.createCursor();
  }

  start(now: Instant): void {
    this.#deps.deadlines.set(this.#deadline, now);
  }

  onDeadline(now: Instant): void {
    const { deadlines } = this.#deps;
    let rows = 0;
    for (let i = 0; i < DROP_SLICES_PER_TICK && rows < ROWS_PER_TICK; i++) {
      if (this.#cursor.isDone) return this.#onEnd(now);
      rows += this.#dropSlice();
    }
    deadlines.set(this.#deadline, now + DROP_TICK_MS);
  }

  #dropSlice(): number {
    const { hints } = this.#deps;
    const { partition } = this.#cursor;
    const found = hints.readKeys(this.#cursor, this.#target);
    const always = (): boolean => true;
    for (const key of found) hints.removeTarget(partition, key, this.#target, always, () => {});
    return found.length;
  }
}
