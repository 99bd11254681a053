/**
 * Coordinates a session read, which is monotonic: any such read that starts after it has ended
 * returns data that is at least as new.
 *
 *     reading ──R primaries responded──▶ a majority stores the result ──▶ respond
 *                                   └──▶ writing back ──a majority stores it──▶ respond
 *                                            ├─ too few replicas can store it ──▶ QUORUM_NOT_MET
 *                                            └─ deadline ──▶ QUORUM_NOT_MET
 *
 * An ordinary read may return a value that only one replica stores, and the next read may miss that
 * replica. This read responds only once a majority stores its result, and every later majority
 * overlaps with that one. Ordinary read repair runs after the response, which is too late, because
 * the next read may overtake it.
 *
 * A replica that reports a matching digest may not have synced that row yet, so a crash can still
 * lose it. Records that are written back are durable.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { write, type RejectReason } from "../protocol/messages.ts";
import { failed, type FailureCode } from "../protocol/outcomes.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import type { ReplicaRecord } from "../quorum/reads/record-read.ts";
import { type AdmittedRequest, remainingMs, writeTracker } from "../quorum/operation.ts";
import { bitCount } from "../base/bit-count.ts";
import { type QuorumTracker } from "../quorum/quorum.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import { GetOperation } from "./get.ts";

/** A query extends this class too, so it skips the write-back for a request that needs none. */
export class SessionRead extends GetOperation {
  #writeBack: WriteBack | undefined = undefined;
  /** Responses that arrive during the write-back do not change it. */
  #result: ReplicaRecord | undefined = undefined;

  override onWriteAck(now: Instant, replica: number): void {
    this.#writeBack?.onWriteAck(now, replica);
    this.proceed(now);
  }

  /**
   * The read and the write-back share an ID. If both are pending, a rejection belongs to the read,
   * because its response comes first.
   */
  override onRejected(now: Instant, replica: number, reason: RejectReason): void {
    if (this.#writeBack === undefined || this.quorumRead.isAwaited(replica)) {
      return super.onRejected(now, replica, reason);
    }
    this.#writeBack.onRejected(now, replica);
    this.proceed(now);
  }

  override onLost(now: Instant, replica: number): void {
    this.#writeBack?.onLost(now, replica);
    super.onLost(now, replica);
  }

  protected override abandonPending(now: Instant): void {
    this.#writeBack?.abandonPending(now);
    super.abandonPending(now);
  }

