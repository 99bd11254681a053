/**
 * The timers and failures that all reads share: gets, queries and ranges.
 *
 *     reading ──R replicas responded──▶ responded: found │ not found ──last response──▶ closed
 *         │                                                  └─ late responses feed read repair
 *         ├─ slower than the replicas' p95 ──▶ hedge: query one more replica, budget permitting
 *         ├─ after speculativeReadDelayMs ──▶ query all other replicas
 *         ├─ too few replicas can still respond ──▶ QUORUM_NOT_MET, immediately
 *         └─ deadline ──▶ QUORUM_NOT_MET
 *
 * A hedge cuts the tail latency of a read whose replica has just paused. Hedges are limited by a
 * budget, and a busy node sends none.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { ReadResponse, RejectReason } from "../../protocol/messages.ts";
import { failed, type FailureCode } from "../../protocol/outcomes.ts";
import type { CoordinatorEnv, HeldKeys } from "../env.ts";
import type { Mergeable, QuorumRead } from "./quorum-read.ts";
import { PageRead } from "./range.ts";
import { CoordinatorOperation, type AdmittedRequest } from "../operation.ts";
import { formatNames } from "../../model/node-id.ts";

/** The minimum delay before a hedge, however fast the replicas normally are. */
const HEDGE_DELAY_MS_MIN = 1;
const REFILL_RETRY_MS = { min: 10, max: 200 };

