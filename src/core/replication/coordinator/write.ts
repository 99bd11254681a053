/**
 * Coordinates every write outside linearizable buckets. Writes differ only in their plan
 * (`plan.ts`).
 *
 *     prepare ──R replicas responded──▶ plan ──changes──▶ commit ──W nodes stored them──▶ respond
 *        │  ▲                            │                  │  └─ too few can ─▶ OUTCOME_UNKNOWN
 *        │  └────────────────────────────│──── again ───────┘
 *        └─▶ QUORUM_NOT_MET              └─ no changes ─▶ respond
 *
 * Prepare brings the local rows up to date, the plan computes the changes from them, and commit
 * stores and replicates those as one atomic write. A plan runs again after a commit if a replica
 * has reported a conflict with an overwrite, or if a large removal needs further writes.
 *
 * Once rows are sent, the write may become visible at any later time. Every failure from then on is
 * therefore reported as OUTCOME_UNKNOWN.
 */
import type { Instant } from "../../base/instant.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RowDelta, RejectReason } from "../../protocol/messages.ts";
import { type Outcome, type Failed, failed } from "../../protocol/outcomes.ts";
import type { CoordinatorEnv } from "./env.ts";
import { damagedRow, noVersion } from "./local-rows.ts";
import { type AdmittedRequest, CoordinatorOperation } from "./operation.ts";
import type { PlannedWrite, Commit, Plan } from "./plan.ts";
import { PreparedKeys } from "./prepare.ts";
import { QuorumWrite } from "./quorum-write.ts";
import type { QuorumTracker } from "./quorum.ts";
import type { Key } from "../../model/ring/key.ts";

/** A low estimate of the rate at which a healthy replica receives and stores a delta. */
const TRANSFER_BYTES_PER_MS = 16 * 1024;

/** The state that a write keeps when it restarts, for another commit or under a new layout. */
export interface WriteProgress {
  readonly plan: Plan;
  /** The commit that is being replicated, and its encoded rows. */
  sent: { readonly commit: Commit; readonly rows: readonly RowDelta[] } | undefined;
  /** Whether W nodes have stored an earlier commit of the request. */
  hasCommitted: boolean;
}

