/**
 * Tombstone garbage collection. A key's preferred coordinator leads a round that verifies that no
 * copy of the deleted value remains, and then has the tombstone removed.
 *
 *     watch     every member checks its row and its hints, and then watches the key   G1 to G4
 *     wait      all members advance by two GC epochs                                  G8 to G12
 *     confirm   every member reports whether it has blocked the key since the watch   G5, G13
 *     collect   each replica removes its row, if that is still the tombstone          G15
 *
 * Each step needs every member (G6), under one layout (G14). There is no grace period, so a
 * tombstone stays while any member is down. The rules are in docs/internals/safety-rules.md.
 *
 * This is safe because no copy of an older state of the key is left at the last step:
 *
 *  1. After the last response to the watch, the disks have only the tombstone, and no hint. Work
 *     that starts later cannot see an older state.
 *  2. Work that has started earlier carries a GC epoch of at most m, the highest one that a member
 *     reports afterward. The wait lasts until every member is in m + 2, and rejects such messages.
 *  3. A message that has arrived before that was stored as a row or a hint, which blocks the key.
 *     A request that is still open has been renewed, which blocks the key too.
 *
 * See `gc-epochs.ts` for work in flight, `leader.ts` and `round.ts` for the leader, and
 * `participant.ts` for the members. This file routes inputs to them.
 */
