/**
 * The quorum read of a large collection, for a query or the prepare of a write. It waits for the
 * key's index, and synchronizes the local rows with other replicas. The index then stands for the
 * merge of all of them.
 *
 *     queued ──index loaded──▶ reading ──R replicas──▶ queued ──▶ respond
 *
 * A connected fallback counts in place of an unreachable replica, as for a get. It is not queried,
 * because it has hints only for single rows. A session read synchronizes once more after it has
 * computed its result, so that a majority stores that result.
 */
import type { Instant } from "../../base/instant.ts";
import type { Collection } from "../../model/crdt/collection.ts";
import { KeyView } from "../../model/crdt/key-view.ts";
import {
  COLLECTION_BUSY_DETAIL,
  type Outcome,
  failed,
  type Failed,
} from "../../protocol/outcomes.ts";
import type { CoordinatorEnv, LocalCollection } from "../env.ts";
import {
  type AdmittedRequest,
  CoordinatorOperation,
  countForwarder,
  readTracker,
  writeTracker,
} from "../operation.ts";
import { bitCount } from "../../base/bit-count.ts";
import { type QuorumTracker } from "../quorum.ts";
import { queryOutcome } from "./read-outcomes.ts";
import { FallbackSelector, readsCountFallbacks, connectedReplicas } from "../fallback-selector.ts";

/** A queued request fails this early, so that its sender learns the reason. */
const QUEUED_TIMEOUT_RATIO = 0.9;
/** A forwarder that times out would replace this coordinator, and load a second index. */
const FORWARDED_TIMEOUT_RATIO = 0.5;
const RETRY_MS_MAX = 200;

