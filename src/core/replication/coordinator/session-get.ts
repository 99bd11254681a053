/**
 * A read whose answer stays: whoever reads in a session after it ended sees at least as much.
 *
 *     gathering ──R owners proper answered──▶ a majority holds exactly that ──▶ answered
 *                                        └──▶ writing back ──a majority holds it──▶ answered
 *                                                 ├─ too few can hold it ──▶ QUORUM_NOT_MET
 *                                                 └─ deadline ──▶ QUORUM_NOT_MET
 *
 * An ordinary read may return what a single owner holds, and the next one may miss that owner. Here
 * the answer waits until a majority holds it: any later majority has one of them in it. (Mending
 * after the answer, as an ordinary read does, is too late: the next read may be quicker.)
 *
 * An owner that says that it holds the same may have it on its way to the disk still. What it says
 * stands as long as no owner stops; what is written back is durable.
 */
import type { Instant } from "../../base/instant.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { write, type RejectReason } from "../../protocol/messages.ts";
import { failed } from "../../protocol/outcomes.ts";
import type { CoordinatorEnv, EncodedRecord } from "./env.ts";
import { GetOperation } from "./get.ts";
import { type AdmittedRequest, remainingMs, writeTracker } from "./operation.ts";
import { type QuorumTracker, bitCount } from "./quorum.ts";

export class SessionGetOperation extends GetOperation {
  #writeBack: WriteBack | undefined = undefined;

  override onWriteAck(now: Instant, replica: number): void {
    this.#writeBack?.onWriteAck(now, replica);
    this.proceed(now);
  }

  /** One number stands for both questions: what is asked last is answered last. */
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
    const writeBack = (this.#writeBack ??= this.#startWriteBack(now));
    if (writeBack === undefined || this.hasResponded) return;
    const { tracker, record } = writeBack;
    if (tracker.isMet) this.succeed(now, record, tracker.acked);
    else if (tracker.isImpossible) this.fail(now, "too few owners can hold what was read");
  }

  protected override fail(now: Instant, detail: string): void {
    if (this.#writeBack === undefined) return super.fail(now, detail);
    const { needed, got } = this.#writeBack.tracker;
    this.respond(now, failed("QUORUM_NOT_MET", detail, { needed, got }));
  }

  protected override get isComplete(): boolean {
    return super.isComplete && (this.#writeBack?.isComplete ?? true);
  }

  /** Answers at once when there is nothing to write back. */
  #startWriteBack(now: Instant): WriteBack | undefined {
    const { quorumRead, env, admitted } = this;
    const merged = quorumRead.merged();
    const stored = quorumRead.upToDateMask();
    if (admitted.quorumSets === undefined && bitCount(stored) >= admitted.writeNeeded) {
      this.succeed(now, merged, stored);
      return undefined;
    }
    const writeBack = new WriteBack(env, admitted, merged, now);
    const { fallbackDelayMs } = env.config;
    env.deadlines.set(this.deadline, Math.min(now + fallbackDelayMs, admitted.deadlineAt));
    writeBack.start(now, stored, quorumRead.tracker.acked);
    // Who is to own it has not been asked, and must hold it too.
    if (admitted.quorumSets !== undefined) writeBack.sendToOthers(now);
    // Those are sent the record already; late answers are compared from now on.
    quorumRead.startReadRepair(now, quorumRead.tracker.acked);
    return writeBack;
  }
}

/**
 * The writing part of a session read: what it is about to return is brought to owners that lack it,
 * until enough hold it durably.
 *
 *     holds exactly that ──▶ counts
 *     has answered and lacks some ──write──▶ counts when it has written it
 *     all others ──write──▶ the same, once one of those is lost, refuses, or is slow
 *
 * It carries joined state and never a new dot, so it may arrive late, twice, or in vain. Nobody
 * stands in for an owner here: the next session read asks owners alone.
 */

export class WriteBack {
  readonly tracker: QuorumTracker;
  /** What the read returns: answers that come meanwhile add nothing to it. */
  readonly record: CausalRecord;
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  readonly #encoded: EncodedRecord;
  readonly #startedAt: Instant;
  /** Owners that were sent it, as bits. */
  #sent = 0;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, record: CausalRecord, now: Instant) {
    // As many owners proper as owners: nobody stands in.
    const quorumSets = admitted.quorumSets?.map((quorumSet) => ({
      ...quorumSet,
      primaries: quorumSet.needed,
    }));
    this.tracker = writeTracker({ ...admitted, quorumSets, writePrimaries: admitted.writeNeeded });
    this.record = record;
    this.#env = env;
    this.#admitted = admitted;
    this.#encoded = { record, bytes: encodeRecord(record) };
    this.#startedAt = now;
  }

  /** Masks of owners: those that hold exactly the record, and all that have answered the read. */
  start(now: Instant, stored: number, answered: number): void {
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      const bit = 1 << replica;
      if ((stored & bit) !== 0) this.tracker.accept(replica);
      else if ((answered & bit) !== 0) this.#send(now, replica);
    }
  }

  /** Somebody who was told is lost, or slow: everybody is told. */
  sendToOthers(now: Instant): void {
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      if ((this.#sent & (1 << replica)) === 0 && this.tracker.isPending(replica)) {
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
    this.tracker.reject(replica);
    if (!this.tracker.isMet) this.sendToOthers(now);
  }

  abandonPending(now: Instant): void {
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      if (!this.#isAwaited(replica)) continue;
      this.#env.liveness.onAbandoned(this.#admitted.writeReplicas[replica]!, now - this.#startedAt);
    }
  }

  /** Nobody who was told is still silent. */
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
      const rejection = localReplica.apply(rowId, this.#encoded, { to: self, id });
      if (rejection !== undefined) this.onLost(now, replica);
      return;
    }
    liveness.onRequestSent(target);
    const left = remainingMs(this.#admitted, now);
    effects.send(target, write(id, epoch, gcEpoch, left, rowId.key, this.#encoded.bytes));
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