export class WriteOperation extends CoordinatorOperation implements PlannedWrite {
  readonly keys: PreparedKeys;
  readonly #progress: WriteProgress;
  /** Set in the commit phase. */
  #quorumWrite: QuorumWrite | undefined = undefined;
  #hasConflict = false;
  /** The keys of a commit of several keys, once this node has failed to store it. */
  #unstoredKeys: readonly Key[] = [];

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, progress: WriteProgress) {
    super(env, admitted);
    this.#progress = progress;
    this.keys = new PreparedKeys(env, admitted, (now, failure) => {
      if (failure === undefined) this.proceed(now);
      else this.#finish(now, failure);
    });
  }

  get plan(): Plan {
    return this.#progress.plan;
  }

  start(now: Instant): void {
    const { sent } = this.#progress;
    if (sent !== undefined) return this.#resend(now, sent.commit, sent.rows);
    const unreachable = this.plan.writes(this).length > 0 ? this.#checkReachable() : undefined;
    if (unreachable !== undefined) return this.#finish(now, unreachable);
    this.proceed(now);
    if (this.isClosed || this.#quorumWrite !== undefined) return;
    this.env.deadlines.set(this.deadline, Math.max(now, this.keys.giveUpAt(now)));
  }

  /** Continues an overwrite that the fast path has stored and sent to all replicas. */
  resume(now: Instant, acked: number, relays: number, hasResponded: boolean): void {
    if (hasResponded) this.markResponded();
    const { commit, rows } = this.#progress.sent!;
    this.#quorumWrite = new QuorumWrite(this.env, this.admitted, rows, commit.isOverwrite === true);
    this.#quorumWrite.resume(acked, relays);
    this.#awaitReplicas(now, this.admitted.startedAt);
  }

  proceed(now: Instant): void {
    if (this.hasResponded) return;
    // After a pause, a response can arrive before the timer. The client may have moved on by then.
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    this.admitted.timer.begin(now, "queue");
    const { plan } = this.#progress;
    const isPrepared = this.keys.prepare(now, () => plan.reads(now, this));
    // Failing at once lets go of the keys, and so of the commit.
    if (!this.hasResponded && this.keys.hasUnstoredCommit) {
      return this.#finish(now, unstoredCommit(this.env));
    }
    if (!isPrepared) return;
    const mayWait = this.admitted.request.operation !== "put" && !this.#progress.hasCommitted;
    if (mayWait && this.keys.awaitOverwrite(now, (at) => this.proceed(at))) return;
    const result = plan.run(now, this);
    // The changes of a commit log may never be chosen, and their dots are not in the rows yet.
    if (result !== undefined && this.keys.hasPending) {
      return this.#finish(now, pendingCommit(this.env));
    }
    if (result === undefined) return;
    if (result.kind === "commit") this.#commit(now, result);
    else this.#finish(now, result);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    const { sent, hasCommitted } = this.#progress;
    if (sent === undefined && !hasCommitted) return undefined;
    return new WriteOperation(this.env, admitted, this.#progress);
  }

  override retire(now: Instant): void {
    const { plan, sent, hasCommitted } = this.#progress;
    super.retire(now);
    if (sent === undefined && !hasCommitted) plan.end?.(now, undefined);
  }

  override onWriteAck(now: Instant, replica: number): void {
    this.#quorumWrite?.onWriteAck(now, replica);
    this.#onResponse(now);
  }

  override onWriteConflict(now: Instant, replica: number): void {
    // A replica that does not count, such as one in another region, may have concurrent writes.
    const counted = this.#quorumWrite?.tracker.counted ?? 0;
    if ((counted & (1 << replica)) !== 0) this.#hasConflict = true;
    this.onWriteAck(now, replica);
  }

  override onRejected(now: Instant, replica: number, _reason: RejectReason): void {
    const commit = this.#progress.sent?.commit;
    const isSelf = this.admitted.writeReplicas[replica] === this.env.self;
    if (isSelf && !this.hasResponded && commit !== undefined) this.#onUnstored(commit);
    this.#quorumWrite?.onRejected(now, replica);
    this.#onResponse(now);
  }

  onLost(now: Instant, replica: number): void {
    this.#quorumWrite?.onLost(now, replica);
    this.#onResponse(now);
  }

  override hasFallback(node: NodeId): boolean {
    return this.#quorumWrite?.hasFallback(node) === true;
  }

  override onHintAck(now: Instant, node: NodeId): void {
    this.#quorumWrite!.onHintAck(node);
    this.#onResponse(now);
  }

  override onFallbackLost(now: Instant, node: NodeId): void {
    this.#quorumWrite!.onFallbackLost(now, node);
    this.#onResponse(now);
  }

  onDeadline(now: Instant): void {
    const quorumWrite = this.#quorumWrite;
    if (quorumWrite === undefined) return this.#onPrepareDeadline(now);
    const deadlineAt = this.hasResponded ? quorumWrite.lingersUntil : this.admitted.deadlineAt;
    if (now < deadlineAt) {
      const retryAt = this.hasResponded ? deadlineAt : now + this.#fallbackDelayMs(now);
      this.env.deadlines.set(this.deadline, Math.min(retryAt, deadlineAt));
      if (!this.hasResponded) quorumWrite.replaceUnresponsive(now);
      return this.#onResponse(now);
    }
    quorumWrite.hintUnacknowledged(now);
    this.expire(now);
  }

  expire(now: Instant): void {
    if (this.#quorumWrite === undefined) return this.#finish(now, this.keys.timeoutFailure());
    if (!this.hasResponded) {
      this.#unknown(now, "too few replicas acknowledged the write before the timeout");
    }
    this.#quorumWrite.hintCurrentRows(now);
    this.close(now);
  }

  override stopWaiting(now: Instant): void {
    if (!this.isClosed) this.#quorumWrite?.hintRemote(now);
    super.stopWaiting(now);
  }

  override get unacknowledged(): number {
    return this.#quorumWrite?.pending ?? 0;
  }

  protected override get overdue(): number {
    const tracker = this.#quorumWrite?.tracker;
    if (tracker === undefined || (tracker.isMet && tracker.hinted === 0)) return 0;
    return tracker.counted & ~(tracker.acked | tracker.failed);
  }

  /** Ends a write that cannot restart under a new layout, and returns the failure to report. */
  abort(now: Instant, failure: Failed): Failed {
    const isSent = this.#progress.sent !== undefined;
    return this.#end(now, isSent ? { ...failure, code: "OUTCOME_UNKNOWN" } : failure) as Failed;
  }

  protected override respond(now: Instant, outcome: Outcome): void {
    super.respond(now, this.#end(now, outcome));
  }

  protected override abandonPending(now: Instant): void {
    this.keys.close(now);
    this.#quorumWrite?.abandonPending(now);
  }

  #end(now: Instant, outcome: Outcome): Outcome {
    const { plan, hasCommitted } = this.#progress;
    plan.end?.(now, outcome);
    if (outcome.kind !== "failed") return outcome;
    if (hasCommitted) {
      const detail = `the write was stored but not completed, so repeat it: ${outcome.detail}`;
      return failed("OUTCOME_UNKNOWN", detail, outcome);
    }
    if (outcome.code !== "OVERLOADED" || plan.isIsolated !== true) return outcome;
    // `needed` keeps a forwarder from trying a second coordinator, which would not be isolated.
    return { ...outcome, needed: outcome.needed || 1 };
  }

  /** An open read fails by itself, with a more exact reason than this operation has. */
  #onPrepareDeadline(now: Instant): void {
    const { keys, admitted } = this;
    const isLate = now >= keys.deadlineAt;
    if (now >= admitted.deadlineAt || (isLate && !keys.isReading)) return this.expire(now);
    this.env.deadlines.set(this.deadline, isLate ? admitted.deadlineAt : keys.deadlineAt);
    if (!isLate && keys.giveUp(now)) this.proceed(now);
  }

  #commit(now: Instant, commit: Commit): void {
    const unreachable = this.#checkReachable();
    if (unreachable !== undefined) return this.#finish(now, unreachable);
    const { env, admitted } = this;
    const { changes } = commit;
    const waiter = { to: env.self, id: admitted.id };
    const stored = env.localReplica.storeRows(admitted.rowId.partition, changes, waiter);
    if (typeof stored !== "string") {
      // The next plan can run before the disk's completion arrives.
      if (env.localReplica.wasRejected) this.#onUnstored(commit);
      return this.#replicate(now, commit, stored, true);
    }
    // This node must know its own dots. A delete has none, so the other replicas can store it.
    if (changes.some(({ isMinted }) => isMinted)) {
      return this.#finish(now, stored === "damaged" ? damagedRow(env) : noVersion(env, false));
    }
    const rows = changes.map(({ key, delta }) => ({ key, delta: encodeRecord(delta) }));
    this.#replicate(now, commit, rows, false);
  }

  #onUnstored({ keys = [] }: Commit): void {
    if (keys.length < 2 || this.#unstoredKeys.length > 0) return;
    this.keys.countUnstored((this.#unstoredKeys = keys), 1);
  }

  /** Sends the rows again without checking limits, because replicas may already have their dots. */
  #resend(now: Instant, commit: Commit, rows: readonly RowDelta[]): void {
    const { localReplica, self } = this.env;
    const { rowId, id, writeReplicas } = this.admitted;
    const isStored =
      writeReplicas.includes(self) &&
      localReplica.receiveRows(rowId.partition, rows, { to: self, id }) === undefined;
    this.#replicate(now, commit, rows, isStored);
  }

  #replicate(now: Instant, commit: Commit, rows: readonly RowDelta[], isStored: boolean): void {
    const { env, admitted } = this;
    admitted.timer.begin(now, "replicas");
    this.#progress.sent = { commit, rows };
    this.keys.onCommitted(commit.changes);
    const quorumWrite = new QuorumWrite(env, admitted, rows, commit.isOverwrite === true);
    this.#quorumWrite = quorumWrite;
    const self = admitted.writeReplicas.indexOf(env.self);
    if (!isStored && self >= 0) quorumWrite.tracker.reject(self);
    quorumWrite.start(now);
    this.#awaitReplicas(now, now);
    this.plan.onCommitted?.(now);
    this.#onResponse(now);
  }

  /** Sets the time at which replicas that have not responded since `sentAt` get fallbacks. */
  #awaitReplicas(now: Instant, sentAt: Instant): void {
    const fallbackAt = Math.min(sentAt + this.#fallbackDelayMs(sentAt), this.admitted.deadlineAt);
    this.env.deadlines.set(this.deadline, Math.max(now, fallbackAt));
  }

  /**
   * A replica needs longer for a large delta, and hints would then only multiply the work. The
   * extra wait leaves at least half of the remaining time to the fallbacks.
   */
  #fallbackDelayMs(now: Instant): number {
    const { fallbackDelayMs } = this.env.config;
    const transferMs = Math.floor(this.#quorumWrite!.bytes / TRANSFER_BYTES_PER_MS);
    const halfMs = (this.admitted.deadlineAt - now) / 2;
    return Math.max(fallbackDelayMs, Math.min(fallbackDelayMs + transferMs, halfMs));
  }

  #checkReachable(): Failed | undefined {
    const needed = this.admitted.writeNeeded;
    const got = QuorumWrite.reachable(this.env, this.admitted);
    if (got >= needed) return undefined;
    const detail = "too few nodes are reachable; nothing was written";
    return failed("QUORUM_NOT_MET", detail, { needed, got });
  }

  #onResponse(now: Instant): void {
    const tracker = this.#quorumWrite?.tracker;
    if (tracker === undefined) return;
    if (!this.hasResponded && tracker.isMet) this.#onQuorum(now, tracker);
    else if (!this.hasResponded && tracker.isImpossible) {
      this.#unknown(
        now,
        "too few replicas stored the write; the others disconnected or rejected it (for " +
          "example, because of a full disk)",
      );
    }
    if (this.hasResponded) this.linger(now, tracker.isComplete);
  }

  #onQuorum(now: Instant, tracker: QuorumTracker): void {
    const { env, admitted } = this;
    const progress = this.#progress;
    const acks = { admitted, failed: tracker.failed, hasConflict: this.#hasConflict };
    const result = progress.sent!.commit.onQuorum(this.receipt(tracker, tracker.acked, 1), acks);
    if (result === undefined) return;
    this.keys.countUnstored(this.#unstoredKeys, -1);
    if (result !== "again") return this.respond(now, result);
    progress.sent = undefined;
    progress.hasCommitted = true;
    // Each commit has its own deadline, so that a large removal ends even if its client has left.
    const timeoutMs = Math.max(
      admitted.deadlineAt - admitted.startedAt,
      env.config.requestTimeoutMs,
    );
    const times = { startedAt: now, runsAt: now, deadlineAt: now + timeoutMs };
    env.restart(now, admitted.id, { ...times, gcEpoch: env.gcEpoch() });
  }

  #unknown(now: Instant, detail: string): void {
    const { needed, got } = this.#quorumWrite!.tracker;
    this.respond(now, failed("OUTCOME_UNKNOWN", detail, { needed, got }));
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

function unstoredCommit({ self }: CoordinatorEnv): Failed {
  const detail =
    `node ${self} could not store an earlier transaction on this key; nothing was written, so ` +
    "retry, and check whether its disk or memory is full";
  return failed("OVERLOADED", detail, { needed: 1, retryAfterMs: 50 });
}

function pendingCommit({ self }: CoordinatorEnv): Failed {
  const detail =
    `node ${self} is committing a linearizable write of this key; nothing was written, so retry, ` +
    "and use one mode for all requests of a bucket";
  return failed("OVERLOADED", detail, { retryAfterMs: 50 });
}
