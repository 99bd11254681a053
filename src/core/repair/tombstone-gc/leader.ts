/**
 * Leads the GC rounds for the keys of which this node is the preferred coordinator. While that
 * one is down, the next owner removes the expired values.
 *
 *     TombstoneIndex ─▶ watch ─▶ GcEpochBarrier ─▶ confirm ─▶ collect ─▶ retire
 *            ▲                                                             │
 *            └──────────────────── rows that are left ─────────────────────┘
 *
 * A round covers one slice of rows, so that none of its steps blocks a node for long. Any number of
 * rounds wait at the barrier together, up to this leader's share of the members' memory. Only a few
 * have requests outstanding, so the leader never runs ahead of the slowest member.
 */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { expiryLeaderOf } from "../../model/ring/copysets.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Collectable } from "../../model/causality/collectable.ts";
import type { RowRead } from "../../storage/engine.ts";
import { LOAD_POLL_MS, type Loading } from "../../storage/row-cache.ts";
import { GcBacklog } from "./backlog.ts";
import { roundLifetimeMs, type TombstoneGcConfig } from "./config.ts";
import { GcEpochBarrier } from "./epoch-barrier.ts";
import type { GcEvent, GcResult } from "./events.ts";
import type { GcEpochs } from "./gc-epochs.ts";
import {
  type GcCandidate,
  type GcEpochResponse,
  type GcMessage,
  type GcResponse,
  watchBytes,
} from "./messages.ts";
import type { GcParticipant } from "./participant.ts";
import { GcRound } from "./round.ts";
import type { TombstoneGcStore } from "./store.ts";
import { TombstoneIndex, type TrackedRow } from "./tombstone-index.ts";

export interface GcLeaderDeps {
  readonly self: NodeId;
  readonly config: TombstoneGcConfig;
  readonly gcEpochs: GcEpochs;
  readonly random: Random;
  readonly store: TombstoneGcStore;
  readonly job: BackgroundJob;
  readonly participant: GcParticipant;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly wallMs: () => number;
  readonly advanceGcEpoch: (now: Instant, gcEpoch: number) => void;
  readonly onCollectMissed: (now: Instant, peer: NodeId) => void;
  /** Called when `sliceAt` may have changed outside an input of tombstone GC. */
  readonly reschedule: (now: Instant) => void;
  readonly send: (to: NodeId, message: GcMessage) => void;
  readonly emit: (event: GcEvent) => void;
}

/**
 * The activity of a leader, or the reason why it waits.
 *
 *     idle                  no row is collectable
 *     collecting            rounds are running, or are about to
 *     waiting-for-epochs    all rounds wait for GC epochs to end
 *     waiting-for-members   a member is down or does not respond
 *     blocked               the only rows left differ between replicas, or have hints
 */
export type GcState =
  | "idle"
  | "collecting"
  | "waiting-for-epochs"
  | "waiting-for-members"
  | "blocked";

export interface GcLeaderReport {
  readonly state: GcState;
  /** The known collectable rows that this node leads. There may be more unless `isScanned`. */
  readonly tombstones: number;
  /** Those of them that a round has failed to collect, and that wait for a retry. */
  readonly blocked: number;
  readonly isScanned: boolean;
  /** How long the oldest row has been waiting for a round. */
  readonly lagMs: number;
  readonly collected: number;
  /** The average over the last `RATE_WINDOW_MS`. */
  readonly collectedPerSecond: number;
  /** The members that block collection, because they are down or do not respond. */
  readonly waitingFor: readonly NodeId[];
}

type Candidate = GcCandidate & TrackedRow;
type Round = GcRound<Candidate>;

interface Request {
  readonly round: Round;
  readonly sentAt: Instant;
  resendAt: Instant;
}

const NEVER = Number.POSITIVE_INFINITY;
const ID_START_MAX: number = 2 ** 48;
/** The number of rounds that may wait for responses at once. */
const REQUESTS_MAX = 8;
/** Limits the keys and rows of a round. Its key list then fits the smallest configurable frame. */
const ROUND_BYTES_MAX: number = 64 * 1024;
/** A member counts as unresponsive in the status after this many resends. */
const UNRESPONSIVE_RESENDS = 5;
const RATE_WINDOW_MS = 30_000;
/** How often the leader looks for a jump of the wall clock, and reports the backlog of rounds. */
const CHECK_MS = { idle: 1_000, busy: 100 };

