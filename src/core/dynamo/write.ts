/**
 * A write that needs a plan (`plans/plan.ts`): a delete, a mutation, a batch, a script, or a put
 * that depends on more than the local row. The plan creates the versions, and `put.ts` has the
 * steps that replicate them.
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
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { decodeRecord, encodeRecord } from "../model/causality/record-codec.ts";
import type { Key } from "../model/keys/key.ts";
import { isReadable } from "../plans/command-plan.ts";
import { damagedRow, noVersion } from "../plans/local-rows.ts";
import type { Commit, Plan, PlannedWrite } from "../plans/plan.ts";
import { PreparedKeys } from "../plans/prepare.ts";
import { ValuePlan } from "../plans/value-plan.ts";
import { inlineFirst, rowsOf, type WrittenRows } from "../protocol/messages.ts";
import { type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { connectedReplicas } from "../quorum/fallback-selector.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { meetsBucketLevel } from "../quorum/replica-set.ts";
import type { DynamoEnv } from "./env.ts";
import { DynamoRead } from "./get.ts";
import { incomplete, PutOperation } from "./put.ts";

/**
 * A replica stores a commit in one turn, because no log could complete it after a crash. That turn
 * must be far shorter than the silence after which the node counts as failed.
 */
export const DYNAMO_ROWS_MAX = 10_240;
const TTL_RULE = "a change of a TTL needs as many replicas as the write level of its bucket";

/** The state that a write keeps when it restarts, for another commit or under a new layout. */
export interface WriteProgress {
  readonly plan: Plan;
  /** The commit that is being replicated, and its encoded rows. */
  sent: { readonly commit: Commit; readonly rows: WrittenRows } | undefined;
  /** Whether W nodes have stored an earlier commit of the request. */
  hasCommitted: boolean;
}

/** Whether a write does more than replace the local row. `plans/value-plan.ts` has the reasons. */
export function needsPlan(env: DynamoEnv, admitted: AdmittedRequest): boolean {
  const { request, rules, rowId, context } = admitted;
  // Rule D5: A put without a plan replaces the whole local row, whether its client has seen it or
  // not.
  if (request.operation !== "put" || context !== undefined || rules.keepsSiblings) return true;
  if (request.value.length > env.config.recordBytesMax) return true;
  if (env.sizeLimits.of(rowId.key) !== undefined) return true;
  return env.openKeys.has(rowId.key) || env.isRefilling(rowId.partition);
}

export class WriteOperation extends PutOperation implements PlannedWrite {
  readonly keys: PreparedKeys;
  readonly #progress: WriteProgress;
  /** The keys of a commit of several keys, once this node has failed to store it. */
  #unstoredKeys: readonly Key[] = [];

  constructor(env: DynamoEnv, admitted: AdmittedRequest, progress: WriteProgress) {
    super(env, admitted);
    this.#progress = progress;
    const onReady = (now: Instant, failure: Failed | undefined): void => {
      if (failure === undefined) this.proceed(now);
      else this.finish(now, failure);
    };
    this.keys = new PreparedKeys(env, admitted, onReady, undefined, DynamoRead);
  }

  /** Returns the operation that goes on after the restart of one that has written. */
  static continuing(before: PutOperation, admitted: AdmittedRequest): WriteOperation {
    assert(admitted.id !== before.admitted.id, "request {} restarts under its old ID", admitted.id);
    const progress = before instanceof WriteOperation ? before.#progress : progressOf(before);
    return new WriteOperation(before.env, admitted, progress);
  }

  override get hasWritten(): boolean {
    return this.#progress.sent !== undefined || this.#progress.hasCommitted;
  }

  get plan(): Plan {
    return this.#progress.plan;
  }

