/**
 * Tombstone garbage collection. A key's preferred coordinator leads a round that verifies that no
 * copy of the deleted value remains, and then has the tombstone removed.
 *
 *     tombstone stored ─▶ TombstoneIndex ─▶ round: all members confirm ─▶ replicas remove it
 *                            ▲                    └── blocked, or a member is down ──┐
 *                            └───────────────────────────────────────────────────────┘
 *
 * There is no grace period. A tombstone is removed only after all members have confirmed it, and
 * stays while any member is down, because a replica that returns late would resurrect the value.
 * See `gc-epochs.ts` for work in flight, `round.ts` for the leader and `participant.ts` for the
 * members.
 */
import { unreachable } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { DiskWriteResult } from "../../storage/engine.ts";
import { GcEpochs } from "./gc-epochs.ts";
import type { GcEvent, GcResult } from "./events.ts";
import { TombstoneIndex } from "./tombstone-index.ts";
import {
  type GcEnvelope,
  gcEnvelope,
  type GcMessage,
  type GcCollectRequest,
  type GcResponse,
  type Tombstone,
} from "./messages.ts";
import type { TombstoneGcConfig } from "./config.ts";
import { GcRound } from "./round.ts";
import type { TombstoneGcStore } from "./store.ts";
import { GcParticipant } from "./participant.ts";

export interface TombstoneGcDeps {
  readonly self: NodeId;
  readonly config: TombstoneGcConfig;
  readonly random: Random;
  readonly store: TombstoneGcStore;
  readonly effects: Pick<Effects<GcEnvelope, GcEvent>, "send" | "emit">;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  /** Whether the background budget allows work now. */
  readonly mayWork: (now: Instant) => boolean;
  /** Reports a unit of work that is normally followed by a pause of `typicalMs`. */
  readonly onWorked: (now: Instant, typicalMs: number) => void;
  /** Aborts work that started before the GC epoch `oldest`. */
  readonly onGcEpoch: (now: Instant, oldest: number) => void;
}

/** The status of tombstone GC on one node. */
export interface TombstoneGcReport {
  readonly gcEpoch: number;
  /** The GC epoch in which a running round may end. The restore check of other nodes uses it. */
  readonly gcEpochAhead: number;
  /**
   * The known tombstones for which this node is the leader. There may be more until `isScanned`.
   */
  readonly tombstones: number;
  readonly isScanned: boolean;
  readonly collected: number;
  /** The down members that block collection. */
  readonly waitingFor: readonly NodeId[];
}

const NEVER = Number.POSITIVE_INFINITY;
const ID_START_MAX: number = 2 ** 48;
/** The size limit of a round's tombstone list. It fits the smallest configurable frame size. */
const WATCH_BYTES_MAX: number = 96 * 1024;
/** After failed rounds, the delay grows to at most intervalMs × 2^3. */
const DOUBLINGS_MAX = 3;

export class TombstoneGc {
  readonly #deps: TombstoneGcDeps;
  readonly #gcEpochs: GcEpochs;
  readonly #tombstones: TombstoneIndex;
  readonly #participant: GcParticipant;
  #round: GcRound | undefined = undefined;
  #nextId: number;
  #startAt: Instant = NEVER;
  #resendAt: Instant = NEVER;
  #scanAt: Instant = NEVER;
  #expireAt: Instant = NEVER;
  /** When to retry persisting the current GC epoch, for example after the disk was full. */
  #persistGcEpochAt: Instant = NEVER;
  #failures = 0;
  #collectedCount = 0;
  /** Messages from this node to itself. They are handled at the end of the current input. */
  readonly #loopback: GcMessage[] = [];

