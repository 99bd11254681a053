/**
 * Hinted handoff: this node stores writes for unavailable replicas and delivers them later.
 *
 *     coordinator ──hint──▶ fallback: stores it durably ──write-ack──▶ coordinator
 *                               └─ the replica returns: HintDelivery ──blocks──▶ replica
 *
 * If there is no fallback, the coordinator stores the hint itself. That hint does not count toward
 * W, because the coordinator's own row already does.
 *
 * The target of a hint is the replica for which it is stored. A hint may be one of the W copies of
 * an acknowledged write. That is safe because it is durable before it counts, later writes are only
 * merged into it, and it is removed only after replicas have stored the same record durably. Only
 * an operator can drop it earlier (see `admin.ts`). A comment that starts with a rule refers to
 * docs/internals/safety-rules.md.
 */
import {
  BACKLOG_URGENT,
  type BackgroundJob,
  RECORD_ROWS,
  SLICE_ROWS,
} from "../../base/background-scheduler.ts";
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { Key } from "../../model/keys/key.ts";
import { MOVED } from "../../model/ring/changes/layout-change.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Completions } from "../../protocol/completions.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type HintMessage, type RowDelta, rowsOf } from "../../protocol/messages.ts";
import type { Subsystem } from "../../protocol/subsystem.ts";
import type { DiskWriteResult } from "../../storage/engine.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { Pushes } from "../../stream/pushes.ts";
import { NO_STAMP } from "../../journal/entry.ts";
import type { JournalWriter } from "../../journal/appender.ts";
import { writtenRows } from "../../journal/written-row.ts";
import type { HintCommand, HintReport, TargetHints } from "./admin.ts";
import { type HintDeliveryDeps, HintDelivery } from "./delivery.ts";
import { hintSink, type HintSinkDeps } from "./hint-sink.ts";
import { type HintLimits, HintStore, type HintRejectReason, type HintRows } from "./hint-store.ts";

export interface HandoffConfig extends HintLimits {
  /** Whether new hints are stored. Existing ones are delivered in any case. */
  readonly hintedHandoff: boolean;
  /** The downtime of a target after which its hints expire (see `delivery.ts`), or 0 for never. */
  readonly hintExpiryMs: number;
  /** The minimum delay between a target reconnecting and the start of delivery. */
  readonly hintDeliveryDelayMs: number;
  /** No new hints are stored for a target that has been down for longer than this. */
  readonly hintWindowMs: number;
}

export interface HandoffDeps extends HintSinkDeps {
  readonly config: HandoffConfig;
  readonly rows: HintRows;
  readonly random: Random;
  readonly effects: Effects;
  readonly deadlines: DeadlineWheel;
  readonly completions: Completions;
  readonly job: BackgroundJob;
  readonly journals: JournalWriter;
  readonly pushes: Pushes;
  isConnected(node: NodeId): boolean;
  /** Returns the time at which anti-entropy had verified all rows that the peer shares. */
  repairedAt(peer: NodeId): Instant;
  /** Called when a peer in another region may lack a write that has no hint. */
  onWriteMissed(now: Instant, peer: NodeId): void;
  /** Called when a hint is stored for this key, however briefly it will exist. */
  onHintStored(key: Key): void;
  /** Reports to the coordinator `to` that its hint is durable, or that the disk was full. */
  onStored(now: Instant, to: NodeId, id: number, result: DiskWriteResult): void;
}

const BURST_MS = 1_000;

export class Handoff implements Subsystem, DeadlineTarget {
  readonly #deps: HandoffDeps;
  readonly #hints: HintStore;
  readonly #deliveries: Map<NodeId, HintDelivery> = new Map();
  readonly #drops: Map<NodeId, HintDrop> = new Map();
  readonly #deliveryDeps: HintDeliveryDeps;
  readonly #counting: Deadline = new Deadline(this);
  /** When each unreachable peer was first seen down during this boot. */
  readonly #downSince: Map<NodeId, Instant> = new Map();
  /** Fires when the next target has been down for `hintExpiryMs`. */
  readonly #expiry: Deadline = new Deadline({ onDeadline: (now) => this.#expire(now) });
  /** The targets that have been down for `hintExpiryMs`. */
  readonly #expired: Set<NodeId> = new Set();
  /** For each target with hints from this boot, the time from which it has missed writes. */
  readonly #hintedSince: Map<NodeId, Instant> = new Map();
  /** For each target in another region, the period in which it may have missed unhinted writes. */
  readonly #unhinted: Map<NodeId, { readonly since: Instant; readonly until: Instant }> = new Map();
  #startedAt: Instant = 0;

