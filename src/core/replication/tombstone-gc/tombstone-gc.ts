/**
 * Deletions that nobody needs to remember any more: the home of a key finds out that nothing of
 * what was deleted is left anywhere, and has the tombstone removed.
 *
 *     tombstone stored ─▶ graves ─▶ round: all members vouch for it ─▶ owners remove it
 *                            ▲               └── not clear, or somebody is away ──┘
 *
 * There is no time after which a tombstone goes: it goes when all members have said so, and while
 * one of them is away it stays: an owner that comes back late would bring back what was deleted.
 * See `eras.ts` for what is under way, `purge-round.ts` for the questions, `witness.ts` for the
 * answers.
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
  /** Whether there is time for background work. */
  readonly mayWork: (now: Instant) => boolean;
  /** Some was done, after which it usually rests so long. */
  readonly onWorked: (now: Instant, typicalMs: number) => void;
  /** What began before this era is to be given up. */
  readonly onGcEpoch: (now: Instant, oldest: number) => void;
}

/** How tombstones fare, for an operator. */
export interface TombstoneGcReport {
  readonly gcEpoch: number;
  /** The era in which a round under way may end: for those whose rows were put back. */
  readonly gcEpochAhead: number;
  /** Tombstones that this node leads and knows of; more while it still scans. */
  readonly tombstones: number;
  readonly isScanned: boolean;
  readonly collected: number;
  /** Who must come back before any can go. */
  readonly waitingFor: readonly NodeId[];
}

const NEVER = Number.POSITIVE_INFINITY;
const ID_START_MAX: number = 2 ** 48;
/** Of a question: the smallest frame that a host may be set to has room for it. */
const WATCH_BYTES_MAX: number = 96 * 1024;
/** After rounds that failed: everyMs × 2^3 at the latest. */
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
  /** The disk had no room for the present era: it is tried again. */
  #persistGcEpochAt: Instant = NEVER;
  #failures = 0;
  #collectedCount = 0;
  /** What this node says to itself: heard when the present input is done. */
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

  /** What begins now bears this era. */
  get gcEpoch(): number {
    return this.#gcEpochs.durable;
  }

  /**
   * Whether what bears this era is not listened to any more: it may have been under way for so long
   * that what it says was forgotten meanwhile. Who sent it learns the present era; a later one is
   * begun.
   */
  isGcEpochExpired(now: Instant, from: NodeId, gcEpoch: number): boolean {
    this.#advanceGcEpoch(now, gcEpoch);
    if (gcEpoch >= this.#gcEpochs.oldest) return false;
    this.#sendGcEpoch(from);
    return true;
  }

  /** At the start, and whenever the layout has changed. */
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

  /** A row was stored in which nothing is alive, or nothing will be at some time. */
  onRow(partition: number, key: Key, row: Uint8Array): void {
    const { self, layout } = this.#deps;
    if (layout().owners(partition)[0] === self) this.#tombstones.onRow(partition, key, row);
  }

  /** A row of this key is stored, or a hint is kept. */
  onChange(key: Key): void {
    this.#participant.onChange(key);
  }

  /** It is in this era: what comes from it was sent by somebody who knew. */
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

  completed(now: Instant, token: number, answer: DiskWriteResult): void {
    this.#participant.completed(token, answer);
    // Until it is durable nobody listens to what this node begins.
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

  /** When to call `advance` next; early is harmless. */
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
      : this.#deps.store.tombstoneDigest(row);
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
      // A value that had expired is only deleted by now.
      if (this.#tombstoneAt(partitioner.of(key), key) === undefined) this.#tombstones.done(key);
    }
  }

  #onCollect(from: NodeId, { id, epoch, tombstones }: GcCollectRequest): void {
    const { store, layout } = this.#deps;
    const { partitioner, epoch: current } = layout();
    for (const tombstone of epoch === current ? tombstones : []) {
      const { key } = tombstone;
      // One that was damaged meanwhile nobody could mend: the others have none any more.
      const isConfirmed = this.#participant.hasConfirmed(from, id, key);
      store.remove(partitioner.of(key), key, tombstone, isConfirmed);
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