  protected override onSpeculationDue(now: Instant): void {
    if (this.#writeBack === undefined) return super.onSpeculationDue(now);
    this.env.deadlines.set(this.deadline, this.admitted.deadlineAt);
    this.#writeBack.sendToOthers(now);
    this.proceed(now);
  }

  protected override onQuorum(now: Instant): void {
    if (!this.admitted.request.session) return super.onQuorum(now);
    const writeBack = (this.#writeBack ??= this.#startWriteBack(now));
    if (writeBack === undefined || this.hasResponded) return;
    const { tracker } = writeBack;
    // Rule D29: The next session read may ask any majority.
    if (tracker.isMet) this.succeed(now, this.#result!, tracker.acked);
    else if (tracker.isImpossible) {
      this.fail(now, "too few replicas are available to store the result of the read");
    }
  }

  protected override fail(now: Instant, detail: string, code?: FailureCode): void {
    if (this.#writeBack === undefined) return super.fail(now, detail, code);
    const { needed, got } = this.#writeBack.tracker;
    this.respond(now, failed("QUORUM_NOT_MET", detail, { needed, got }));
  }

  protected override get isComplete(): boolean {
    return super.isComplete && (this.#writeBack?.isComplete ?? true);
  }

  /** Starts the write-back, or responds immediately if none is needed. */
  #startWriteBack(now: Instant): WriteBack | undefined {
    const { quorumRead, env, admitted } = this;
    assert(quorumRead.tracker.hinted === 0, "session read {} has counted a fallback", admitted.id);
    const merged = quorumRead.merged();
    const stored = quorumRead.upToDateMask();
    const { quorumSets, regions, writeNeeded } = admitted;
    const isStored =
      quorumSets === undefined
        ? bitCount(stored) >= writeNeeded
        : regions !== undefined &&
          quorumSets.every(({ mask, needed }) => bitCount(stored & mask) >= needed);
    // An absent key has nothing to write back, and must not get an empty row.
    if (isStored || merged.record.context.length === 0) {
      this.succeed(now, merged, stored);
      return undefined;
    }
    this.#result = merged;
    const writeBack = new WriteBack(env, admitted, encodeRecord(merged.record), now);
    const { fallbackDelayMs } = env.config;
    env.deadlines.set(this.deadline, Math.min(now + fallbackDelayMs, admitted.deadlineAt));
    writeBack.start(now, stored, quorumRead.tracker.acked);
    // The partition's other replica set was not read, but must store the record too.
    if (quorumSets !== undefined) writeBack.sendToOthers(now);
    // The write-back covers the replicas that responded. Read repair handles late responses.
    quorumRead.startReadRepair(now, quorumRead.tracker.acked);
    return writeBack;
  }
}

/**
 * The write phase of a monotonic read. It sends the result to replicas that lack it, until enough
 * of them store it.
 *
 *     already stores the record ──▶ counts
 *     responded with older data ──write──▶ counts once it acknowledges
 *     all others ──write──▶ the same, but only after a replica is lost, rejects or is slow
 *
 * The write carries merged state and never a new dot, so a late, duplicate or redundant write is
 * harmless. It uses no fallbacks, because the next monotonic read queries primary replicas only.
 */

export class WriteBack {
  readonly tracker: QuorumTracker;
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  readonly #record: Uint8Array;
  readonly #startedAt: Instant;
  /** A bitmask of the replicas to which the record was sent. */
  #sent = 0;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, record: Uint8Array, now: Instant) {
    // Every acknowledgment must come from a primary replica.
    const quorumSets = admitted.quorumSets?.map((quorumSet) => ({
      ...quorumSet,
      primaries: quorumSet.needed,
    }));
    this.tracker = writeTracker({ ...admitted, quorumSets, writePrimaries: admitted.writeNeeded });
    this.#env = env;
    this.#admitted = admitted;
    this.#record = record;
    this.#startedAt = now;
  }

  /**
   * `stored` is a bitmask of the replicas that store the record, and `answered` of all that
   * responded.
   */
  start(now: Instant, stored: number, answered: number): void {
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      const bit = 1 << replica;
      if ((stored & bit) !== 0) this.tracker.accept(replica);
      else if ((answered & bit) !== 0) this.#send(now, replica);
    }
  }

  /** Sends the record to all remaining replicas, for example because one is lost or slow. */
  sendToOthers(now: Instant): void {
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      const isUnsent = (this.tracker.counted & ~this.#sent & (1 << replica)) !== 0;
      if (isUnsent && this.tracker.isPending(replica)) {
        this.#send(now, replica);
      }
    }
  }

  onWriteAck(now: Instant, replica: number): void {
    this.#onReply(now, replica);
    this.tracker.accept(replica);
  }

  onRejected(now: Instant, replica: number): void {
    this.#onReply(now, replica);
    this.onLost(now, replica);
  }

  onLost(now: Instant, replica: number): void {
    if (replica >= this.tracker.replicaCount) return;
    this.tracker.reject(replica);
    if (!this.tracker.isMet) this.sendToOthers(now);
  }

  abandonPending(now: Instant): void {
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      if (!this.#isAwaited(replica)) continue;
      this.#env.liveness.onAbandoned(this.#admitted.writeReplicas[replica]!, now - this.#startedAt);
    }
  }

  /** Whether no write is pending. */
  get isComplete(): boolean {
    return (this.#sent & ~(this.tracker.acked | this.tracker.failed)) === 0;
  }

  #send(now: Instant, replica: number): void {
    const { id, epoch, gcEpoch, rowId, writeReplicas } = this.#admitted;
    const { self, effects, liveness, localReplica } = this.#env;
    const target = writeReplicas[replica]!;
    if (target !== self && !liveness.isConnected(target)) return this.onLost(now, replica);
    this.#sent |= 1 << replica;
    effects.emit({ kind: "read-written-back", key: rowId.key, target });
    if (target === self) {
      const rows = [{ key: rowId.key, delta: this.#record }];
      const rejection = localReplica.receiveRows(rowId.partition, rows, { to: self, id });
      if (rejection !== undefined) this.onLost(now, replica);
      return;
    }
    liveness.onRequestSent(target);
    const left = remainingMs(this.#admitted, now);
    effects.send(target, write(id, epoch, gcEpoch, left, rowId.key, this.#record));
  }

  #onReply(now: Instant, replica: number): void {
    if (!this.#isAwaited(replica)) return;
    this.#env.liveness.onResponse(this.#admitted.writeReplicas[replica]!, now - this.#startedAt);
  }

  #isAwaited(replica: number): boolean {
    const isSent = (this.#sent & (1 << replica)) !== 0;
    return isSent && this.tracker.isPending(replica) && !this.#isSelf(replica);
  }

  #isSelf(replica: number): boolean {
    return this.#admitted.writeReplicas[replica] === this.#env.self;
  }
}
