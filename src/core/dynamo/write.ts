/**
 * The phases and timers around the steps of `put.ts`. The writes to a Dynamo bucket differ only in
 * their plan (`plans/plan.ts`).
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
import type { Instant } from "../base/instant.ts";
import { type CausalContext, EMPTY_CONTEXT, joinContexts } from "../model/causality/context.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import type { NodeId } from "../model/node-id.ts";
import type { RowDelta, RejectReason } from "../protocol/messages.ts";
import { type Outcome, type Failed, failed } from "../protocol/outcomes.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { damagedRow, noVersion } from "../plans/local-rows.ts";
import { type AdmittedRequest, CoordinatorOperation } from "../quorum/operation.ts";
import { type PlannedWrite, type Commit, type Plan } from "../plans/plan.ts";
import { PreparedKeys } from "../plans/prepare.ts";
import { WriteSender } from "./write-sender.ts";
import { meetsBucketLevel } from "../quorum/replica-set.ts";
import type { QuorumTracker } from "../quorum/quorum.ts";
import { type Key } from "../model/keys/key.ts";
import type { DynamoEnv } from "./env.ts";
import { DynamoRead } from "./get.ts";
import { isReadable } from "../plans/command-plan.ts";
import { connectedReplicas, reachableNodes } from "../quorum/fallback-selector.ts";

/** A low estimate of the rate at which a healthy replica receives and stores a delta. */
const TRANSFER_BYTES_PER_MS = 16 * 1024;
/**
 * A replica stores a commit in one turn, because no log could complete it after a crash. That turn
 * must be far shorter than the silence after which the node counts as failed.
 */
export const DYNAMO_ROWS_MAX = 10_240;
const TIMED_OUT = "too few replicas acknowledged the write before the timeout";
const TTL_RULE = "a change of a TTL needs as many replicas as the write level of its bucket";

/** The state that a write keeps when it restarts, for another commit or under a new layout. */
export interface WriteProgress {
  readonly plan: Plan;
  /** The commit that is being replicated, and its encoded rows. */
  sent: { readonly commit: Commit; readonly rows: readonly RowDelta[] } | undefined;
  /** Whether W nodes have stored an earlier commit of the request. */
  hasCommitted: boolean;
}

type Constructor = new (
  env: DynamoEnv,
  admitted: AdmittedRequest,
  progress: WriteProgress,
) => DynamoWrite;

export abstract class DynamoWrite extends CoordinatorOperation implements PlannedWrite {
  declare readonly env: DynamoEnv;
  readonly keys: PreparedKeys;
  protected readonly sender: WriteSender;
  protected readonly tracker: QuorumTracker;
  readonly #progress: WriteProgress;
  /** See `Acknowledgments.conflict`. */
  #conflict: CausalContext | undefined = undefined;
  /** The keys of a commit of several keys, once this node has failed to store it. */
  #unstoredKeys: readonly Key[] = [];

  constructor(env: DynamoEnv, admitted: AdmittedRequest, progress: WriteProgress) {
    super(env, admitted);
    this.#progress = progress;
    this.sender = new WriteSender(env, admitted);
    this.tracker = this.sender.tracker;
    const onReady = (now: Instant, failure: Failed | undefined): void => {
      if (failure === undefined) this.proceed(now);
      else this.finish(now, failure);
    };
    this.keys = new PreparedKeys(env, admitted, onReady, undefined, DynamoRead);
  }

  /** Runs the plan on the prepared keys, and commits its changes. */
  protected abstract write(now: Instant): void;
  /** `isStored` is false if the local rows lack the commit. */
  protected abstract replicate(
    now: Instant,
    commit: Commit,
    rows: readonly RowDelta[],
    isStored: boolean,
  ): void;
  /** Called every `fallbackDelayMs` while the commit has no quorum. */
  protected abstract onSlow(now: Instant): void;

  /** Whether a commit has been sent, so that the request cannot start again from the beginning. */
  get hasWritten(): boolean {
    return this.#progress.sent !== undefined || this.#progress.hasCommitted;
  }

  get plan(): Plan {
    return this.#progress.plan;
  }