export abstract class ReadOperation<T extends Mergeable<T>> extends CoordinatorOperation {
  protected readonly quorumRead: QuorumRead<T>;
  /** Whether a replica has reported chunks that its header does not show. */
  protected hasChunks = false;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, quorumRead: QuorumRead<T>) {
    super(env, admitted);
    this.quorumRead = quorumRead;
  }

  start(now: Instant): void {
    this.admitted.timer.begin(now, "replicas");
    this.env.hedges.deposit();
    this.quorumRead.start(now);
    this.#awaitReplicas(now);
    this.proceed(now);
  }

  override onDigestMatch(now: Instant, replica: number): void {
    this.quorumRead.onDigestMatch(now, replica);
    this.proceed(now);
  }

  override onReadResponse(now: Instant, replica: number, response: ReadResponse): void {
    this.hasChunks ||= response.hasChunks;
    this.quorumRead.onReadResponse(now, replica, response.record);
    this.proceed(now);
  }

  override onRejected(now: Instant, replica: number, reason: RejectReason): void {
    this.quorumRead.onRejected(now, replica, reason);
    if (reason === "refilling") this.#scheduleRefillRetry(now);
    this.proceed(now);
  }

  onLost(now: Instant, replica: number): void {
    this.quorumRead.onLost(now, replica);
    this.proceed(now);
  }

  override hasFallback(node: NodeId): boolean {
    return this.quorumRead.hasFallback(node);
  }

  override onHintReadResponse(now: Instant, node: NodeId, record: Uint8Array): void {
    this.quorumRead.onFallbackResponse(now, node, record);
    this.proceed(now);
  }

  override onFallbackLost(now: Instant, node: NodeId): void {
    this.quorumRead.onFallbackLost(now, node);
    this.proceed(now);
  }

  onDeadline(now: Instant): void {
    const { deadlineAt } = this.admitted;
    if (now < deadlineAt && this.hasResponded) {
      return this.env.deadlines.set(this.deadline, deadlineAt);
    }
    if (now < deadlineAt) return this.onSpeculationDue(now);
    this.expire(now);
  }

  expire(now: Instant): void {
    const detail = this.quorumRead.isWaitingForRefill
      ? "too few replicas have this key's data, because some are still refilling; retry later"
      : "too few replicas responded before the timeout";
    if (!this.hasResponded) this.fail(now, detail);
    this.close(now);
  }

  override abandon(now: Instant): void {
    this.fail(now, "the client disconnected or canceled the request");
    this.proceed(now);
  }

  /** The responses to the read of a range may have any of its keys. */
  override get heldKeys(): HeldKeys["keys"] {
    return this.quorumRead instanceof PageRead ? undefined : super.heldKeys;
  }

  protected override get overdue(): number {
    return this.quorumRead.overdue;
  }

  protected override abandonPending(now: Instant): void {
    this.quorumRead.abandonPending(now);
  }

  /** Handles slow replicas: first sends a hedge, and later queries all remaining replicas. */
  protected onSpeculationDue(now: Instant): void {
    const { env, admitted } = this;
    const speculateAt = admitted.startedAt + env.config.speculativeReadDelayMs;
    const isTimeForAll = now >= speculateAt;
    const nextAt = isTimeForAll ? admitted.deadlineAt : Math.min(speculateAt, admitted.deadlineAt);
    env.deadlines.set(this.deadline, nextAt);
    if (isTimeForAll || this.quorumRead.isWaitingForRefill) {
      this.quorumRead.speculate(now);
      this.#scheduleRefillRetry(now);
      this.proceed(now);
    } else if (!env.isBusy) this.quorumRead.hedge(now);
  }

  /** The delay grows with the time already spent, because a new cluster is complete within ms. */
  #scheduleRefillRetry(now: Instant): void {
    if (this.hasResponded || !this.quorumRead.isWaitingForRefill) return;
    const { startedAt, deadlineAt } = this.admitted;
    const delayMs = Math.min(Math.max(now - startedAt, REFILL_RETRY_MS.min), REFILL_RETRY_MS.max);
    this.env.deadlines.set(this.deadline, Math.min(now + delayMs, deadlineAt));
  }

  protected proceed(now: Instant): void {
    const { tracker } = this.quorumRead;
    if (!this.hasResponded) {
      if (tracker.isMet) this.onQuorum(now);
      else if (tracker.isImpossible) this.#failImpossible(now);
    }
    if (!this.hasResponded) return;
    if (tracker.isImpossible && this.quorumRead.isComplete) this.quorumRead.repairWithoutQuorum();
    this.linger(now, this.isComplete);
  }

  #failImpossible(now: Instant): void {
    const { tracker, damagedReplicas } = this.quorumRead;
    if (damagedReplicas.length === 0) return this.fail(now, tracker.formatImpossibleRead());
    const damage = `this key is damaged on the disk of ${formatNames(damagedReplicas.toSorted())}`;
    const isCause = tracker.replicaCount - damagedReplicas.length < tracker.needed;
    if (isCause) this.fail(now, damage, "DAMAGED");
    else this.fail(now, `${tracker.formatImpossibleRead()}, and ${damage}`);
  }

  /** Called once the read quorum is met. */
  protected onQuorum(now: Instant): void {
    this.succeed(now, this.quorumRead.merged(), this.quorumRead.upToDateMask());
  }

  protected get isComplete(): boolean {
    return this.quorumRead.isComplete;
  }

  /** `stored` is a bitmask of the replicas that store exactly this result. */
  protected abstract succeed(now: Instant, merged: T, stored: number): void;

  protected fail(now: Instant, detail: string, code: FailureCode = "QUORUM_NOT_MET"): void {
    const counts = code === "DAMAGED" ? {} : this.quorumRead.tracker.readFailureCounts;
    this.respond(now, failed(code, detail, counts));
  }

  /** Sets the time of the first hedge or speculative read. */
  #awaitReplicas(now: Instant): void {
    const { config, hedges, deadlines } = this.env;
    const p95Ms = hedges.isDisabled ? Infinity : this.quorumRead.pendingP95Ms();
    const delayMs = Math.min(Math.max(p95Ms, HEDGE_DELAY_MS_MIN), config.speculativeReadDelayMs);
    deadlines.set(this.deadline, Math.max(now, Math.min(now + delayMs, this.admitted.deadlineAt)));
  }
}
