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
 * stores and replicates those as one atomic write. A plan runs again after a commit if a large
 * removal needs further writes.
 *
 * In an `overwrite` or `lww` bucket with W above one, the commit begins as a proposal
 * (`proposals.ts`). If the replicas refuse that, the request starts again.
 *
 * Once rows are sent, the write may become visible at any later time. Every failure from then on is
 * therefore reported as OUTCOME_UNKNOWN.
 */
import type { Instant } from "../../../base/instant.ts";
import { encodeRecord } from "../../../model/causality/record-codec.ts";
import { hasOnlyValue } from "../../../model/causality/simple-overwrite.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import { EMPTY_BYTES } from "../../../base/bytes.ts";
import type { ProposalFate } from "../../../protocol/log-term.ts";
import {
  NO_ROWS,
  type Refusal,
  type RowDelta,
  type RejectReason,
} from "../../../protocol/messages.ts";
import { type CoreReceipt, type Outcome, type Failed, failed } from "../../../protocol/outcomes.ts";
import { isOrderedMode } from "../../../protocol/requests.ts";
import { encodeReply, mayPropose, staleCall, STORED_IN_PART, withReceipt } from "./calls.ts";
import type { CoordinatorEnv, RequestChanges } from "../env.ts";
import { hasLocalRole, roleOfRequest } from "../handover-wait.ts";
import { damagedRow, mixedModes, noVersion } from "../local-rows.ts";
import { type AdmittedRequest, CoordinatorOperation, fullReceipt } from "../operation.ts";
import { type PlannedWrite, type Commit, isVisible, type Plan } from "../plans/plan.ts";
import { PreparedKeys } from "../prepare.ts";
import { ProposalRound } from "./proposal-round.ts";
import { type KeyWaiter, WriteProposal, type ProposalOwner } from "./proposals.ts";
import { connectedReplicas, QuorumWrite } from "./quorum-write.ts";
import { meetsBucketLevel } from "../replica-set.ts";
import { LEAD_MS, type Vote } from "./votes.ts";
import type { QuorumTracker } from "../quorum.ts";
import { headerKeyOf, type Key } from "../../../model/ring/key.ts";

/** A low estimate of the rate at which a healthy replica receives and stores a delta. */
const TRANSFER_BYTES_PER_MS = 16 * 1024;
const TIMED_OUT = "too few replicas acknowledged the write before the timeout";
const TTL_RULE = "a change of a TTL needs the write level of its bucket";
const NOT_STORED = failed("UNAVAILABLE", "this node has not stored the proposal");

/** The state that a write keeps when it restarts, for another commit or under a new layout. */
export interface WriteProgress {
  /** Absent if the write has been planned elsewhere, so that only `sent` remains to be done. */
  readonly plan?: Plan;
  /** The commit that is being replicated, and its encoded rows. */
  sent: { readonly commit: Commit; readonly rows: readonly RowDelta[] } | undefined;
  /** Whether W nodes have stored an earlier commit of the request. */
  hasCommitted: boolean;
}