  start(now: Instant): void {
    const { sent } = this.#progress;
    if (sent !== undefined) return this.#resend(now, sent.commit, sent.rows);
    const unreachable = this.plan.writes(this).length > 0 ? this.#checkNodes() : undefined;
    if (unreachable !== undefined) return this.finish(now, unreachable);
    this.proceed(now);
    if (this.isClosed || this.sender.isSent) return;
    this.env.deadlines.set(this.deadline, Math.max(now, this.keys.giveUpAt(now)));
  }

  /** Continues an overwrite that the fast path has stored and sent to all replicas. */
  resume(
    now: Instant,
    fast: { readonly acked: number; readonly relays: number; readonly hasResponded: boolean },
  ): void {
    if (fast.hasResponded) this.markResponded();
    this.sender.resume(this.#progress.sent!.rows, fast.acked, fast.relays);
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
    if (!this.hasResponded && keys.hasUnstoredCommit) return this.finish(now, unstoredCommit(env));
    if (isPrepared) this.write(now);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    if (!this.hasWritten) return undefined;
    return new (this.constructor as Constructor)(this.env, admitted, this.#progress);
  }

  override retire(now: Instant): void {
    super.retire(now);
    if (!this.hasWritten) this.plan.end?.(now, undefined);
  }

  onConflict(seen: CausalContext): void {
    const before = this.#conflict ?? seen;
    const isUnknown = before.length === 0 || seen.length === 0;
    this.#conflict = isUnknown ? EMPTY_CONTEXT : joinContexts(before, seen);
  }

  override onRejected(now: Instant, replica: number): void {
    if (!this.sender.isSent) return;
    const isSelf = this.admitted.writeReplicas[replica] === this.env.self;
    if (isSelf && !this.hasResponded) this.#onUnstored(this.#progress.sent!.commit);
    this.sender.onResponse(now, replica);
    this.onLost(now, replica);
  }

  override onPeerLost(now: Instant, peer: NodeId): void {
    const replica = this.admitted.writeReplicas.indexOf(peer);
    if (replica >= 0) this.sender.onLost(now, replica);
    super.onPeerLost(now, peer);
  }

  override hasFallback(node: NodeId): boolean {
    return this.sender.hasFallback(node);
  }

  onDeadline(now: Instant): void {
    const { env, sender, hasResponded } = this;
    if (!sender.isSent) return this.#onPrepareDeadline(now);
    const deadlineAt = hasResponded ? sender.lingersUntil : this.admitted.deadlineAt;
    if (now >= deadlineAt) {
      sender.hintUnacknowledged(now);
      return this.expire(now);
    }
    const retryAt = hasResponded ? deadlineAt : now + this.#fallbackDelayMs(now);
    env.deadlines.set(this.deadline, Math.min(retryAt, deadlineAt));
    if (hasResponded) this.linger(now, this.tracker.isComplete);
    else this.onSlow(now);
  }

  expire(now: Instant): void {
    if (!this.sender.isSent) return this.finish(now, this.keys.timeoutFailure());
    if (!this.hasResponded) this.respondUnknown(now, TIMED_OUT);
    this.sender.hintCurrentRows(now);
    this.close(now);
  }

  override stopWaiting(now: Instant): void {
    if (!this.isClosed && this.sender.isSent) this.sender.hintRemote(now);
    super.stopWaiting(now);
  }

  override get unacknowledged(): number {
    return this.sender.pending;
  }

  protected override get overdue(): number {
    const { tracker } = this;
    if (!this.sender.isSent || (tracker.isMet && tracker.hinted === 0)) return 0;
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
    this.sender.abandonPending(now);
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
    const nextAt = isLate ? Infinity : keys.deadlineAt;
    this.env.deadlines.set(this.deadline, Math.min(nextAt, admitted.deadlineAt));
    if (!isLate && keys.giveUp(now)) this.proceed(now);
  }

  /** This node must know its own dots. A delete has none, so the other replicas can store it. */
  protected onLocalRefusal(now: Instant, commit: Commit, reason: RejectReason): void {
    const { env } = this;
    if (commit.changes.some(({ isMinted }) => isMinted)) {
      return this.finish(now, reason === "damaged" ? damagedRow(env) : noVersion(env, false));
    }
    const rows = commit.changes.map(({ key, delta }) => ({ key, delta: encodeRecord(delta) }));
    this.replicate(now, commit, rows, false);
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
    this.replicate(now, commit, rows, isStored);
  }

  protected beginSending(now: Instant, commit: Commit, rows: readonly RowDelta[]): void {
    // The next plan can run before the disk's completion arrives.
    if (this.env.localReplica.wasRejected) this.#onUnstored(commit);
    this.#progress.sent = { commit, rows };
    this.admitted.timer.begin(now, "replicas");
    this.keys.onCommitted(commit.changes);
    this.sender.begin(now, rows);
  }

  protected endSending(now: Instant): void {
    this.sender.sendToOtherRegions();
    this.#awaitReplicas(now, now);
    this.plan.onCommitted?.(now);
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

  /** Fails a commit that is too large, or that the reachable nodes cannot complete. */
  protected checkCommit(commit: Commit): Failed | undefined {
    const got = commit.changes.length;
    if (got > DYNAMO_ROWS_MAX) {
      const detail =
        `the write changes ${got} rows, but the limit in a Dynamo bucket is ${DYNAMO_ROWS_MAX}; ` +
        "nothing was written, so split it into writes of up to 10,000 members or keys";
      return failed("VALUE_TOO_LARGE", detail, { needed: DYNAMO_ROWS_MAX, got });
    }
    return this.#checkNodes() ?? this.#checkRemoval(commit) ?? this.#checkBucketLevel(commit);
  }

  /** The steps of a large removal count no fallbacks (`plans/command-plan.ts`). */
  #checkRemoval({ isPartial }: Commit): Failed | undefined {
    const { env, admitted } = this;
    if (isPartial !== true || isReadable(admitted, connectedReplicas(env, admitted))) {
      return undefined;
    }
    const detail =
      "too few replicas are reachable to remove a large collection; nothing was written";
    return failed("QUORUM_NOT_MET", detail, { needed: admitted.readNeeded });
  }

  #checkNodes(): Failed | undefined {
    const needed = this.admitted.writeNeeded;
    const got = reachableNodes(this.env, this.admitted);
    if (got >= needed) return undefined;
    const detail = "too few nodes are reachable; nothing was written";
    return failed("QUORUM_NOT_MET", detail, { needed, got });
  }

  /**
   * Expiry goes on without members that are too few for the bucket's level, so they must not be the
   * only ones that know of a new TTL. Neither may a fallback: the replicas would remove the key at
   * its old time before the hint arrives.
   */
  #needsBucketLevel({ changes }: Commit): boolean {
    const { operation } = this.admitted.request;
    if (operation === "put" || operation === "delete") return false;
    return changes.some(({ changesTtl }) => changesTtl);
  }