import { unreachable } from "../../base/assert.ts";
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import { Deadline, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { WorkTimer } from "../../base/work-timer.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { Hello } from "../../protocol/messages.ts";
import type { Subsystem, MessageHandlers } from "../../protocol/subsystem.ts";
import type { HeldKeys } from "../../quorum/env.ts";
import type { RowRead } from "../../storage/engine.ts";
import type { TombstoneGcConfig } from "./config.ts";
import type { GcEvent } from "./events.ts";
import { GcEpochs } from "./gc-epochs.ts";
import { GcLeader, type GcLeaderReport } from "./leader.ts";
import { type GcEnvelope, gcEnvelope, type GcMessage } from "./messages.ts";
import { GcParticipant } from "./participant.ts";
import type { TombstoneGcStore } from "./store.ts";

export interface TombstoneGcDeps {
  readonly self: NodeId;
  readonly config: TombstoneGcConfig;
  readonly random: Random;
  readonly store: TombstoneGcStore;
  readonly job: BackgroundJob;
  readonly deadlines: DeadlineWheel;
  readonly effects: Pick<Effects<GcEnvelope, GcEvent>, "send" | "emit">;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly wallMs: () => number;
  /** Aborts the elections and recoveries that started before the GC epoch `oldest`. */
  readonly onGcEpoch: (now: Instant, oldest: number) => void;
  /** Moves the requests from before this GC epoch to the current one, and returns their keys. */
  readonly renewRequests: (gcEpoch: number) => readonly HeldKeys[];
  /** Reports a member that may still have rows that the other replicas have collected. */
  readonly onCollectMissed: (now: Instant, peer: NodeId) => void;
}

/** The status of tombstone GC on one node. */
export interface TombstoneGcReport extends GcLeaderReport {
  readonly gcEpoch: number;
}

const NEVER = Number.POSITIVE_INFINITY;

export class TombstoneGc implements Subsystem {
  readonly handlers: MessageHandlers<GcEnvelope> = {
    "tombstone-gc": (now, from, { payload }) => this.receive(now, from, payload),
  };
  readonly #deps: TombstoneGcDeps;
  readonly #gcEpochs: GcEpochs;
  readonly #participant: GcParticipant;
  readonly #leader: GcLeader;
  readonly #timer: WorkTimer;
  /** When to retry persisting the current GC epoch, for example after the disk was full. */
  #persistGcEpochAt: Instant = NEVER;
  /** Renews requests in the middle of a GC epoch, so that their messages have time to arrive. */
  readonly #renewal: Deadline = new Deadline({ onDeadline: () => this.#renew(this.gcEpoch) });
  /** Messages from this node to itself. They are handled at the end of the current input. */
  readonly #loopback: GcMessage[] = [];

  constructor(deps: TombstoneGcDeps) {
    this.#deps = deps;
    this.#timer = new WorkTimer(deps.deadlines, {
      dueAt: () => this.#dueAt(),
      run: (now) => this.#run(now),
    });
    this.#gcEpochs = new GcEpochs(deps.store);
    const shared = {
      ...deps,
      gcEpochs: this.#gcEpochs,
      send: (to: NodeId, message: GcMessage) => this.#send(to, message),
    };
    this.#participant = new GcParticipant({
      ...shared,
      onPersisted: (now) => this.#onPersisted(now),
    });
    this.#leader = new GcLeader({
      ...shared,
      participant: this.#participant,
      reschedule: (now) => this.#timer.update(now),
      advanceGcEpoch: (now, gcEpoch) => this.#advanceGcEpoch(now, gcEpoch),
      emit: (event) => deps.effects.emit(event),
    });
  }

  /** The GC epoch that new work carries. */
  get gcEpoch(): number {
    // Rule G9: After a crash, this node would report a lower epoch than its messages carry.
    return this.#gcEpochs.durable;
  }

  /** Whether peers would reject new work, because the current GC epoch is not durable yet. */
  get isGcEpochBehind(): boolean {
    return this.#gcEpochs.durable < this.#gcEpochs.oldest;
  }

  /**
   * Whether a message from this GC epoch must be rejected, because it may be old enough to contain
   * a value whose tombstone was collected. If so, the sender is notified of the current epoch. If
   * the message's epoch is newer, this node advances to it.
   */
  isGcEpochExpired(now: Instant, from: NodeId, gcEpoch: number): boolean {
    this.#advanceGcEpoch(now, gcEpoch);
    // Rule G10: An older message may have a value whose tombstone is collected.
    if (gcEpoch >= this.#gcEpochs.oldest) return false;
    this.#sendGcEpoch(from);
    return true;
  }

  start(now: Instant): void {
    this.onLayout(now);
    this.#timer.start(now);
  }

  onLayout(now: Instant): void {
    // Rule G14: The new layout may have members and replicas that the rounds have not asked.
    this.#participant.endAllRounds();
    this.#leader.onLayout(now);
    this.#timer.update(now);
  }

  /** Finds the collectable rows that a bucket move has brought into this node's partitions. */
  searchAgain(now: Instant): void {
    this.#leader.searchAgain(now);
    this.#timer.update(now);
  }

  /**
   * Handles a row that was written or removed. `row` must be what the engine stores now, which is
   * `before` if it rejected the write. The leader would otherwise forget a tombstone that remains.
   */
  onRow(now: Instant, partition: number, key: Key, before: RowRead, row: RowRead): void {
    // Rule G3: The write may have brought an older state, which this node can pass on.
    this.#participant.onChange(partition, key);
    this.#leader.onRow(now, partition, key, before, row);
    this.#timer.fireBy(now, this.#leader.sliceAt);
  }

  /** Handles a delta that is stored outside the rows: in a hint, or in a commit log. */
  onHeld(partition: number, key: Key): void {
    // Rule G3: Even a hint that is gone by the confirmation may have a copy in flight.
    this.#participant.onChange(partition, key);
  }

  /** Adopts the GC epoch from a peer's handshake, if it is newer. */
  onConnected(now: Instant, _peer: NodeId, { gcEpoch }: Hello): void {
    // Rule G11: This node may have lost its epoch with its disk.
    this.#advanceGcEpoch(now, gcEpoch);
  }

  receive(now: Instant, from: NodeId, message: GcMessage): void {
    this.#handle(now, from, message);
    this.#endInput(now);
  }

  #onPersisted(now: Instant): void {
    // Retry a failed write of the GC epoch. New work carries the old epoch until the current one is
    // durable, and peers may reject it.
    if (!this.#gcEpochs.isDurable) this.#persistGcEpochAt = now + this.#deps.config.resendMs;
    this.#endInput(now);
  }

  #run(now: Instant): void {
    if (now >= this.#persistGcEpochAt) {
      this.#persistGcEpochAt = NEVER;
      if (!this.#gcEpochs.isDurable) this.#participant.persistGcEpoch();
    }
    this.#participant.advance(now);
    this.#leader.advance(now);
    this.#endInput(now);
  }

  #dueAt(): Instant {
    const { timerAt, sliceAt } = this.#leader;
    return Math.min(timerAt, sliceAt, this.#participant.nextDeadline, this.#persistGcEpochAt);
  }

  report(now: Instant): TombstoneGcReport {
    return { gcEpoch: this.gcEpoch, ...this.#leader.report(now) };
  }

  #endInput(now: Instant): void {
    const { self } = this.#deps;
    for (let next = this.#loopback.shift(); next !== undefined; next = this.#loopback.shift()) {
      this.#handle(now, self, next);
    }
    this.#timer.update(now);
  }

  #handle(now: Instant, from: NodeId, message: GcMessage): void {
    if ("gcEpoch" in message) this.#advanceGcEpoch(now, message.gcEpoch);
    if ("rows" in message) this.#deps.job.charge(now, message.rows.length);
    switch (message.kind) {
      case "gc-watch":
        return this.#participant.onWatch(now, from, message);
      case "gc-confirm":
        return this.#participant.onConfirm(from, message);
      case "gc-collect":
        return this.#participant.onCollect(from, message);
      case "gc-epoch-request":
        return this.#participant.onEpochRequest(now, from, message);
      case "gc-response":
        return this.#leader.onResponse(now, from, message);
      case "gc-rejected":
        return this.#leader.onRejected(now, from, message.id);
      case "gc-epoch-response":
        return this.#leader.onEpochResponse(now, from, message);
      case "gc-epoch-notice":
        return undefined;
      default:
        return unreachable(message);
    }
  }

  #sendGcEpoch(to: NodeId): void {
    this.#send(to, { kind: "gc-epoch-notice", gcEpoch: this.gcEpoch });
  }

  #advanceGcEpoch(now: Instant, gcEpoch: number): void {
    if (!this.#gcEpochs.advanceTo(now, gcEpoch)) return;
    this.#participant.persistGcEpoch();
    this.#deps.effects.emit({ kind: "gc-epoch-started", gcEpoch });
    this.#deps.onGcEpoch(now, this.#gcEpochs.oldest);
    // Rule G12: The timer below may not have fired, and a confirmation can follow at once.
    this.#renew(this.#gcEpochs.oldest);
    this.#deps.deadlines.set(this.#renewal, now + this.#deps.config.gcEpochMs / 2);
  }

  #renew(before: number): void {
    // Rule G12: With its new epoch, a request can store the old records that it holds.
    for (const { partition, keys } of this.#deps.renewRequests(before)) {
      if (keys === undefined) this.#participant.blockPartition(partition);
      else for (const key of keys) this.#participant.onChange(partition, key);
    }
  }

  #send(to: NodeId, message: GcMessage): void {
    const { self, effects } = this.#deps;
    if (to === self) this.#loopback.push(message);
    else effects.send(to, gcEnvelope(message));
  }
}