export class WriteOperation
  extends CoordinatorOperation
  implements PlannedWrite, ProposalOwner, KeyWaiter
{
  readonly keys: PreparedKeys;
  readonly #progress: WriteProgress;
  /** Set in the commit phase. */
  #quorumWrite: QuorumWrite | undefined = undefined;
  /** The proposal, until it is chosen, and its commit. That of a reply alone has no changes. */
  #proposed: { readonly round: ProposalRound; readonly commit: Commit } | undefined = undefined;
  #vote: Vote | undefined = undefined;
  /** Whether the plan waits for the proposals of other requests. */
  #isWaiting = false;
  /** Frees the room that the proposal has reserved under the bucket's size limit. */
  #freeRoom: (() => void) | undefined = undefined;
  #hasFullReplica = false;
  readonly #term: number = this.env.roles.termOf(roleOfRequest(this.admitted));
  readonly #unknownAt: Instant = this.env.proposals.unknownAt(this.admitted.rowId.partition);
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

  get plan(): Plan | undefined {
    return this.#progress.plan;
  }

  get rank(): number {
    return this.admitted.request.operation === "put" ? 2 : 1;
  }

  /** Whether the next commit begins as a proposal. */
  proposes(): boolean {
    const { request, writeNeeded, replicas } = this.admitted;
    if (this.#progress.hasCommitted || replicas.length === 1) return false;
    return request.call !== undefined || (writeNeeded > 1 && isOrderedMode(request.mode));
  }

  start(now: Instant): void {
    const { sent } = this.#progress;
    if (sent !== undefined) return this.#resend(now, sent.commit, sent.rows);
    const unreachable = this.plan!.writes(this).length > 0 ? this.#checkReachable() : undefined;
    if (unreachable !== undefined) return this.#confirm(now, unreachable);
    const { proposals, deadlines } = this.env;
    const { key, operation } = this.admitted.request;
    const needsNoRead = operation === "put" && this.proposes() && !proposals.hasWaiters(key);
    if (needsNoRead || !proposals.has(key)) return this.onKeyFree(now);
    this.#wait(now);
    proposals.wait(key, this);
    deadlines.set(this.deadline, Math.max(now, this.keys.deadlineAt));
  }

  onKeyFree(now: Instant): void {
    this.#isWaiting = false;
    this.proceed(now);
    if (this.isClosed || this.#quorumWrite !== undefined || this.#proposed !== undefined) return;
    this.env.deadlines.set(this.deadline, Math.max(now, this.keys.giveUpAt(now)));
  }

  /** Continues an overwrite that the fast path has proposed. */
  resumeProposal(now: Instant, round: ProposalRound, commit: Commit): void {
    round.proposal.proposer = this;
    this.#vote = round.proposal.vote;
    this.#proposed = { round, commit };
    this.#awaitReplicas(now, round.sentAt);
  }

  /** Continues an overwrite that the fast path has stored and sent to all replicas. */
  resume(
    now: Instant,
    fast: { readonly acked: number; readonly relays: number; readonly hasResponded: boolean },
    vote: Vote | undefined,
  ): void {
    if (fast.hasResponded) this.markResponded();
    this.#vote = vote;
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
    if (this.hasResponded || this.#isWaiting || this.#proposed !== undefined) return;
    // After a pause, a response can arrive before the timer. The client may have moved on by then.
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    this.admitted.timer.begin(now, "queue");
    const { env, keys } = this;
    const proposes = this.proposes();
    const plan = this.plan!;
    const isPrepared = keys.prepare(now, () => plan.reads(now, this));
    // Failing at once lets go of the keys, and so of the commit.
    if (!this.hasResponded && keys.hasUnstoredCommit) return this.#finish(now, unstoredCommit(env));
    if (!isPrepared) return;
    if (proposes && this.#hasOutdatedReads()) return env.restart(now, this.admitted.id);
    const blockers = proposes || env.proposals.isEmpty ? [] : keys.proposals(plan.writes(this));
    if (blockers.length > 0) {
      this.#wait(now);
      return env.proposals.after(blockers, (at) => this.onKeyFree(at));
    }
    const result = plan.run(now, this);
    if (result === undefined) return;
    // The changes of a commit log may never be chosen, and their dots are not in the rows yet.
    if (keys.hasPending) return this.#finish(now, mixedModes(env));
    if (result.kind !== "commit") return this.#confirm(now, result);
    const unreachable = this.#checkReachable() ?? this.#checkBucketLevel(result);
    if (unreachable !== undefined) this.#finish(now, unreachable);
    else if (proposes) this.#propose(now, result);
    else this.#commit(now, result);
  }

  /** Whether another coordinator, or a proposal of unknown fate, may have overtaken the reads. */
  #hasOutdatedReads(): boolean {
    const { env, admitted } = this;
    if (admitted.request.call === undefined) return false;
    if (this.#unknownAt !== env.proposals.unknownAt(admitted.rowId.partition)) return true;
    return this.#term !== env.roles.termOf(roleOfRequest(admitted));
  }

  acceptsCall(now: Instant, { request, rowId, startedAt }: AdmittedRequest): boolean {
    return this.proposes() && mayPropose(now, this.env, request.call!, rowId.partition, startedAt);
  }

  /** The replicas decide the fate of a proposal, whatever this node's layout is by then. */
  override get isOutdated(): boolean {
    return this.#proposed === undefined;
  }

  onFate(now: Instant, fate: ProposalFate): void {
    const { round, commit } = this.#proposed!;
    const { rows, stored } = round.proposal;
    this.#freeRoom?.();
    for (const node of fate === "unknown" ? this.admitted.replicas : []) {
      if (node !== this.env.self) this.env.repairSoon(now, node);
    }
    if (this.isClosed) return;
    if (fate !== "chosen") return this.#onNotChosen(now, fate, round.refusals);
    if (rows.length === 0) {
      return this.hasResponded ? this.close(now) : this.#finish(now, this.#replyOf(commit));
    }
    this.#proposed = undefined;
    if (stored !== "submitted" && !this.hasResponded) this.#onUnstored(commit);
    this.#replicate(now, commit, rows, stored !== "impossible", round);
    const { id, epoch, rowId } = this.admitted;
    const hasMoved = epoch !== this.env.layout().epochOf(rowId.partition);
    if (hasMoved && !this.hasResponded) this.env.restart(now, id);
  }

  onRefused(now: Instant, replica: number, refusal: Refusal): void {
    if (this.#proposed === undefined) this.#quorumWrite?.onRefused(now, replica);
    else this.#proposed.round.onRefused(now, replica, refusal);
  }

  /** The peer may have restarted, and forgotten its answer to the proposal. */
  onReconnected(now: Instant, peer: NodeId): void {
    const replica = this.admitted.replicas.indexOf(peer);
    if (replica >= 0) this.#proposed?.round.onLost(now, replica);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    const { sent, hasCommitted } = this.#progress;
    if (sent === undefined && !hasCommitted) return undefined;
    return new WriteOperation(this.env, admitted, this.#progress);
  }

  override retire(now: Instant): void {
    const { plan, sent, hasCommitted } = this.#progress;
    super.retire(now);
    if (sent === undefined && !hasCommitted) plan?.end?.(now, undefined);
  }

  override onWriteAck(now: Instant, replica: number): void {
    // A replica that was lost may have returned with a new disk, and so gets the write again.
    const wasLost = ((this.#proposed?.round.awaited ?? -1) & (1 << replica)) === 0;
    if (!this.#onVote(now) || wasLost) return;
    this.#quorumWrite?.onWriteAck(now, replica);
    this.#onResponse(now);
  }

  override onRejected(now: Instant, replica: number, reason: RejectReason): void {
    if (!this.#onVote(now)) return;
    this.#hasFullReplica ||= reason === "full";
    const commit = this.#progress.sent?.commit;
    const isSelf = this.admitted.writeReplicas[replica] === this.env.self;
    if (isSelf && !this.hasResponded && commit !== undefined) this.#onUnstored(commit);
    this.#quorumWrite?.onRejected(now, replica);
    this.#onResponse(now);
  }

  onLost(now: Instant, replica: number): void {
    if (this.#proposed !== undefined) return this.#proposed.round.onLost(now, replica);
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
    if (this.#proposed !== undefined) return this.#onProposalDeadline(now, this.#proposed.round);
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
    if (this.#quorumWrite === undefined && this.#proposed === undefined) {
      return this.#finish(now, this.keys.timeoutFailure(this.#isWaiting));
    }
    if (!this.hasResponded) this.#unknown(now, TIMED_OUT);
    this.#quorumWrite?.hintCurrentRows(now);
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
    if (this.#proposed !== undefined) return this.#proposed.round.awaited;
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
    this.#proposed?.round.abandonPending(now);
    this.#quorumWrite?.abandonPending(now);
  }

  #end(now: Instant, outcome: Outcome): Outcome {
    const { plan, hasCommitted } = this.#progress;
    plan?.end?.(now, outcome);
    if (outcome.kind !== "failed") return outcome;
    if (hasCommitted) {
      const detail = `the write was stored but not completed, so repeat it: ${outcome.detail}`;
      return { ...failed("OUTCOME_UNKNOWN", detail, outcome), isSettled: true };
    }
    if (outcome.code !== "OVERLOADED" || plan?.isIsolated !== true) return outcome;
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

  #wait(now: Instant): void {
    this.#isWaiting = true;
    this.admitted.timer.begin(now, "replicas");
  }

  /** Whether a reply without a commit must be stored, to stop another request of the call. */
  mustStoreReply(): boolean {
    return this.admitted.ballot !== undefined;
  }

  /** An outcome without a commit holds only if the proposals that its plan has seen are chosen. */
  #confirm(now: Instant, outcome: Outcome): void {
    if (this.mustStoreReply()) {
      const reply: Outcome = outcome.kind === "failed" ? { ...outcome, isSettled: true } : outcome;
      return this.#propose(now, { kind: "commit", changes: [], onQuorum: () => reply });
    }
    const seen = this.keys.proposals([]);
    if (seen.length === 0) return this.#finish(now, outcome);
    this.#wait(now);
    this.env.proposals.after(seen, (at, fate) => {
      if (this.hasResponded) return;
      if (fate === "chosen") this.#finish(at, outcome);
      else this.env.restart(at, this.admitted.id);
    });
    this.plan!.end?.(now, outcome);
  }

  #propose(now: Instant, planned: Commit): void {
    const { env, admitted } = this;
    const { id, request, startedAt, ballot = 0 } = admitted;
    const { partition } = admitted.rowId;
    const { call } = request;
    const { changes } = planned;
    if (call !== undefined && !mayPropose(now, env, call, partition, startedAt, ballot)) {
      return this.#onNotChosen(now, "dropped", ["fenced"]);
    }
    const limit = changes.length > 0 ? env.sizeLimits.of(request.key) : undefined;
    const room = limit?.reserve(request, partition);
    if (typeof room === "object") return this.#confirm(now, room);
    this.#freeRoom = room;
    const rows = changes.map(({ key, delta, base }) => {
      return { key, delta: encodeRecord(base?.join(delta) ?? delta) };
    });
    const proposal = new WriteProposal(
      this,
      id,
      partition,
      rows,
      env.journals.stampOf(now, startedAt),
    );
    proposal.changes = changes;
    proposal.earlier = this.keys.proposals([]);
    const outcome = this.#replyOf(planned);
    const bytesLeft = env.config.recordBytesMax - bytesOf(rows);
    const reply = encodeReply(request, outcome, bytesLeft)?.outcome ?? EMPTY_BYTES;
    const followers = admitted.followers?.hasRun ? admitted.followers.replies() : undefined;
    proposal.vote = call && env.votes.add(now, partition, call, reply, rows, false, followers);
    this.#vote = proposal.vote;
    env.proposals.add(proposal);
    if (rows.length > 0) env.proposals.use(headerKeyOf(rows[0]!.key));
    const terms = {
      number: proposal.number,
      after: proposal.earlier.map(({ number }) => number),
      isOverwrite: planned.isOverwrite === true,
      hasLocalRole: hasLocalRole(request, admitted),
      call,
      ballot,
      reply,
    };
    const round = new ProposalRound(
      env,
      admitted,
      proposal,
      followers ? { ...terms, followers } : terms,
      now,
    );
    const isFinal = planned.isPartial !== true && rows.length > 0;
    this.#proposed = { round, commit: isFinal ? withOutcome(planned, outcome) : planned };
    admitted.timer.begin(now, "replicas");
    this.#awaitReplicas(now, now);
    round.start(now);
    this.plan!.onCommitted?.(now);
  }

  /** Returns the outcome that the commit will have, with a receipt that names all replicas. */
  #replyOf(commit: Commit): Outcome {
    if (commit.isPartial === true) return failed("OUTCOME_UNKNOWN", STORED_IN_PART);
    const { env, admitted } = this;
    return commit.onQuorum(fullReceipt(env, admitted), { admitted, failed: 0 }) as Outcome;
  }

  /** Counts a response to the proposal. Returns false if that has closed the operation. */
  #onVote(now: Instant): boolean {
    const proposal = this.#proposed?.round.proposal;
    if (proposal !== undefined) this.env.proposals.end(now, proposal, "chosen");
    return !this.isClosed;
  }

  #onNotChosen(now: Instant, fate: ProposalFate, refusals: readonly Refusal[]): void {
    const { env, admitted } = this;
    this.plan?.end?.(now, NOT_STORED);
    if (fate === "unknown" && !this.hasResponded) {
      this.#unknown(now, "the other replicas disconnected before they acknowledged the write");
    }
    if (this.hasResponded) return this.close(now);
    if (now >= admitted.deadlineAt) return this.#finish(now, this.keys.timeoutFailure(true));
    const isStale = refusals.includes("fenced") || refusals.includes("early");
    // A refusal does not say which call of a group is stale.
    if (isStale && !admitted.request.call!.isResent && !admitted.followers?.hasRun) {
      return this.#finish(now, staleCall(env, 0, env.votes.timeAt(now)));
    }
    const changes: RequestChanges = refusals.includes("conflict")
      ? { hasConflict: true }
      : { isDeferred: isStale || refusals.includes("outdated") };
    env.restart(now, admitted.id, { ...changes, gcEpoch: env.gcEpoch() });
  }

  /** Other proposals may build on this one, so it outlasts a timeout that is unusually short. */
  #onProposalDeadline(now: Instant, round: ProposalRound): void {
    const { config, deadlines } = this.env;
    const { startedAt, deadlineAt } = this.admitted;
    const endsAt = Math.max(deadlineAt, startedAt + config.requestTimeoutMs);
    if (now < deadlineAt) {
      this.#awaitReplicas(now, now);
      return round.onSlow(now);
    }
    if (now >= endsAt || this.#proposed!.commit.isPartial === true) {
      round.reportOverdue();
      this.plan?.end?.(now, NOT_STORED);
      return this.expire(now);
    }
    deadlines.set(this.deadline, endsAt);
    this.#unknown(now, TIMED_OUT);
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
    const stamp = this.env.journals.stampOf(now, this.#currentAt(now, commit, rows));
    const isStored =
      writeReplicas.includes(self) &&
      localReplica.receiveRows(rowId.partition, rows, { to: self, id, stamp }) === undefined;
    this.#replicate(now, commit, rows, isStored);
  }

  /**
   * A settled write sends the rows of a replica, which are no older than its call. A feed sees
   * those as the same write only if they are plain values.
   */
  #currentAt(now: Instant, { changes }: Commit, rows: readonly RowDelta[]): Instant | undefined {
    const { request, startedAt } = this.admitted;
    if (changes.length > 0) return startedAt;
    if (!request.call || !rows.every(({ delta }) => hasOnlyValue(delta))) return undefined;
    return now - (this.env.votes.timeAt(now) - request.call.timeMs) - LEAD_MS;
  }

  #replicate(
    now: Instant,
    commit: Commit,
    rows: readonly RowDelta[],
    isStored: boolean,
    round?: ProposalRound,
  ): void {
    const { env, admitted } = this;
    this.#progress.sent = { commit, rows };
    admitted.timer.begin(now, "replicas");
    if (round === undefined) this.keys.onCommitted(commit.changes);
    const quorumWrite = new QuorumWrite(env, admitted, rows, this.#currentAt(now, commit, rows));
    this.#quorumWrite = quorumWrite;
    const self = admitted.writeReplicas.indexOf(env.self);
    if (!isStored && self >= 0) quorumWrite.tracker.reject(self);
    quorumWrite.start(now, round?.awaited ?? 0, round?.sentAt ?? now);
    this.#awaitReplicas(now, round?.sentAt ?? now);
    if (round === undefined) this.plan?.onCommitted?.(now);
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
    const { rows } = this.#proposed?.round.proposal ?? this.#progress.sent!;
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
   * only ones that know of a new TTL. A settled write has no plan that could rule one out.
   */
  #needsBucketLevel({ changes }: Commit): boolean {
    const { operation } = this.admitted.request;
    if (operation === "put" || operation === "delete") return false;
    return this.plan === undefined || changes.some(({ changesTtl }) => changesTtl);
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
    const acks = { admitted, failed: tracker.failed };
    const result = commit.onQuorum(this.receipt(tracker, tracker.acked, 1), acks);
    if (result === undefined) return;
    this.keys.countUnstored(this.#unstoredKeys, -1);
    if (result !== "again") {
      (progress.hasCommitted ? this.#addLastReply(now, result) : this.#vote)?.onQuorum(
        tracker.acked,
      );
      return this.respond(now, result);
    }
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

  /** The replicas know only that a write of several commits has begun. */
  #addLastReply(now: Instant, outcome: Outcome): Vote | undefined {
    const { request, rowId } = this.admitted;
    const reply = encodeReply(request, outcome, this.env.config.recordBytesMax);
    return reply && this.env.votes.add(now, rowId.partition, reply.call, reply.outcome, NO_ROWS);
  }

  /** A resend would not find more space. */
  #unknown(now: Instant, detail: string): void {
    const tracker = this.#quorumWrite?.tracker;
    const counts = { needed: this.admitted.writeNeeded, got: tracker?.got ?? 0 };
    const failure = failed("OUTCOME_UNKNOWN", detail, counts);
    const isFinal = this.#hasFullReplica && this.admitted.request.call !== undefined;
    this.respond(now, isFinal ? { ...failure, isSettled: true } : failure);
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

function withOutcome({ changes, keys = [], isIsolated = false }: Commit, outcome: Outcome): Commit {
  const onQuorum = (receipt: CoreReceipt): Outcome => withReceipt(outcome, receipt);
  return { kind: "commit", changes, keys, isIsolated, onQuorum };
}

function bytesOf(rows: readonly RowDelta[]): number {
  let bytes = 0;
  for (const { key, delta } of rows) bytes += key.length + delta.length;
  return bytes;
}