  constructor(deps: HandoffDeps) {
    const { self, rows, config, pushes, effects, deadlines } = deps;
    this.#deps = deps;
    this.#hints = new HintStore({
      rows,
      partitions: deps.layout().partitionCount,
      limits: config,
      effects,
      completions: deps.completions,
    });
    pushes.register("hints", (now, from, epoch) => hintSink(now, deps, from, epoch));
    this.#deliveryDeps = {
      self,
      hints: this.#hints,
      effects,
      deadlines,
      pushes,
      job: deps.job,
      layout: () => deps.layout(),
      isConnected: (node) => deps.isConnected(node),
      isExpired: (target) => this.#expired.has(target),
      onProgress: () => this.#reportBacklog(),
      onRemoved: (now) => this.#deliverUncounted(now),
    };
  }

  /** Starts counting the hints left by previous boots. */
  start(now: Instant): void {
    this.#startedAt = now;
    // A previous boot may have had writes without hints.
    for (const { id } of this.#deps.layout().nodes) this.#markUnhinted(now, id, now);
    this.#deps.deadlines.set(this.#counting, now);
  }

  /** Executes an admin command and returns the resulting status. */
  execute(now: Instant, command: HintCommand): HintReport {
    if (command.kind === "deliver") this.#deliver(now, command.target);
    if (command.kind === "drop") this.#drop(now, command.target);
    const { isCounted } = this.#hints;
    // A target that is being dropped may not have been counted yet.
    const targets = [...new Set([...this.#hints.targets, ...this.#drops.keys()])].sort();
    return { isCounted, targets: targets.map((target) => this.#targetHints(now, target)) };
  }

  /** Stores a hint from a coordinator. `onStored` is called once it is durable. */
  acceptHint(now: Instant, from: NodeId, hint: HintMessage): HintRejectReason | undefined {
    const { id, target, key } = hint;
    if (!this.#isHolder(target, key)) return "not-owner";
    // Rule H12: this node is removed once it has reported no hints, so a later one would be lost.
    if (this.#isLeaving) return "not-owner";
    const stored = (at: Instant, result: DiskWriteResult): void => {
      this.#deps.onStored(at, from, id, result);
    };
    // A hint that counts toward W is also one of the W journals that have the write.
    const rows = rowsOf(hint);
    return this.#store(now, rows, target, stored, this.#journaling(rows, hint.stamp));
  }

  #journaling(deltas: readonly RowDelta[], stamp: number): Pick<Effects, "persist"> | undefined {
    const { journals, effects } = this.#deps;
    if (!journals.covers(deltas[0]!.key)) return undefined;
    return {
      persist: (writes, token) => {
        const rows = deltas.flatMap(({ key, delta }) => writtenRows(key, undefined, delta));
        const entry = { rows, stamp, origin: "deltas" } as const;
        return journals.persist(effects, writes, token, entry);
      },
    };
  }

  /** Stores a hint for a locally coordinated write that has no fallback. It is not acknowledged. */
  storeLocalHint(
    now: Instant,
    rows: readonly RowDelta[],
    target: NodeId,
    writtenAt: Instant,
  ): void {
    const since = Math.min(writtenAt, this.#missingSince(now, target));
    const stored = (at: Instant, result: DiskWriteResult): void => {
      if (result === "full") this.#markUnhinted(at, target, since);
    };
    // Hints are delivered row by row, and no replica may have stored the whole transaction.
    const effects = rows.length > 1 ? this.#journaling(rows, NO_STAMP) : undefined;
    const rejection = this.#store(now, rows, target, stored, effects);
    if (rejection === undefined) this.#hintedSince.set(target, since);
    else this.#markUnhinted(now, target, since);
  }

  /**
   * Returns the time from which the peer may lack writes of this node, or `now`. After a write
   * without a hint, the peer is behind until anti-entropy has verified it.
   */
  behindSince(now: Instant, peer: NodeId): Instant {
    const until = this.#unhinted.get(peer)?.until;
    if (until !== undefined && this.#deps.repairedAt(peer) > until) this.#unhinted.delete(peer);
    return Math.min(this.#missingSince(now, peer), this.#unhinted.get(peer)?.since ?? now);
  }

  #markUnhinted(now: Instant, peer: NodeId, since: Instant = this.#missingSince(now, peer)): void {
    const layout = this.#deps.layout();
    if (layout.regionOf(peer) === layout.regionOf(this.#deps.self)) return;
    this.#deps.onWriteMissed(now, peer);
    const before = this.#unhinted.get(peer);
    // `repairedAt` visits every partition, so a burst of writes does not call it each time.
    const isOpen =
      before !== undefined &&
      (now - before.until < BURST_MS || this.#deps.repairedAt(peer) <= before.until);
    this.#unhinted.set(peer, { since: isOpen ? Math.min(before.since, since) : since, until: now });
  }

  #missingSince(now: Instant, peer: NodeId): Instant {
    if (this.hasHintsFor(peer)) return this.#hintedSince.get(peer) ?? this.#startedAt;
    return this.#deps.isConnected(peer) ? now : (this.#downSince.get(peer) ?? this.#startedAt);
  }

  recordOf(key: Key): Uint8Array | undefined {
    return this.#hints.recordOf(this.#partitionOf(key), key);
  }

  /**
   * The number of stored hints, which is zero only if there are certainly none. It is positive
   * during the startup count, and while a target's count is negative because a full disk is about
   * to reject a removal.
   */
  get hintCount(): number {
    const { targets, isCounted } = this.#hints;
    // Rule H12: the hints of earlier boots are unknown until they are counted.
    if (!isCounted) return 1;
    return targets.reduce((sum, target) => sum + Math.abs(this.#hints.countFor(target).keys), 0);
  }

  hasHintsFor(target: NodeId): boolean {
    return this.#hints.countFor(target).keys > 0;
  }

  hasHintsOf(bucket: string): boolean {
    return this.#hints.hasHintsOf(bucket);
  }

  /** Whether a hint exists for this key, for any target. */
  hasHint(partition: number, key: Key, ignored: readonly NodeId[]): boolean {
    return this.#hints.hasHint(partition, key, ignored);
  }

  onPeerUp(now: Instant, peer: NodeId): void {
    if (!this.#deps.isConnected(peer)) return;
    this.#downSince.delete(peer);
    this.#expired.delete(peer);
    // Restart a running pass, because it has skipped the partitions that this peer owns.
    this.#deliveries.get(peer)?.stop(now);
    if (this.#hints.mayHaveHintsFor(peer)) this.#scheduleDelivery(now, peer);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    this.#markDown(now, peer);
    this.#deliveries.get(peer)?.stop(now);
    if (this.#hints.countFor(peer).keys > 0) this.#scheduleDelivery(now, peer);
  }

  onLayout(now: Instant): void {
    const active = [...this.#deliveries.values()].filter(({ isActive }) => isActive);
    // Rule H9: the hinted keys may have new replicas, so every delivery starts again.
    for (const target of new Set([...this.#hints.targets, ...active.map((each) => each.target)])) {
      this.#deliveries.get(target)?.stop(now);
      this.#scheduleDelivery(now, target);
    }
  }

  #deliverUncounted(now: Instant): void {
    const { uncountedTargets } = this.#hints;
    for (const target of uncountedTargets) {
      uncountedTargets.delete(target);
      this.#scheduleDelivery(now, target);
    }
  }

  /** Continues the startup count, and schedules the deliveries when it finishes. */
  onDeadline(now: Instant): void {
    const { deadlines, job } = this.#deps;
    let rows = 0;
    while (rows < SLICE_ROWS && !this.#hints.isCounted) {
      this.#hints.countNextSlice();
      rows += this.#hints.takeScanCost();
    }
    job.charge(now, rows);
    if (!this.#hints.isCounted) return deadlines.set(this.#counting, Math.max(now, job.readyAt));
    for (const target of this.#hints.targets) {
      this.#trackDown(now, target);
      this.#scheduleDelivery(now, target);
    }
  }

  /**
   * Only hints that are being delivered count. The others cannot be reduced by this node. Hints for
   * another region raise the share of delivery, but a slow link must not stall local writes.
   */
  #reportBacklog(): void {
    const { job, config, self } = this.#deps;
    const layout = this.#deps.layout();
    let backlog = 0;
    for (const { target, state } of this.#deliveries.values()) {
      if (state !== "delivering" || !this.#deps.isConnected(target)) continue;
      const level = this.#hints.countFor(target).bytes / Math.max(1, config.hintBytesPerTargetMax);
      const isRemote = layout.regionOf(target) !== layout.regionOf(self);
      backlog = Math.max(backlog, isRemote ? Math.min(level, BACKLOG_URGENT) : level);
    }
    job.setBacklog(backlog);
  }

  #store(
    now: Instant,
    rows: readonly RowDelta[],
    target: NodeId,
    stored: (now: Instant, result: DiskWriteResult) => void,
    effects?: Pick<Effects, "persist">,
  ): HintRejectReason | undefined {
    if (!this.#deps.config.hintedHandoff || this.#expired.has(target)) return "full";
    if (this.#isPastHintWindow(now, target)) return "full";
    const first = rows[0]!.key;
    this.#hintedSince.set(target, this.#missingSince(now, target));
    const keys = rows.map(({ key }) => key);
    const report = (at: Instant, result: DiskWriteResult): void => {
      if (result === "durable") {
        for (const key of keys) this.#deps.effects.emit({ kind: "hint-stored", key, target });
      }
      stored(at, result);
    };
    const rejection = this.#hints.store(this.#partitionOf(first), rows, target, report, effects);
    if (rejection !== undefined) return rejection;
    for (const key of keys) this.#deps.onHintStored(key);
    this.#deliveries.get(target)?.onHintStored();
    if (this.#deps.isConnected(target) || !this.#isHolder(target, first)) {
      this.#scheduleDelivery(now, target);
    }
    return undefined;
  }

  /** Uses the monotonic clock, because the wall clock may jump. */
  #isPastHintWindow(now: Instant, target: NodeId): boolean {
    const since = this.#trackDown(now, target);
    return since !== undefined && now - since > this.#deps.config.hintWindowMs;
  }

  /** Returns since when the target has been down, or undefined if it is connected. */
  #trackDown(now: Instant, target: NodeId): Instant | undefined {
    return this.#deps.isConnected(target) ? undefined : this.#markDown(now, target);
  }

  #markDown(now: Instant, target: NodeId): Instant {
    const since = this.#downSince.get(target);
    if (since !== undefined) return since;
    this.#downSince.set(target, now);
    const { config, deadlines } = this.#deps;
    // A deadline that is already set belongs to a target that went down earlier.
    if (config.hintExpiryMs > 0 && !this.#expiry.isSet) {
      deadlines.set(this.#expiry, now + config.hintExpiryMs);
    }
    return now;
  }

  /** Relies on `#downSince` being in the order in which the targets went down. */
  #expire(now: Instant): void {
    const { config, deadlines } = this.#deps;
    for (const [target, since] of this.#downSince) {
      const expiresAt = since + config.hintExpiryMs;
      if (now < expiresAt) return deadlines.set(this.#expiry, expiresAt);
      if (this.#expired.has(target) || this.#deps.isConnected(target)) continue;
      this.#expired.add(target);
      if (this.#hints.mayHaveHintsFor(target)) this.#markUnhinted(now, target);
      this.#deliveries.get(target)?.stop(now);
      if (this.#hints.mayHaveHintsFor(target)) this.#scheduleDelivery(now, target);
    }
  }

  /**
   * Schedules delivery after a jittered delay, so that the nodes with hints do not all start at
   * once. This also applies to a target that is down, because hints for keys that it no longer owns
   * can be delivered without it.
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
    this.#deliveries.get(target)?.stop(now);
    const { deadlines, job } = this.#deps;
    const since = this.#missingSince(now, target);
    const drop = new HintDrop(target, { hints: this.#hints, deadlines, job }, (at) => {
      this.#markUnhinted(at, target, since);
      this.#drops.delete(target);
      // The count may be zero although a full disk is about to reject the last removals.
      this.#scheduleDelivery(at, target);
    });
    this.#markUnhinted(now, target, since);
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

  /** Whether this node is leaving and all partitions have moved. */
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

interface HintDropDeps {
  readonly hints: HintStore;
  readonly deadlines: DeadlineWheel;
  readonly job: BackgroundJob;
}

/**
 * Deletes the hints for one target at an operator's request, in paced batches. Hints that a full
 * disk cannot remove remain, and are still listed.
 */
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
    const { deadlines, hints, job } = this.#deps;
    let rows = 0;
    while (rows < SLICE_ROWS && !this.#cursor.isDone) {
      rows += this.#dropSlice() * RECORD_ROWS + hints.takeScanCost();
    }
    job.charge(now, rows);
    if (this.#cursor.isDone) this.#onEnd(now);
    else deadlines.set(this.#deadline, Math.max(now, job.readyAt));
  }

  #dropSlice(): number {
    const { hints } = this.#deps;
    const { partition } = this.#cursor;
    const found = hints.readKeys(this.#cursor, this.#target);
    const removals = found.map((key) => ({ partition, key }));
    hints.removeTarget(this.#target, removals, () => {});
    return found.length;
  }
}