export class GcLeader {
  readonly #deps: GcLeaderDeps;
  readonly #index: TombstoneIndex;
  readonly #backlog: GcBacklog;
  readonly #barrier: GcEpochBarrier<Round>;
  /** Rows that were taken from the index for the next round. */
  readonly #batch: Map<Key, TrackedRow> = new Map();
  #batchStartedAt: Instant = 0;
  /** The unfinished rounds, oldest first. */
  readonly #rounds: Set<Round> = new Set();
  readonly #requests: Map<number, Request> = new Map();
  /** Rounds that have passed the barrier. */
  #released: Round[] = [];
  /** Finished rounds whose remaining rows must go back to the index. */
  readonly #finished: Round[] = [];
  /** The load of the rows that the next step reads, and when to check it again. */
  #load: { readonly loading: Loading; readonly next: (now: Instant) => void } | undefined;
  #checkLoadAt: Instant = 0;
  #watchedBytes = 0;
  /** The number of keys that are being deleted through their commit logs. */
  #expiring = 0;
  #nextId: number;
  /** Since when all members have been up, or NEVER. Lag from before then is not a backlog. */
  #allUpSince: Instant = NEVER;
  /** The members that were down at the last check. */
  #absent: readonly NodeId[] = [];
  #checkedAt: Instant = Number.NEGATIVE_INFINITY;
  #collected = 0;
  /** The number of tombstones that were collected in each recent second. */
  #recent: { readonly at: Instant; count: number }[] = [];

