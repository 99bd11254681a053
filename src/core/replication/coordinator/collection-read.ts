/**
 * The first phase of every request for a large collection. It waits for the key's index, and reads
 * the quorum by synchronizing the local rows with other replicas. The index then stands for the
 * merge of all of them.
 *
 *     queued ──index loaded──▶ reading ──R replicas──▶ queued ──▶ query: respond
 *        │                                               └──────▶ `CollectionWrite`
 *        └── a mutation that needs no read ─────────────────────▶ `CollectionWrite`
 *
 * Only primary replicas count, because a fallback has hints for single rows. A session read
 * synchronizes once more after it has computed its result, so that a majority stores that result.
 */
import type { Instant } from "../../base/instant.ts";
import { isDead } from "../../model/causality/register.ts";
import { answerQuery } from "../../model/crdt/answer-query.ts";
import type { Collection } from "../../model/crdt/collection.ts";
import { hasMarker } from "../../model/crdt/data-type.ts";
import { decodeMutation } from "../../model/crdt/mutation.ts";
import { type CrdtQuery, decodeQuery } from "../../model/crdt/query.ts";
import { COLLECTION_BUSY_DETAIL, type Outcome, failed } from "../../protocol/outcomes.ts";
import { CollectionWrite, checkAnswerSize, partsOutcome } from "./collection-write.ts";
import { DeleteOperation } from "./delete.ts";
import type { CoordinatorEnv, LocalCollection } from "./env.ts";
import { UNDECODABLE_QUERY } from "./get.ts";
import { MutationRead, cannotStoreRead } from "./mutate.ts";
import {
  type AdmittedRequest,
  CoordinatorOperation,
  readTracker,
  writeTracker,
} from "./operation.ts";
import { PutOperation, replacesCollection } from "./put.ts";
import { type QuorumTracker, bitCount } from "./quorum.ts";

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
  /** The result of a session read, while it is written back. */
  #result: Outcome | undefined = undefined;
  /** Set once the write phase may start. */
  #ready: { readonly collection: LocalCollection; readonly index: Collection } | undefined;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted);
    this.#tracker = readTracker(admitted, admitted.readNeeded);
  }

  start(now: Instant): void {
    this.#enqueue(now, (at, index) => {
      if (!this.#needsRead(at, index)) return this.#run(at, index);
      this.#isQueued = false;
      const collection = this.#collection(at);
      this.#wasDamaged = collection.isDamaged;
      this.#rollbacks = collection.rollbacks;
      this.#countSelf(at);
      if (this.#tracker.isMet) return this.#run(at, index);
      this.#scheduleRetry(at);
      this.#proceed(at);
    });
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    if (this.#ready === undefined) return undefined;
    const { env } = this;
    const { collection, index } = this.#ready;
    const { operation, wallMs } = admitted.request;
    if (operation === "put") {
      const isReplaced = replacesCollection(admitted, index.header, Math.min(env.wall.ms, wallMs));
      if (!isReplaced) return new PutOperation(env, admitted);
    } else if (operation === "delete" && index.chunkCount === 0 && !hasMarker(index.header)) {
      return new DeleteOperation(env, admitted);
    }
    return new CollectionWrite(env, admitted, { collection, index });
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

  #collection(now: Instant): LocalCollection {
    const { partition, key } = this.admitted.rowId;
    return this.env.collections.use(now, partition, key);
  }

  #enqueue(now: Instant, run: (now: Instant, index: Collection) => void): void {
    const { startedAt, deadlineAt, forwarder } = this.admitted;
    this.#isQueued = true;
    const ratio = forwarder === undefined ? QUEUED_TIMEOUT_RATIO : FORWARDED_TIMEOUT_RATIO;
    const failAt = startedAt + (deadlineAt - startedAt) * ratio;
    this.env.deadlines.set(this.deadline, Math.max(now, failAt));
    this.#collection(now).enqueue(now, (at, index) => {
      if (!this.hasResponded) run(at, index);
    });
  }

  /** A write to an expired key clears it, and must find the chunks that this node has missed. */
  #needsRead(now: Instant, index: Collection): boolean {
    const { env, admitted } = this;
    if (admitted.request.operation !== "mutate") return true;
    if (env.isRefilling(admitted.rowId.partition)) return true;
    if (this.#collection(now).isDamaged) return true;
    if (hasMarker(index.header) && isDead(index.header, env.wall.ms)) return true;
    // The header may have arrived before its chunks, so that the key only appears to be empty.
    if (hasMarker(index.header) && index.chunkParts === 0) return true;
    return this.#emptyMutation() !== undefined || MutationRead.isNeeded(admitted);
  }

  /** Returns the query that is equivalent to the request, if that is a mutation without steps. */
  #emptyMutation(): CrdtQuery | undefined {
    const { operation, value } = this.admitted.request;
    const mutation = operation === "mutate" ? decodeMutation(value, 0) : undefined;
    return mutation && { dataType: mutation.dataType, paths: [] };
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
      if (others === 0 || others < replicas.length - 1) return;
      this.#collection(now).resetDamagedRows();
    }
    if (!env.isRefilling(rowId.partition)) this.#tracker.accept(self);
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
    if (this.#collection(now).rollbacks === this.#rollbacks) return this.#run(now, index);
    this.#finish(now, cannotStoreRead(this.env.self));
  }

  #run(now: Instant, index: Collection): void {
    const { env, admitted } = this;
    if (admitted.isWanted?.() === false) {
      return this.#finish(now, failed("CONFLICT", "the collection has changed"));
    }
    const { operation, value } = admitted.request;
    // A mutation without steps repairs the marker, which is safe only for a marker check.
    const noChange = admitted.onOutcome === undefined ? this.#emptyMutation() : undefined;
    if (operation !== "query" && noChange === undefined) {
      this.#ready = { collection: this.#collection(now), index };
      return env.restart(now, admitted.id);
    }
    const outcome = this.#answer(index, noChange ?? decodeQuery(value));
    if (!admitted.request.session || outcome.kind === "failed") return this.#finish(now, outcome);
    this.#result = outcome;
    this.#tracker = writeTracker(admitted);
    this.#isQueued = false;
    this.#syncing = 0;
    this.#retrying = 0;
    this.#scheduleRetry(now);
    this.#proceed(now);
  }

  #answer(index: Collection, query: CrdtQuery | undefined): Outcome {
    if (query === undefined) return UNDECODABLE_QUERY;
    const excess = checkAnswerSize(this.env, index, query.paths ?? []);
    if (excess !== undefined) return excess;
    const answer = answerQuery(index, query, this.env.wall.ms);
    if ("code" in answer) return failed(answer.code, answer.detail);
    return partsOutcome(answer, this.receipt(this.#tracker, this.#tracker.acked, 0));
  }

  #fail(now: Instant, detail: string): void {
    this.#finish(now, failed("QUORUM_NOT_MET", detail, this.#tracker.readFailureCounts));
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}