  get #connected(): number {
    return connectedReplicas(this.env, this.admitted);
  }

  override start(now: Instant): void {
    const { sent } = this.#progress;
    // Rule D20: A second run of the plan would apply the write twice, under another dot.
    if (sent !== undefined) return this.#resend(now, sent.commit, sent.rows);
    const unreachable =
      this.plan.writes(this).length > 0 ? this.checkNodes(this.#connected) : undefined;
    if (unreachable !== undefined) return this.finish(now, unreachable);
    this.proceed(now);
    if (this.isClosed || this.sender.isSent) return;
    this.env.deadlines.set(this.deadline, Math.max(now, this.keys.giveUpAt(now)));
  }

  proceed(now: Instant): void {
    if (this.hasResponded) return;
    // Rule D24: After a pause, a response can arrive before the timer. The client may have moved on
    // by then.
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    this.admitted.timer.begin(now, "queue");
    const { env, keys, plan } = this;
    const isPrepared = keys.prepare(now, () => plan.reads(now, this));
    // Rule D23: This write could make that commit permanent for one of its keys alone. Failing at
    // once lets go of the keys, and so of the commit.
    if (!this.hasResponded && keys.hasUnstoredCommit) return this.finish(now, unstoredCommit(env));
    if (isPrepared) this.#runPlan(now);
  }

  /** The plan is step 1 of this write. */
  #runPlan(now: Instant): void {
    const commit = this.plan.run(now, this);
    if (commit === undefined) return;
    if (commit.kind !== "commit") return this.finish(now, commit);
    const problem = this.#checkCommit(commit);
    if (problem !== undefined) return this.finish(now, problem);
    const rows = this.store(commit.changes);
    if (typeof rows === "string") this.#onLocalRefusal(now, commit, rows);
    else this.#send(now, commit, rows, true);
  }

  #onLocalRefusal(now: Instant, commit: Commit, reason: string): void {
    const { env } = this;
    // Rule D4: This node must know its own dots. A delete has none, so the other replicas can store
    // it.
    if (commit.changes.some(({ isMinted }) => isMinted)) {
      return this.finish(now, reason === "damaged" ? damagedRow(env) : noVersion(env, false));
    }
    const rows = commit.changes.map(({ key, delta }) => ({ key, delta: encodeRecord(delta) }));
    this.#send(now, commit, inlineFirst(rows), false);
  }

  /** Sends the rows again without checking limits, because replicas may already have their dots. */
  #resend(now: Instant, commit: Commit, rows: WrittenRows): void {
    const { localReplica, self } = this.env;
    const { rowId, id, writeReplicas } = this.admitted;
    const stamp = this.env.journals.stampOf(now, this.admitted.startedAt);
    const isStored =
      writeReplicas.includes(self) &&
      localReplica.receiveRows(rowId.partition, rowsOf(rows), { to: self, id, stamp }) ===
        undefined;
    this.#send(now, commit, rows, isStored);
  }

  /** `isStored` is false if the local rows lack the commit. */
  #send(now: Instant, commit: Commit, rows: WrittenRows, isStored: boolean): void {
    const { env, admitted } = this;
    // The next plan can run before the disk's completion arrives.
    if (!isStored || env.localReplica.wasRejected) this.#onUnstored(commit);
    this.#progress.sent = { commit, rows };
    this.keys.onCommitted(commit.changes);
    const self = isStored ? -1 : admitted.writeReplicas.indexOf(env.self);
    if (self >= 0) this.sender.tracker.reject(self);
    this.sender.begin(now, rows);
    this.replicate(now, this.#connected);
    this.plan.onCommitted?.(now);
    this.decide(now);
  }

  /** Called for each response from the one that completes W, until the request has its outcome. */
  protected override onQuorum(now: Instant): void {
    const { env, admitted } = this;
    const { tracker } = this.sender;
    const progress = this.#progress;
    const { commit } = progress.sent!;
    // Rule D22: The other replicas would remove the key at its old time.
    if (this.#needsBucketLevel(commit) && !meetsBucketLevel(env, admitted, tracker.acked)) {
      if (meetsBucketLevel(env, admitted, ~tracker.failed)) return;
      return this.respondUnknown(now, `${TTL_RULE}, and too few replicas have stored the write`);
    }
    const acks = { admitted, failed: tracker.failed, conflict: this.conflict };
    const result = commit.onQuorum(this.receipt(tracker, tracker.acked, 1), acks);
    if (result === undefined) return;
    this.keys.countUnstored(this.#unstoredKeys, -1);
    if (result !== "again") return this.respond(now, result);
    progress.sent = undefined;
    progress.hasCommitted = true;
    this.writeAgain(now);
  }

  override onRejected(now: Instant, replica: number): void {
    const isSelf = this.admitted.writeReplicas[replica] === this.env.self;
    if (isSelf && this.sender.isSent && !this.hasResponded) {
      this.#onUnstored(this.#progress.sent!.commit);
    }
    super.onRejected(now, replica);
  }

  #onUnstored({ keys = [] }: Commit): void {
    if (keys.length < 2 || this.#unstoredKeys.length > 0) return;
    this.keys.countUnstored((this.#unstoredKeys = keys), 1);
  }

  /** An open read fails by itself, with a more exact reason than this operation has. */
  override onDeadline(now: Instant): void {
    if (this.sender.isSent) return super.onDeadline(now);
    const { keys, admitted } = this;
    const isLate = now >= keys.deadlineAt;
    if (now >= admitted.deadlineAt || (isLate && !keys.isReading)) return this.expire(now);
    const nextAt = isLate ? Infinity : keys.deadlineAt;
    this.env.deadlines.set(this.deadline, Math.min(nextAt, admitted.deadlineAt));
    if (!isLate && keys.giveUp(now)) this.proceed(now);
  }

  override expire(now: Instant): void {
    if (this.sender.isSent) super.expire(now);
    else this.finish(now, this.keys.timeoutFailure());
  }

  override retire(now: Instant): void {
    super.retire(now);
    if (!this.hasWritten) this.plan.end?.(now, undefined);
  }

  override abort(now: Instant, failure: Failed): Failed {
    const isFirstSent = this.hasWritten && !this.#progress.hasCommitted;
    return this.#end(now, isFirstSent ? incomplete(failure) : failure) as Failed;
  }

  protected override respond(now: Instant, outcome: Outcome): void {
    super.respond(now, this.#end(now, outcome));
  }

  protected override abandonPending(now: Instant): void {
    this.keys.close(now);
    super.abandonPending(now);
  }

  #end(now: Instant, outcome: Outcome): Outcome {
    const { plan, hasCommitted } = this.#progress;
    plan.end?.(now, outcome);
    if (outcome.kind !== "failed") return outcome;
    // Rule D19: An earlier commit of the request has taken effect.
    if (hasCommitted) return incomplete(outcome);
    if (outcome.code !== "OVERLOADED" || plan.isIsolated !== true) return outcome;
    // `needed` keeps a forwarder from trying a second coordinator, which would not be isolated.
    return { ...outcome, needed: outcome.needed || 1 };
  }

  /** Fails a commit that is too large, or that the reachable nodes cannot complete. */
  #checkCommit(commit: Commit): Failed | undefined {
    const got = commit.changes.length;
    if (got > DYNAMO_ROWS_MAX) {
      const detail =
        `the write changes ${got} rows, but the limit in a Dynamo bucket is ${DYNAMO_ROWS_MAX}; ` +
        "nothing was written, so split it into writes of up to 10,000 members or keys";
      return failed("VALUE_TOO_LARGE", detail, { needed: DYNAMO_ROWS_MAX, got });
    }
    return (
      this.checkNodes(this.#connected) ??
      this.#checkRemoval(commit) ??
      this.#checkBucketLevel(commit)
    );
  }

  /** The steps of a large removal count no fallbacks (`plans/command-plan.ts`). */
  #checkRemoval({ isPartial }: Commit): Failed | undefined {
    const { admitted } = this;
    if (isPartial !== true || isReadable(admitted, this.#connected)) {
      return undefined;
    }
    const detail =
      "too few replicas are reachable to remove a large collection; nothing was written";
    return failed("QUORUM_NOT_MET", detail, { needed: admitted.readNeeded });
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
    if (meetsBucketLevel(env, admitted, this.#connected)) return undefined;
    const detail = `${TTL_RULE}, and too few replicas are reachable; nothing was written`;
    return failed("QUORUM_NOT_MET", detail);
  }
}

/** Gives a plan to a put that has run without one. */
function progressOf({ env, admitted, sender, conflict }: PutOperation): WriteProgress {
  const plan = new ValuePlan(admitted);
  const delta = decodeRecord(sender.rows.delta)!;
  if (sender.tracker.isMet) {
    assert(conflict !== undefined, "put {} restarts although it is complete", admitted.id);
    plan.onConflict(delta, conflict);
    return { plan, sent: undefined, hasCommitted: true };
  }
  const sent = { commit: plan.commitOf(env, admitted, delta), rows: sender.rows };
  return { plan, sent, hasCommitted: false };
}

function unstoredCommit({ self }: CoordinatorEnv): Failed {
  const detail =
    `node ${self} could not store an earlier transaction on this key; nothing was written, so ` +
    "retry, and check whether its disk or memory is full";
  return failed("OVERLOADED", detail, { needed: 1, retryAfterMs: 50 });
}
