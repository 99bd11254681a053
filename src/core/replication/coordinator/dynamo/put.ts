/**
 * Coordinates every write to a Dynamo bucket. Writes differ only in their plan (`plan.ts`).
 *
 *     prepare ──R replicas responded──▶ plan ──changes──▶ commit ──W nodes stored them──▶ respond
 *        │  ▲                            │                  │  └─ too few can ─▶ OUTCOME_UNKNOWN
 *        │  └────────────────────────────│──── again ───────┘
 *        └─▶ QUORUM_NOT_MET              └─ no changes ─▶ respond
 *
 * Prepare brings the local rows up to date, the plan computes the changes from them, and commit
 * stores and replicates those as one atomic write. A plan runs again after a commit if a large
 * removal needs further writes, or if a put has missed a value.
 *
 * Once rows are sent, the write may become visible at any later time. Every failure from then on is
 * therefore reported as OUTCOME_UNKNOWN.
 */
import type { Instant } from "../../../base/instant.ts";
import { encodeRecord } from "../../../model/causality/record-codec.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import { type RowDelta } from "../../../protocol/messages.ts";
import { type Outcome, type Failed, failed } from "../../../protocol/outcomes.ts";
import type { CoordinatorEnv } from "../env.ts";
import { damagedRow, noVersion } from "../plans/local-rows.ts";
import { type AdmittedRequest, CoordinatorOperation } from "../operation.ts";
import { type PlannedWrite, type Commit, isVisible, type Plan } from "../plans/plan.ts";
import { PreparedKeys } from "../plans/prepare.ts";
import { connectedReplicas, QuorumWrite } from "./quorum-write.ts";
import { meetsBucketLevel } from "../routing/replica-set.ts";
import type { QuorumTracker } from "../quorum.ts";
import { type Key } from "../../../model/ring/key.ts";

/** A low estimate of the rate at which a healthy replica receives and stores a delta. */
const TRANSFER_BYTES_PER_MS = 16 * 1024;
const TIMED_OUT = "too few replicas acknowledged the write before the timeout";
const TTL_RULE = "a change of a TTL needs the write level of its bucket";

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
  /** Whether a replica has acknowledged the commit with a conflict. */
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
  resume(
    now: Instant,
    fast: { readonly acked: number; readonly relays: number; readonly hasResponded: boolean },
  ): void {
    if (fast.hasResponded) this.markResponded();
    this.#quorumWrite = new QuorumWrite(
      this.env,
      this.admitted,
      this.#progress.sent!.rows,
      this.admitted.startedAt,
    );
    this.#quorumWrite.resume(fast.acked, fast.relays);
    this.#awaitReplicas(now, this.admitted.startedAt);
  }

  proceed(now: Instant): void {
    if (this.hasResponded) return;
    // After a pause, a response can arrive before the timer. The client may have moved on by then.
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    this.admitted.timer.begin(now, "queue");
    const { env, keys, plan } = this;
    const isPrepared = keys.prepare(now, () => plan.reads(now, this));
    // Failing at once lets go of the keys, and so of the commit.
    if (!this.hasResponded && keys.hasUnstoredCommit) return this.#finish(now, unstoredCommit(env));
    if (!isPrepared) return;
    const result = plan.run(now, this);
    if (result === undefined) return;
    if (result.kind !== "commit") return this.#finish(now, result);
    const unreachable = this.#checkReachable() ?? this.#checkBucketLevel(result);
    if (unreachable !== undefined) this.#finish(now, unreachable);
    else this.#commit(now, result);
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

  onConflict(): void {
    this.#hasConflict = true;
  }

  override onWriteAck(now: Instant, replica: number): void {
    this.#quorumWrite?.onWriteAck(now, replica);
    this.#onResponse(now);
  }

  override onRejected(now: Instant, replica: number): void {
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
    if (this.#quorumWrite === undefined) {
      return this.#finish(now, this.keys.timeoutFailure());
    }
    if (!this.hasResponded) this.#unknown(now, TIMED_OUT);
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
    const stamp = this.env.journals.stampOf(now, this.admitted.startedAt);
    const isStored =
      writeReplicas.includes(self) &&
      localReplica.receiveRows(rowId.partition, rows, { to: self, id, stamp }) === undefined;
    this.#replicate(now, commit, rows, isStored);
  }

  #replicate(now: Instant, commit: Commit, rows: readonly RowDelta[], isStored: boolean): void {
    const { env, admitted } = this;
    this.#progress.sent = { commit, rows };
    admitted.timer.begin(now, "replicas");
    this.keys.onCommitted(commit.changes);
    const quorumWrite = new QuorumWrite(env, admitted, rows, admitted.startedAt);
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
    const { rows } = this.#progress.sent!;
    const transferMs = Math.floor(bytesOf(rows) / TRANSFER_BYTES_PER_MS);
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

  /**
   * Expiry goes on without members that are too few for the bucket's level, so they must not be the
   * only ones that know of a new TTL.
   */
  #needsBucketLevel({ changes }: Commit): boolean {
    const { operation } = this.admitted.request;
    if (operation === "put" || operation === "delete") return false;
    return changes.some(({ changesTtl }) => changesTtl);
  }

  #checkBucketLevel(commit: Commit): Failed | undefined {
    if (!this.#needsBucketLevel(commit)) return undefined;
    const { env, admitted } = this;
    if (meetsBucketLevel(env, admitted, connectedReplicas(env, admitted), -1)) return undefined;
    const detail = `${TTL_RULE}, and too few replicas are reachable; nothing was written`;
    return failed("QUORUM_NOT_MET", detail);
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
    const { commit } = progress.sent!;
    if (commit.isIsolated === true && !isVisible(env, admitted, tracker.acked)) {
      if (isVisible(env, admitted, ~tracker.failed)) return;
      const detail =
        `node ${env.self} could not store the transaction (for example, because of a full ` +
        "disk), and too few other replicas have stored it";
      return this.#unknown(now, detail);
    }
    const { acked, hinted, awaitingFallback } = tracker;
    if (this.#needsBucketLevel(commit) && !meetsBucketLevel(env, admitted, acked, hinted)) {
      if (meetsBucketLevel(env, admitted, ~tracker.failed, hinted | awaitingFallback)) return;
      return this.#unknown(now, `${TTL_RULE}, and too few replicas have stored the write`);
    }
    const acks = { admitted, failed: tracker.failed, hasConflict: this.#hasConflict };
    const result = commit.onQuorum(this.receipt(tracker, tracker.acked, 1), acks);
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
    const tracker = this.#quorumWrite?.tracker;
    const counts = { needed: this.admitted.writeNeeded, got: tracker?.got ?? 0 };
    this.respond(now, failed("OUTCOME_UNKNOWN", detail, counts));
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

function bytesOf(rows: readonly RowDelta[]): number {
  let bytes = 0;
  for (const { key, delta } of rows) bytes += key.length + delta.length;
  return bytes;
}