  #checkBucketLevel(commit: Commit): Failed | undefined {
    if (!this.#needsBucketLevel(commit)) return undefined;
    const { env, admitted } = this;
    if (meetsBucketLevel(env, admitted, connectedReplicas(env, admitted))) return undefined;
    const detail = `${TTL_RULE}, and too few replicas are reachable; nothing was written`;
    return failed("QUORUM_NOT_MET", detail);
  }

  /** Called for each response from the one that completes W, until the request has its outcome. */
  protected onQuorum(now: Instant): void {
    const { env, admitted, tracker } = this;
    const progress = this.#progress;
    const { commit } = progress.sent!;
    if (this.#needsBucketLevel(commit) && !meetsBucketLevel(env, admitted, tracker.acked)) {
      if (meetsBucketLevel(env, admitted, ~tracker.failed)) return;
      return this.respondUnknown(now, `${TTL_RULE}, and too few replicas have stored the write`);
    }
    const acks = { admitted, failed: tracker.failed, conflict: this.#conflict };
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

  protected respondUnknown(now: Instant, detail: string): void {
    const counts = { needed: this.admitted.writeNeeded, got: this.tracker.got };
    this.respond(now, failed("OUTCOME_UNKNOWN", detail, counts));
  }

  protected finish(now: Instant, outcome: Outcome): void {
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