export class CollectionRead extends CoordinatorOperation {
  #isQueued = true;
  #tracker: QuorumTracker;
  /** Bitmasks of the replicas with a running sync, and of those whose last sync failed. */
  #syncing = 0;
  #retrying = 0;
  /** Whether the local rows were damaged, so that they may lack writes even after a repair. */
  #wasDamaged = false;
  #rollbacks = 0;
  #clearings = 0;
  /** The result of a session read, while it is written back. */
  #result: Outcome | undefined = undefined;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted);
    this.#tracker = readTracker(admitted, admitted.readPrimaries);
  }

  start(now: Instant): void {
    this.#enqueue(now, (at, index) => this.#startSyncs(at, index));
  }

  onDeadline(now: Instant): void {
    if (this.#isQueued || now >= this.admitted.deadlineAt) return this.expire(now);
    this.#retrying = 0;
    this.#scheduleRetry(now);
    this.#proceed(now, true);
  }

  expire(now: Instant): void {
    if (!this.#isQueued) return this.#fail(now, "too few replicas responded before the timeout");
    const detail = `node ${this.env.self} ${COLLECTION_BUSY_DETAIL}; nothing was changed, so retry`;
    // `needed` keeps a forwarder from trying another replica, which would have to load it too.
    this.#finish(now, failed("OVERLOADED", detail, { needed: 1, retryAfterMs: 50 }));
  }

  override abandon(now: Instant): void {
    this.#fail(now, "the client disconnected or canceled the request");
  }

  /** The sync with a lost replica reports the loss. */
  onLost(): void {}

  protected abandonPending(): void {}

  protected override get overdue(): number {
    return this.#syncing | this.#retrying;
  }

  #collection(now: Instant): LocalCollection {
    const { partition, key } = this.admitted.rowId;
    return this.env.collections.use(now, partition, key);
  }

  #enqueue(now: Instant, run: (now: Instant, index: Collection) => void): void {
    const { startedAt, deadlineAt, forwarder, timer } = this.admitted;
    timer.begin(now, "queue");
    this.#isQueued = true;
    const ratio = forwarder === undefined ? QUEUED_TIMEOUT_RATIO : FORWARDED_TIMEOUT_RATIO;
    const failAt = startedAt + (deadlineAt - startedAt) * ratio;
    this.env.deadlines.set(this.deadline, Math.max(now, failAt));
    this.#collection(now).enqueue(now, (at, index) => {
      if (!this.hasResponded) run(at, index);
    });
  }

  #startSyncs(now: Instant, index: Collection): void {
    const collection = this.#collection(now);
    this.#isQueued = false;
    this.#wasDamaged = collection.isDamaged;
    this.#rollbacks = collection.rollbacks;
    this.#clearings = collection.clearings;
    const digest = collection.digest();
    if (digest !== undefined && this.isAgreed()) return this.onSynced(now, index);
    if (digest !== undefined) countForwarder(this.admitted, digest, this.#tracker);
    this.#countSelf(now);
    if (this.#tracker.isMet) return this.onSynced(now, index);
    this.#scheduleRetry(now);
    this.#proceed(now);
  }

  #resetTracker(tracker: QuorumTracker): void {
    this.#tracker = tracker;
    this.#syncing = 0;
    this.#retrying = 0;
  }

  #countSelf(now: Instant): void {
    const { env, admitted } = this;
    const { replicas, rowId } = admitted;
    const self = replicas.indexOf(env.self);
    // With regions, a collection stays damaged until it is synchronized with all other replicas.
    const isDamaged =
      this.#wasDamaged && (admitted.regions === undefined || this.#collection(now).isDamaged);
    if (this.#result === undefined && isDamaged) {
      const others = bitCount(this.#tracker.acked & ~(1 << self));
      // This is the rule for a single row, which `QuorumRead` explains.
      const isMajority = admitted.regions === undefined && others * 2 > replicas.length;
      if (!isMajority && (others === 0 || others < replicas.length - 1)) return;
      const collection = this.#collection(now);
      // A row that was damaged after the syncs began has not been requested from anyone.
      if (collection.rollbacks === this.#rollbacks) collection.resetDamagedRows();
    }
    // A node that has just lost its replica to a layout change can still complete a write.
    if (self >= 0 && !env.isRefilling(rowId.partition)) this.#tracker.accept(self);
  }

  /**
   * As in a get, fallbacks count only for the responses that the reachable replicas cannot give.
   */
  #countFallbacks(): void {
    const { env, admitted } = this;
    const tracker = this.#tracker;
    if (this.#wasDamaged || !readsCountFallbacks(env, admitted)) return;
    const reachable = connectedReplicas(env, admitted) & ~(-1 << tracker.replicaCount);
    for (let replica = 0; replica < tracker.replicaCount; replica++) {
      const bit = (1 << replica) & ~reachable & tracker.lacking(reachable & ~tracker.acked);
      const wanted = tracker.hinted | bit;
      if (bit === 0 || FallbackSelector.available(env, admitted, wanted) < bitCount(wanted)) {
        continue;
      }
      tracker.acceptFallback(replica);
    }
  }

  protected get hasCountedFallback(): boolean {
    return this.#tracker.hinted !== 0;
  }

  #scheduleRetry(now: Instant): void {
    const { startedAt, deadlineAt } = this.admitted;
    const { speculativeReadDelayMs } = this.env.config;
    const delayMs = Math.max(speculativeReadDelayMs, Math.min(now - startedAt, RETRY_MS_MAX));
    this.env.deadlines.set(this.deadline, Math.min(now + delayMs, deadlineAt));
  }

  /** Starts as many syncs as the quorum lacks, or with `isSpeculative`, all that are possible. */
  #proceed(now: Instant, isSpeculative = false): void {
    const tracker = this.#tracker;
    this.#countSelf(now);
    this.#countFallbacks();
    if (tracker.isMet) {
      if (this.#result !== undefined) return this.#finish(now, this.#result);
      return this.#enqueue(now, (at, index) => this.#runAfterSync(at, index));
    }
    const collection = this.#collection(now);
    const candidates = this.#candidates(collection);
    if (tracker.isImpossible) return this.#fail(now, tracker.formatImpossibleRead());
    const isAll = isSpeculative || this.#result !== undefined;
    let expected = this.#syncing;
    const chosen = candidates.filter((replica) => {
      const bit = (1 << replica) & (isAll ? tracker.counted : tracker.lacking(expected));
      expected |= bit;
      return bit !== 0;
    });
    for (const replica of chosen) this.#sync(now, collection, replica);
  }

  /** Returns the replicas with which a sync can start, best first, and fails disconnected ones. */
  #candidates(collection: LocalCollection): readonly number[] {
    const { self, liveness, collections } = this.env;
    const { writeReplicas } = this.admitted;
    const skipped = this.#tracker.acked | this.#syncing | this.#retrying;
    const candidates: { replica: number; isSlow: number; cost: number }[] = [];
    for (let replica = 0; replica < this.#tracker.replicaCount; replica++) {
      const peer = writeReplicas[replica]!;
      if (peer === self) continue;
      if (!liveness.isConnected(peer)) this.#tracker.reject(replica);
      else if ((skipped & (1 << replica)) === 0) {
        const isSlow = Number(collections.isSyncSlow(collection, peer));
        candidates.push({ replica, isSlow, cost: liveness.cost(peer) });
      }
    }
    candidates.sort((left, right) => left.isSlow - right.isSlow || left.cost - right.cost);
    return candidates.map(({ replica }) => replica);
  }

  #sync(now: Instant, collection: LocalCollection, replica: number): void {
    const tracker = this.#tracker;
    const peer = this.admitted.writeReplicas[replica]!;
    if (this.#syncing === 0) this.admitted.timer.begin(now, "replicas");
    this.#syncing |= 1 << replica;
    this.env.collections.sync(now, collection, peer, (at, isSynced) => {
      if (this.hasResponded || this.#isQueued || tracker !== this.#tracker) return;
      this.#syncing &= ~(1 << replica);
      if (isSynced) tracker.accept(replica);
      else this.#retrying |= 1 << replica;
      this.#proceed(at);
    });
  }

  #runAfterSync(now: Instant, index: Collection): void {
    const { rollbacks, clearings } = this.#collection(now);
    if (rollbacks !== this.#rollbacks) return this.#finish(now, cannotStore(this.env));
    if (clearings === this.#clearings) return this.onSynced(now, index);
    this.#resetTracker(readTracker(this.admitted, this.admitted.readPrimaries));
    this.#startSyncs(now, index);
  }

  /** Whether the local rows need no sync if they are intact. */
  protected isAgreed(): boolean {
    return false;
  }

  protected onSynced(now: Instant, index: Collection): void {
    const { env, admitted } = this;
    const view = new KeyView(index, env.wall.ms);
    const receipt = this.receipt(this.#tracker, this.#tracker.acked, 0);
    // The response has no context, because that of the header does not cover the chunks.
    const outcome = queryOutcome(env, admitted, view, undefined, receipt);
    if (!admitted.request.session || outcome.kind === "failed") return this.#finish(now, outcome);
    this.#result = outcome;
    this.#resetTracker(writeTracker(admitted));
    this.#isQueued = false;
    this.#scheduleRetry(now);
    this.#proceed(now);
  }

  #fail(now: Instant, detail: string): void {
    this.#finish(now, failed("QUORUM_NOT_MET", detail, this.#tracker.readFailureCounts));
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

/** The failure of a coordinator that lacks rows of a large collection, and cannot store them. */
export function cannotStore({ self }: CoordinatorEnv): Failed {
  const detail =
    `node ${self} cannot store the latest rows of this large collection; check whether its disk ` +
    "or memory is full, or its disk is damaged";
  return failed("OVERLOADED", detail, { retryAfterMs: 50 });
}
