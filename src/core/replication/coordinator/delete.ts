/**
 * Coordinates a delete. Its delta covers the dots that it has seen and adds none, so concurrent
 * writes survive it.
 *
 *     with a context   ──▶ writing, like a put
 *     without one      ──▶ reading ──R replicas responded──▶ never written: respond
 *                                                        └──▶ writing a tombstone for the dots read
 *
 * A delete without a context means "delete the current value", so it first reads R replicas.
 * Relying on the local row alone would leave any value that this node has missed. It runs on the
 * preferred coordinator and also covers the values written there during the read, so a conditional
 * write is either deleted with the rest or finds the tombstone and conflicts.
 */
import type { Instant } from "../../base/instant.ts";
import { type CausalContext, contains } from "../../model/causality/context.ts";
import { resetsFor } from "../../model/causality/counter.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import { deleteDelta, EMPTY_RECORD, CausalRecord } from "../../model/causality/record.ts";
import { isDead } from "../../model/causality/register.ts";
import { hasMarker } from "../../model/crdt/data-type.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RejectReason } from "../../protocol/messages.ts";
import { type Outcome, failed } from "../../protocol/outcomes.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv } from "./env.ts";
import { RecordRead } from "./record-read.ts";
import { CoordinatorOperation, type AdmittedRequest } from "./operation.ts";
import { QuorumWrite } from "./quorum-write.ts";