  constructor(deps: GcLeaderDeps) {
    const { config, gcEpochs, advanceGcEpoch, send } = deps;
    this.#deps = deps;
    this.#nextId = deps.random.integer(ID_START_MAX);
    this.#index = new TombstoneIndex(deps.store, config);
    this.#backlog = new GcBacklog(deps.store, config.trackedMax);
    this.#barrier = new GcEpochBarrier({
      gcEpochs,
      resendMs: config.resendMs,
      nextId: () => ++this.#nextId,
      members: () => deps.layout().nodes.map(({ id }) => id),
      advanceGcEpoch,
      send,
    });
  }

  /** When to resend a request, poll the members, give up, or make the periodic checks. */
  get timerAt(): Instant {
    const checkMs = this.#rounds.size > 0 ? CHECK_MS.busy : CHECK_MS.idle;
    let at = Math.min(this.#barrier.nextDeadline, this.#timeoutAt(), this.#checkedAt + checkMs);
    for (const { resendAt } of this.#requests.values()) at = Math.min(at, resendAt);
    return at;
  }

  /** When the next slice of work may run. This is cheap, because it is read after every write. */
  get sliceAt(): Instant {
    return Math.max(this.#workAt(), this.#deps.job.readyAt);
  }

  searchAgain(now: Instant): void {
    this.#index.setPartitions(now, []);
    this.onLayout(now);
  }

  onLayout(now: Instant): void {
    this.#absent = this.#downMembers();
    this.#choosePartitions(now);
    this.#index.resume(now);
    this.#abortAll(now, "rejected", undefined);
  }

  #choosePartitions(now: Instant): void {
    const { self, layout } = this.#deps;
    const isUp = (id: NodeId): boolean => !this.#absent.includes(id);
    const led: number[] = [];
    for (let partition = 0; partition < layout().partitionCount; partition++) {
      if (expiryLeaderOf(layout(), partition, isUp) === self) led.push(partition);
    }
    this.#index.setPartitions(now, led);
  }

  #checkMembers(now: Instant): void {
    const [before, absent] = [this.#absent, this.#downMembers()];
    if (before.length + absent.length === 0) return;
    this.#absent = absent;
    this.#allUpSince = NEVER;
    if (before.join() !== absent.join()) this.#choosePartitions(now);
    if (before.some((id) => !absent.includes(id))) this.#index.resume(now);
    // The rounds that wait for such a member would keep those of expired values from starting.
    const silent = this.#unresponsive(now - this.#deps.config.resendMs);
    const awaited = silent.find((id) => absent.includes(id));
    if (awaited !== undefined) this.#abortAll(now, "unresponsive", awaited);
  }

  onRow(now: Instant, partition: number, key: Key, before: RowRead, row: RowRead): void {
    if (!this.#index.isTracking(partition)) return;
    this.#backlog.onRow(before, row);
    if (typeof row === "object") this.#index.onRow(now, partition, key, row);
  }

  onResponse(now: Instant, from: NodeId, response: GcResponse): void {
    const round = this.#requests.get(response.id)?.round;
    if (round?.onResponse(from, response) !== true) return;
    if (round.step === "collect") return this.#finish(now, round, "collected", undefined);
    // Rule G8: Messages from before the watch may still be in flight.
    if (round.step === "watch" && round.needsEpochs) {
      this.#requests.delete(round.id);
      return this.#barrier.add(now, round);
    }
    // This step also ends the members' watches, so it runs even if all rows are blocked.
    round.startStep("collect");
    this.#request(now, round);
  }

  onEpochResponse(now: Instant, from: NodeId, response: GcEpochResponse): void {
    for (const round of this.#barrier.onResponse(now, from, response)) this.#released.push(round);
  }

  onRejected(now: Instant, from: NodeId, id: number): void {
    const round = this.#requests.get(id)?.round;
    if (round !== undefined) this.#finish(now, round, "rejected", from);
  }

  advance(now: Instant): void {
    this.#checkedAt = now;
    this.#index.observeWall(now, this.#deps.wallMs());
    this.#checkMembers(now);
    if (now >= this.#timeoutAt()) this.#abortAll(now, "unresponsive", this.#unresponsive(now)[0]);
    for (const request of this.#requests.values()) {
      if (now >= request.resendAt) this.#send(now, request);
    }
    this.#barrier.advance(now);
    if (now >= this.sliceAt) this.#runSlice(now);
    else if (this.#rounds.size + this.#expiring === 0) return;
    this.#reportBacklog(now);
  }

  report(now: Instant): GcLeaderReport {
    const { collectable, blocked, isScanned } = this.#index.report(now);
    let tombstones = collectable + this.#batch.size + this.#expiring;
    for (const { rows } of this.#rounds) tombstones += rows.length;
    const since = now - UNRESPONSIVE_RESENDS * this.#deps.config.resendMs;
    const waitingFor = [...new Set([...this.#downMembers(), ...this.#unresponsive(since)])];
    let recent = 0;
    for (const { at, count } of this.#recent) if (at > now - RATE_WINDOW_MS) recent += count;
    return {
      state: this.#state(tombstones, blocked, waitingFor),
      tombstones,
      blocked,
      isScanned,
      lagMs: this.#index.lagMs(now),
      collected: this.#collected,
      collectedPerSecond: Math.ceil((recent * 1_000) / RATE_WINDOW_MS),
      waitingFor,
    };
  }

  #state(tombstones: number, blocked: number, waitingFor: readonly NodeId[]): GcState {
    if (tombstones === 0) return "idle";
    if (waitingFor.length > 0) return "waiting-for-members";
    if (tombstones === blocked) return "blocked";
    const isWaiting = this.#rounds.size > 0 && this.#requests.size + this.#released.length === 0;
    return isWaiting ? "waiting-for-epochs" : "collecting";
  }

  #timeoutAt(): Instant {
    if (this.#rounds.size === 0) return NEVER;
    return this.#rounds.values().next().value!.startedAt + roundLifetimeMs(this.#deps.config);
  }

  #workAt(): Instant {
    if (this.#load !== undefined) return this.#checkLoadAt;
    if (this.#finished.length > 0) return 0;
    if (this.#requests.size >= REQUESTS_MAX) return NEVER;
    if (this.#released.length > 0) return 0;
    if (this.#expiring >= this.#deps.config.keysMax) return NEVER;
    if (this.#watchedBytes > 0 && this.#watchedBytes >= this.#watchedBytesMax()) return NEVER;
    return this.#batch.size > 0 ? 0 : this.#index.dueAt;
  }

  /** This leader's share. The rest is left for its last round and for abandoned rounds. */
  #watchedBytesMax(): number {
    const { config, layout } = this.#deps;
    return (0.75 * config.watchedBytesMax) / layout().nodes.length;
  }

  #downMembers(): readonly NodeId[] {
    const { self, layout, isUp } = this.#deps;
    return layout()
      .nodes.map(({ id }) => id)
      .filter((id) => id !== self && !isUp(id));
  }

  /** Returns the members that have not responded to a request from before `since`. */
  #unresponsive(since: Instant): readonly NodeId[] {
    const old = [...this.#requests.values()].filter(({ sentAt }) => sentAt <= since);
    return [...old.flatMap(({ round }) => round.waiting), ...this.#barrier.unresponsive(since)];
  }

  #reportBacklog(now: Instant): void {
    const { job, config } = this.#deps;
    // Slowing down clients does not help while a member is down or does not respond.
    const since = now - UNRESPONSIVE_RESENDS * config.resendMs;
    if (this.#unresponsive(since).length > 0) this.#allUpSince = NEVER;
    this.#backlog.onLag(Math.min(this.#index.lagMs(now), now - this.#allUpSince));
    job.setBacklog(this.#backlog.level);
  }

  /** Finishing rounds comes before starting new ones. */
  #runSlice(now: Instant): void {
    if (this.#load !== undefined) return this.#checkLoad(now);
    const finished = this.#finished.shift();
    if (finished !== undefined) return this.#retire(now, finished);
    const released = this.#released.shift();
    if (released !== undefined) {
      const keys = released.rows.map(({ key }) => key);
      return this.#afterLoad(now, keys, (at) => {
        if (!this.#rounds.has(released)) return;
        released.startStep("confirm");
        this.#request(at, released);
      });
    }
    const { config, job } = this.#deps;
    this.#allUpSince = this.#absent.length > 0 ? NEVER : Math.min(this.#allUpSince, now);
    if (this.#batch.size === 0) this.#batchStartedAt = now;
    job.charge(now, this.#index.take(now, this.#batch));
    // A scan may find only a few rows per slice, so they are gathered for up to one interval.
    const mayGrow = this.#batch.size < config.keysMax && this.#index.dueAt <= now;
    if (mayGrow && now < this.#batchStartedAt + config.intervalMs) return;
    this.#afterLoad(now, [...this.#batch.keys()], (at) => this.#startRounds(at));
  }

  /** Runs no other slice until the rows are loaded. */
  #afterLoad(now: Instant, keys: readonly Key[], next: (now: Instant) => void): void {
    this.#load = { loading: this.#deps.store.load(keys), next };
    this.#checkLoad(now);
  }

  #checkLoad(now: Instant): void {
    const { loading, next } = this.#load!;
    this.#checkLoadAt = now + LOAD_POLL_MS;
    if (!loading.isDone) return;
    this.#load = undefined;
    next(now);
  }

  /** Starts one round for each kind of row in the batch. */
  #startRounds(now: Instant): void {
    const { store, participant, layout, job } = this.#deps;
    const byKind = new Map<Collectable, Candidate[]>();
    let count = 0;
    let bytes = 0;
    for (const { partition, key, attempts } of this.#batch.values()) {
      if (bytes >= ROUND_BYTES_MAX) break;
      this.#batch.delete(key);
      count++;
      // A second round for a key would block the first, which tracks the key again if it fails.
      if (!this.#index.isTracking(partition) || participant.isWatching(partition, key)) continue;
      const row = store.get(partition, key);
      if (typeof row !== "object") continue;
      bytes += key.length + row.length;
      const kind = store.kindOf(row);
      if (kind === undefined) {
        store.onVisit?.(partition, key, row);
        this.#index.onRow(now, partition, key, row);
        continue;
      }
      if (!this.#admit(now, kind, { partition, key, attempts })) continue;
      const { high, low } = store.digestOf(row);
      if (!byKind.has(kind)) byKind.set(kind, []);
      byKind.get(kind)!.push({ key, high, low, partition, attempts });
    }
    job.charge(now, count, bytes);
    for (const [kind, rows] of byKind) {
      const round = new GcRound(now, ++this.#nextId, layout(), kind, rows, this.#absent);
      this.#rounds.add(round);
      this.#watchedBytes += watchBytes(rows);
      this.#request(now, round);
    }
  }

  /** Returns true if the row can enter a round now, and otherwise deals with it. */
  #admit(now: Instant, kind: Collectable, row: TrackedRow): boolean {
    const absent = this.#absent;
    if (kind !== "expired") {
      if (absent.length > 0) this.#index.defer(now, row);
      // Rule G6: A member that is down may have a hint or an older row.
      return absent.length === 0;
    }
    const method = this.#deps.store.expiryOf(now, row.partition, row.key, absent);
    if (method === "log") this.#expireInLog(now, row);
    else if (method === "later") this.#index.retry(now, row);
    else if (method === "needs-members") this.#index.defer(now, row);
    return method === "round";
  }

  #expireInLog(now: Instant, tracked: TrackedRow): void {
    const { store, reschedule } = this.#deps;
    this.#expiring++;
    store.expireInLog(now, tracked.key, (at) => {
      this.#expiring--;
      const row = store.get(tracked.partition, tracked.key);
      if (typeof row === "object") {
        if (store.kindOf(row) === "expired") this.#index.retry(at, tracked);
        else this.#index.onRow(at, tracked.partition, tracked.key, row);
      }
      reschedule(at);
    });
  }

  #request(now: Instant, round: Round): void {
    const request = { round, sentAt: now, resendAt: now };
    this.#requests.set(round.id, request);
    this.#send(now, request);
  }

  #send(now: Instant, request: Request): void {
    const { config, send } = this.#deps;
    request.resendAt = now + config.resendMs;
    for (const member of request.round.waiting) send(member, request.round.requestFor(member));
  }

  /** The rounds need the same members and the same layout, so they all fail together. */
  #abortAll(now: Instant, result: GcResult, waitedFor: NodeId | undefined): void {
    this.#barrier.clear();
    this.#released = [];
    this.#allUpSince = NEVER;
    for (const round of this.#rounds) this.#finish(now, round, result, waitedFor);
  }

  #finish(now: Instant, round: Round, result: GcResult, waitedFor: NodeId | undefined): void {
    this.#rounds.delete(round);
    this.#requests.delete(round.id);
    this.#finished.push(round);
    const collected = round.collectable.length;
    // This node no longer tracks the rows that it has collected, so only a repair finds them.
    for (const member of collected > 0 ? [...round.waiting, ...round.absent] : []) {
      this.#deps.onCollectMissed(now, member);
    }
    if (round.rowKind === "tombstone") this.#countCollected(now, collected);
    this.#deps.emit({
      kind: "gc-round-finished",
      result,
      candidates: round.rows.length,
      collected,
      waitedFor,
      elapsedMs: now - round.startedAt,
    });
  }

  #countCollected(now: Instant, count: number): void {
    this.#collected += count;
    const last = this.#recent.at(-1);
    if (last !== undefined && now < last.at + 1_000) last.count += count;
    else {
      this.#recent = this.#recent.filter(({ at }) => at > now - RATE_WINDOW_MS);
      this.#recent.push({ at: now, count });
    }
  }

  /** Tracks the round's rows again if they still exist, for example because the disk was full. */
  #retire(now: Instant, { id, rows, collectable }: Round): void {
    const { self, store, participant, job } = this.#deps;
    participant.endRound(self, id);
    this.#watchedBytes -= watchBytes(rows);
    const collected = new Set(collectable);
    let bytes = 0;
    for (const candidate of rows) {
      const row = store.get(candidate.partition, candidate.key);
      if (typeof row !== "object") continue;
      bytes += row.length;
      if (collected.has(candidate)) this.#index.onRow(now, candidate.partition, candidate.key, row);
      else this.#index.retry(now, candidate);
    }
    job.charge(now, rows.length, bytes);
  }
}