  constructor(deps: TombstoneGcDeps) {
    const { self, config, store } = deps;
    this.#deps = deps;
    this.#nextId = deps.random.integer(ID_START_MAX);
    this.#gcEpochs = new GcEpochs(store);
    this.#tombstones = new TombstoneIndex(store, config.trackedMax);
    this.#participant = new GcParticipant({
      self,
      gcEpochs: this.#gcEpochs,
      random: deps.random,
      gcEpochMs: config.gcEpochMs,
      store,
      layout: deps.layout,
      advanceGcEpoch: (now, gcEpoch) => this.#advanceGcEpoch(now, gcEpoch),
      send: (to, message) => this.#send(to, message),
    });
  }

  /** The GC epoch that new work carries. */
  get gcEpoch(): number {
    return this.#gcEpochs.durable;
  }

  /**
   * Whether a message from this GC epoch must be rejected, because it may be old enough to contain
   * a value whose tombstone was collected. If so, the sender is notified of the current epoch. If
   * the message's epoch is newer, this node advances to it.
   */
  isGcEpochExpired(now: Instant, from: NodeId, gcEpoch: number): boolean {
    this.#advanceGcEpoch(now, gcEpoch);
    if (gcEpoch >= this.#gcEpochs.oldest) return false;
    this.#sendGcEpoch(from);
    return true;
  }

  /** Call this at startup and after every layout change. */
  onLayout(now: Instant): void {
    const { self, config } = this.#deps;
    const layout = this.#deps.layout();
    const led: number[] = [];
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (layout.owners(partition)[0] === self) led.push(partition);
    }
    this.#tombstones.setPartitions(led);
    this.#participant.endAllRounds();
    if (this.#round !== undefined) this.#finish(now, "rejected", undefined);
    this.#startAt = now + config.intervalMs;
    this.#scanAt = now;
    this.#expireAt = now + config.expiryScanMs;
  }

  /** Handles a stored row. */
  onRow(partition: number, key: Key, row: Uint8Array): void {
    const { self, layout, store } = this.#deps;
    if (layout().owners(partition)[0] !== self || !store.mayBeCollectable(row)) return;
    this.#tombstones.onRow(partition, key, row);
  }

  /** Handles a row write or a stored hint for this key. */
  onChange(key: Key): void {
    this.#participant.onChange(key);
  }

  /** Adopts the GC epoch from a peer's handshake, if it is newer. */
  onPeerUp(now: Instant, gcEpoch: number): void {
    this.#advanceGcEpoch(now, gcEpoch);
  }

  #sendGcEpoch(to: NodeId): void {
    this.#send(to, { kind: "gc-epoch-notice", gcEpoch: this.gcEpoch });
  }

  receive(now: Instant, from: NodeId, message: GcMessage): void {
    this.#handle(now, from, message);
    this.#drainLoopback(now);
  }

  completed(now: Instant, token: number, result: DiskWriteResult): void {
    this.#participant.completed(token, result);
    // Retry a failed write of the GC epoch. New work carries the old epoch until the current one is
    // durable, and peers may reject it.
    if (!this.#gcEpochs.isDurable) this.#persistGcEpochAt = now + this.#deps.config.resendMs;
    this.#drainLoopback(now);
  }

  advance(now: Instant): void {
    const { config, mayWork } = this.#deps;
    if (now >= this.#persistGcEpochAt) {
      this.#persistGcEpochAt = NEVER;
      if (!this.#gcEpochs.isDurable) this.#participant.persistGcEpoch();
    }
    if (now >= this.#expireAt) {
      this.#tombstones.rescanExpiring();
      this.#expireAt = now + config.expiryScanMs;
      this.#scanAt = now;
    }
    if (now >= this.#scanAt) {
      if (mayWork(now) && !this.#tombstones.isScanned) {
        this.#tombstones.scan(config.sliceRows);
        this.#deps.onWorked(now, config.slicePauseMs);
      }
      this.#scanAt = this.#tombstones.isScanned
        ? now + config.intervalMs
        : now + config.slicePauseMs;
    }
    const round = this.#round;
    if (round !== undefined && now >= round.startedAt + this.#roundTimeoutMs) {
      this.#finish(now, "unresponsive", round.waiting[0]);
    } else if (now >= this.#resendAt) {
      this.#sendRequests(now);
    }
    if (this.#round === undefined && now >= this.#startAt) this.#start(now);
    this.#drainLoopback(now);
  }

  #drainLoopback(now: Instant): void {
    const { self } = this.#deps;
    for (let next = this.#loopback.shift(); next !== undefined; next = this.#loopback.shift()) {
      this.#handle(now, self, next);
    }
  }

  #handle(now: Instant, from: NodeId, message: GcMessage): void {
    switch (message.kind) {
      case "gc-watch":
        return this.#participant.onWatch(from, message);
      case "gc-step":
        return this.#participant.onStep(now, from, message);
      case "gc-response":
        return this.#onResponse(now, from, message);
      case "gc-rejected":
        return message.id === this.#round?.id ? this.#finish(now, "rejected", from) : undefined;
      case "gc-collect":
        return this.#onCollect(from, message);
      case "gc-epoch-notice":
        return this.#advanceGcEpoch(now, message.gcEpoch);
      default:
        return unreachable(message);
    }
  }

  /** When to call `advance` next. An early call is harmless. */
  get nextDeadline(): Instant | undefined {
    const own = Math.min(this.#scanAt, this.#expireAt, this.#persistGcEpochAt);
    const at = Math.min(own, this.#round === undefined ? this.#startAt : this.#resendAt);
    return at === NEVER ? undefined : at;
  }

  report(): TombstoneGcReport {
    const { count, isScanned } = this.#tombstones;
    const tombstones = count + (this.#round?.tombstones.length ?? 0);
    const waitingFor = this.#downMembers();
    const { gcEpochAhead } = this.#participant;
    const counts = { tombstones, isScanned, collected: this.#collectedCount, waitingFor };
    return { gcEpoch: this.gcEpoch, gcEpochAhead, ...counts };
  }

  get #roundTimeoutMs(): number {
    const { roundTimeoutMs, gcEpochMs } = this.#deps.config;
    return roundTimeoutMs + 2 * gcEpochMs;
  }

  #downMembers(): readonly NodeId[] {
    const { self, layout, isUp } = this.#deps;
    return layout()
      .nodes.map(({ id }) => id)
      .filter((id) => id !== self && !isUp(id));
  }

  #start(now: Instant): void {
    const { config, mayWork, onWorked, layout } = this.#deps;
    this.#startAt = now + config.intervalMs;
    if (!mayWork(now) || this.#downMembers().length > 0) return;
    const tombstones: Tombstone[] = [];
    const size = { keysMax: config.keysMax, bytesMax: WATCH_BYTES_MAX };
    for (const { partition, key } of this.#tombstones.takeBatch(size)) {
      const digest = this.#tombstoneAt(partition, key);
      if (digest === undefined) this.#tombstones.done(key);
      else tombstones.push({ key, high: digest.high, low: digest.low });
    }
    onWorked(now, config.slicePauseMs);
    if (tombstones.length === 0) return;
    this.#round = new GcRound(now, ++this.#nextId, layout(), tombstones);
    this.#sendRequests(now);
  }

  #tombstoneAt(partition: number, key: Key): RecordDigest | undefined {
    const row = this.#deps.store.get(partition, key);
    return row === undefined || typeof row === "string"
      ? undefined
      : this.#deps.store.collectableDigest(row);
  }

  #sendRequests(now: Instant): void {
    const round = this.#round;
    if (round === undefined) {
      this.#resendAt = NEVER;
      return;
    }
    this.#resendAt = now + this.#deps.config.resendMs;
    for (const member of round.waiting) this.#send(member, round.requestFor(member));
  }

  #onResponse(now: Instant, from: NodeId, response: GcResponse): void {
    this.#advanceGcEpoch(now, response.gcEpoch);
    const round = this.#round;
    if (round?.id !== response.id) return;
    if (round.onResponse(from, response)) this.#sendRequests(now);
    else if (round.isDone) this.#finish(now, "collected", undefined);
  }

  #finish(now: Instant, result: GcResult, waitedFor: NodeId | undefined): void {
    const round = this.#round!;
    const { config, effects } = this.#deps;
    this.#round = undefined;
    this.#resendAt = NEVER;
    this.#failures = result === "collected" ? 0 : Math.min(this.#failures + 1, DOUBLINGS_MAX);
    this.#startAt = now + config.intervalMs * (1 << this.#failures);
    const candidates = round.tombstones.length;
    const elapsedMs = now - round.startedAt;
    const collected = round.collectable.length;
    effects.emit({
      kind: "gc-round-finished",
      result,
      candidates,
      collected,
      waitedFor,
      elapsedMs,
    });
    this.#collectedCount += collected;
    const { partitioner } = this.#deps.layout();
    for (const { key } of round.collectable) {
      // Keep tracking a key that still has a tombstone. An expired value has only been replaced by
      // a tombstone so far, and needs another round.
      if (this.#tombstoneAt(partitioner.of(key), key) === undefined) this.#tombstones.done(key);
    }
  }

  #onCollect(from: NodeId, { id, epoch, tombstones }: GcCollectRequest): void {
    const { store, layout } = this.#deps;
    const { partitioner, epoch: current } = layout();
    for (const tombstone of epoch === current ? tombstones : []) {
      const { key } = tombstone;
      // A confirmed row is removed even if it was damaged during the round. It could never be
      // repaired, because the other replicas remove theirs.
      const isConfirmedDead = this.#participant.hasConfirmedDead(from, id, key);
      store.collect(partitioner.of(key), key, tombstone, isConfirmedDead);
    }
    this.#participant.endRound(from);
    if (epoch !== current) return this.#send(from, { kind: "gc-rejected", id });
    this.#send(from, {
      kind: "gc-response",
      id,
      watch: 0,
      step: 5,
      gcEpoch: this.gcEpoch,
      blocked: [],
    });
  }

  #advanceGcEpoch(now: Instant, gcEpoch: number): void {
    if (!this.#gcEpochs.advanceTo(now, gcEpoch)) return;
    this.#participant.persistGcEpoch();
    this.#deps.effects.emit({ kind: "gc-epoch-started", gcEpoch });
    this.#deps.onGcEpoch(now, this.#gcEpochs.oldest);
  }

  #send(to: NodeId, message: GcMessage): void {
    const { self, effects } = this.#deps;
    if (to === self) this.#loopback.push(message);
    else effects.send(to, gcEnvelope(message));
  }
}