export class DeleteOperation extends CoordinatorOperation {
  readonly #quorumRead: RecordRead;
  readonly #quorumWrite: QuorumWrite;
  #isWriting = false;
  #existed = false;
  #delta: CausalRecord = EMPTY_RECORD;
  /** Whether this continues a delete that started writing under an earlier layout. */
  readonly #isResumed: boolean;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, before?: DeleteOperation) {
    super(env, admitted);
    this.#quorumRead = new RecordRead(env, admitted);
    this.#quorumWrite = new QuorumWrite(env, admitted);
    this.#isResumed = before !== undefined;
    if (before === undefined) return;
    this.#delta = before.#delta;
    this.#existed = before.#existed;
  }

  start(now: Instant): void {
    const { admitted, env } = this;
    const reachable = QuorumWrite.reachable(env, admitted);
    if (reachable < admitted.writeNeeded && !this.#isResumed) {
      const counts = { needed: admitted.writeNeeded, got: reachable };
      const detail = "too few nodes are reachable; nothing was deleted";
      this.respond(now, failed("QUORUM_NOT_MET", detail, counts));
      return this.close(now);
    }
    if (this.#isResumed || admitted.context !== undefined) {
      const fallbackAt = now + env.config.fallbackDelayMs;
      env.deadlines.set(this.deadline, Math.min(fallbackAt, admitted.deadlineAt));
      return this.#writeTombstone(now, admitted.context ?? this.#delta.context);
    }
    env.deadlines.set(
      this.deadline,
      Math.min(now + env.config.speculativeReadDelayMs, admitted.deadlineAt),
    );
    this.#quorumRead.start(now);
    this.#proceed(now);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    return this.#isWriting ? new DeleteOperation(this.env, admitted, this) : undefined;
  }

  override onWriteAck(now: Instant, replica: number): void {
    this.#quorumWrite.onWriteAck(now, replica);
    this.#proceed(now);
  }

  override onDigestMatch(now: Instant, replica: number): void {
    this.#quorumRead.onDigestMatch(now, replica);
    this.#proceed(now);
  }

  override onReadResponse(now: Instant, replica: number, record: Uint8Array): void {
    this.#quorumRead.onReadResponse(now, replica, record);
    this.#proceed(now);
  }

  override onRejected(now: Instant, replica: number, reason: RejectReason): void {
    // Only reads are rejected as `refilling`.
    if (this.#isWriting && reason !== "refilling") this.#quorumWrite.onRejected(now, replica);
    else this.#quorumRead.onRejected(now, replica, reason);
    this.#proceed(now);
  }

  onLost(now: Instant, replica: number): void {
    if (this.#isWriting) this.#quorumWrite.onLost(now, replica);
    else this.#quorumRead.onLost(now, replica);
    this.#proceed(now);
  }

  override hasFallback(node: NodeId): boolean {
    return this.#isWriting
      ? this.#quorumWrite.hasFallback(node)
      : this.#quorumRead.hasFallback(node);
  }

  override onHintAck(now: Instant, node: NodeId): void {
    if (this.#isWriting) this.#quorumWrite.onHintAck(node);
    this.#proceed(now);
  }

  /** A late response to the read must not count as an acknowledgment of the tombstone. */
  override onHintReadResponse(now: Instant, node: NodeId, record: Uint8Array): void {
    if (!this.#isWriting) this.#quorumRead.onHintReadResponse(now, node, record);
    this.#proceed(now);
  }

  /** `not-owner` means that the fallback has no hint. It belongs to the read, which may be over. */
  override onFallbackRejected(now: Instant, node: NodeId, reason: RejectReason): void {
    if (this.#isWriting && reason === "not-owner") return;
    super.onFallbackRejected(now, node, reason);
  }

  override onFallbackLost(now: Instant, node: NodeId): void {
    if (this.#isWriting) this.#quorumWrite.onFallbackLost(now, node);
    else this.#quorumRead.onFallbackLost(now, node);
    this.#proceed(now);
  }

  onDeadline(now: Instant): void {
    const { startedAt } = this.admitted;
    const isLingering = this.hasResponded && this.#isWriting;
    const deadlineAt = isLingering ? this.#quorumWrite.lingersUntil : this.admitted.deadlineAt;
    if (now < deadlineAt) {
      const fallbackAt = startedAt + this.env.config.fallbackDelayMs;
      const isTimeForFallbacks = now >= fallbackAt;
      const retryAt = isTimeForFallbacks ? now + this.env.config.fallbackDelayMs : fallbackAt;
      const nextAt = this.hasResponded ? deadlineAt : Math.min(retryAt, deadlineAt);
      this.env.deadlines.set(this.deadline, nextAt);
      if (this.hasResponded) return;
      if (!this.#isWriting) this.#quorumRead.speculate(now);
      else if (isTimeForFallbacks) this.#quorumWrite.replaceUnresponsive(now);
      return this.#proceed(now);
    }
    if (this.#isWriting) this.#quorumWrite.hintUnacknowledged(now);
    this.expire(now);
  }

  expire(now: Instant): void {
    if (!this.hasResponded) {
      this.respond(now, this.#failure("too few replicas responded before the timeout"));
    }
    this.#quorumWrite.hintCurrentRows(now);
    this.close(now);
  }

  override abandon(now: Instant): void {
    if (this.#isWriting) return;
    this.respond(now, this.#failure("the client disconnected or canceled the request"));
    this.#proceed(now);
  }

  override stopWaiting(now: Instant): void {
    if (this.#isWriting && !this.isClosed) this.#quorumWrite.hintRemote(now);
    super.stopWaiting(now);
  }

  override get unacknowledged(): number {
    return this.#quorumWrite.pending;
  }

  protected override abandonPending(now: Instant): void {
    this.#quorumRead.abandonPending(now);
    this.#quorumWrite.abandonPending(now);
  }

  #proceed(now: Instant): void {
    if (this.isClosed) return;
    if (!this.hasResponded && !this.#isWriting) this.#proceedReading(now);
    if (!this.hasResponded && this.#isWriting) this.#proceedWriting(now);
    if (!this.hasResponded || this.isClosed) return;
    if (this.#isWriting) return this.linger(now, this.#quorumWrite.tracker.isComplete);
    if (this.#quorumRead.tracker.isImpossible && this.#quorumRead.isComplete) {
      this.#quorumRead.repairWithoutQuorum();
    }
    this.linger(now, this.#quorumRead.isComplete);
  }

  #proceedReading(now: Instant): void {
    const { tracker } = this.#quorumRead;
    if (tracker.isMet) {
      const merged = this.#observed();
      if (hasMarker(merged)) {
        const { env, admitted } = this;
        env.localReplica.repair(admitted.rowId, { record: merged, bytes: encodeRecord(merged) });
        return env.restartAsCollection(now, admitted.id);
      }
      // Write even over a tombstone: reading it somewhere does not mean that W replicas store it.
      if (merged.context.length > 0) return this.#writeTombstone(now, merged.context);
      this.respond(now, this.#deleted(this.#quorumRead.upToDateMask()));
    } else if (tracker.isImpossible) {
      this.respond(now, this.#failure(tracker.formatImpossibleRead()));
    }
  }

  #writeTombstone(now: Instant, covered: CausalContext): void {
    this.#isWriting = true;
    if (!this.#isResumed) this.#buildDelta(covered);
    const bytes = encodeRecord(this.#delta);
    this.#quorumWrite.storeLocal({ record: this.#delta, bytes });
    this.#quorumWrite.start(now, bytes);
    this.#proceed(now);
  }

  /** Builds the tombstone, and records whether it deletes a live value. */
  #buildDelta(covered: CausalContext): void {
    const { delta, existed } = tombstoneOf(this.#observed(), covered, this.env.wall.ms);
    this.#delta = delta;
    this.#existed = existed;
  }

  /** Returns the current local row, joined with the read responses if the delete has no context. */
  #observed(): CausalRecord {
    const { partition, key } = this.admitted.rowId;
    const row = this.env.localReplica.load(partition, key);
    const local = row === DAMAGED ? EMPTY_RECORD : row.record;
    return this.admitted.context === undefined ? this.#quorumRead.merged().join(local) : local;
  }

  #proceedWriting(now: Instant): void {
    const { tracker } = this.#quorumWrite;
    if (tracker.isMet) this.respond(now, this.#deleted(tracker.acked));
    else if (tracker.isImpossible) {
      this.respond(
        now,
        this.#failure(
          "too few replicas stored the write; the others disconnected or rejected it " +
            "(for example, because of a full disk)",
        ),
      );
    }
  }

  #deleted(stored: number): Outcome {
    const tracker = this.#isWriting ? this.#quorumWrite.tracker : this.#quorumRead.tracker;
    const context = this.seal(this.#delta.context);
    const receipt = this.receipt(tracker, stored, 0);
    return { kind: "deleted", existed: this.#existed, context, receipt };
  }

  #failure(detail: string): Outcome {
    if (!this.#isWriting) {
      return failed("QUORUM_NOT_MET", detail, this.#quorumRead.tracker.readFailureCounts);
    }
    const { needed, got } = this.#quorumWrite.tracker;
    return failed("OUTCOME_UNKNOWN", detail, { needed, got });
  }
}

/** Returns the delta that deletes the covered dots, and whether a live value is among them. */
export function tombstoneOf(
  observed: CausalRecord,
  covered: CausalContext,
  wallMs: number,
): { readonly delta: CausalRecord; readonly existed: boolean } {
  const deleted = observed.dots.filter((dot) => contains(covered, dot, dot.n));
  const existed = deleted.length > 0 && !isDead(new CausalRecord(covered, deleted), wallMs);
  return { delta: deleteDelta(covered, resetsFor(deleted)), existed };
}
