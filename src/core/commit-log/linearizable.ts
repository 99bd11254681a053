/**
 * Coordinates every request to a linearizable bucket. It runs the same plans as a Dynamo bucket, on
 * the leader of the partition's commit log. See `commit-logs.ts`.
 *
 *     lead ──▶ prepare ──▶ plan ──changes──▶ propose ──chosen──▶ respond
 *       ▲                   └─ no changes ─▶ confirm the term ─▶ respond
 *       └── the term has ended
 *
 * A plan sees the rows and the pending changes of every commit before it, so the log is the serial
 * order. An outcome that rests on pending changes follows them through the log, even if it writes
 * nothing. If they are dropped, the plan runs again.
 *
 * The request may be a run of several commands. The plan is that of the first one, and the others
 * follow in the same step (`later-commands.ts`). All of them share one proposal and one reply. A
 * get or a put normally needs neither the prepare nor its plan (`plain-commands.ts`).
 *
 * A commit carries the reply of its call, and a plan runs only if its call has none yet.
 *
 * A key that has expired is deleted through the log before a plan may see it as absent. Otherwise
 * it would return under a leader whose clock is behind. Such commits, and those that free the
 * chunks of a key that has ended, have no reply. All that a request itself changes is one commit.
 */
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { ENDED_MS } from "../model/causality/register.ts";
import { routeChanges } from "../model/crdt/row-router.ts";
import type { Key } from "../model/keys/key.ts";
import { checkCallTime, decodeReply, encodeReply, staleCall, unknownCall } from "./calls.ts";
import type { CallReply } from "../protocol/call-id.ts";
import type { LogProposal, ProposalFate } from "./proposal.ts";
import type { Term } from "./term.ts";
import { type CoreReceipt, type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { LogRow } from "../journal/written-row.ts";
import { Draft, entryBytesMax, smallRemovalRowsOf } from "../plans/draft.ts";
import { type AdmittedRequest, CoordinatorOperation, withReceipt } from "../quorum/operation.ts";
import { checkExpiryConfirmed, type Commit, type Plan, type PlannedWrite } from "../plans/plan.ts";
import { NO_READS, PreparedKeys, type Reads } from "../plans/prepare.ts";
import { storePlainPut } from "../plans/plain-put.ts";
import { STILL_WAITING } from "../plans/turns.ts";
import { storedOutcome } from "../plans/value-plan.ts";
import { DirectWrite } from "./direct-commits.ts";
import { bitCount } from "../base/bit-count.ts";
import { complete } from "../base/steps.ts";
import { type ClientRequest, NO_COMMANDS } from "../protocol/requests.ts";
import { laterOutcomesOf } from "../protocol/run.ts";
import { keysToPrepare, LaterCommands } from "./later-commands.ts";
import {
  hasCurrentRows,
  isExpired,
  plainGet,
  plainPut,
  plainPutOutcome,
} from "./plain-commands.ts";
import { type LinearizableEnv, logRowOf, StagedCommits } from "./staged-commits.ts";
import type { RequestChanges } from "../quorum/env.ts";
import type { PlanEnv } from "../plans/env.ts";
import { reachableNodes } from "../quorum/fallback-selector.ts";

/** How long a request waits for an election across regions before it is routed again. */
const REROUTE_MS = 500;
/** How long a read of only some replicas waits before it looks for further voters. */
const VOTERS_MS = 50;
/** The part of its timeout for which a new write waits to be sent. */
const REFUSAL_RATIO = 3 / 4;
const NO_KEYS: readonly Key[] = [];

export class LinearizableOperation extends CoordinatorOperation implements PlannedWrite {
  declare readonly env: LinearizableEnv;
  readonly plan: Plan;
  /** It is set once this node leads. */
  #term: Term | undefined = undefined;
  #keys: PreparedKeys | undefined = undefined;
  /** The replicas that the reads of the prepare may count. */
  #readable = 0;
  #phase: "preparing" | "waiting" | "proposed" | "sent" = "preparing";
  /** Whether a commit of the plan itself is in flight, or has been chosen. */
  #mayHaveWritten = false;
  /** Whether the commit of the plan is direct, so that no entry has its reply. */
  #isDirect = false;
  /** The commits that are in the log, until their fate is known. */
  #staged: StagedCommits | undefined = undefined;
  /** Ends the claim of this commit on its entries in unique indexes. */
  #freeEntries: (() => void) | undefined = undefined;
  /** See `encodeAhead`. */
  #encoded: Map<RowChange, LogRow> | undefined = undefined;
  #expiredInRanges: readonly Key[] = NO_KEYS;
  /** The later commands of the run, and those of their keys that the prepare includes. */
  readonly #later: readonly ClientRequest[];
  #laterKeys: readonly Key[] | undefined = undefined;
  readonly #resume = (now: Instant): void => {
    this.#phase = "preparing";
    this.proceed(now);
  };

  constructor(
    env: LinearizableEnv,
    admitted: AdmittedRequest,
    plan: Plan,
    later: readonly ClientRequest[],
  ) {
    super(env, admitted);
    this.plan = plan;
    this.#later = later;
  }

  /** It is created at the first use, which must not be before this node leads. */
  get keys(): PreparedKeys {
    if (this.#keys !== undefined) return this.#keys;
    const { env, admitted } = this;
    const [mask, needed] = [this.#readable, this.#term!.ownersNeeded];
    const isUsual = mask === this.#allReplicas && needed === admitted.readNeeded;
    const reading = isUsual ? admitted : withReadQuorum(admitted, mask, needed);
    const onReady = (at: Instant, failure: Failed | undefined): void => {
      if (failure === undefined) this.proceed(at);
      else this.#onReadFailed(at, failure);
    };
    return (this.#keys = new PreparedKeys(env, reading, onReady, this.#term));
  }

  get #allReplicas(): number {
    return (1 << this.admitted.replicas.length) - 1;
  }

  start(now: Instant): void {
    if (this.#tryDirectPut(now)) return;
    const { env, admitted } = this;
    const { rowId, writeNeeded: needed } = admitted;
    const deadlineAt = this.#deadlineAt;
    const got = reachableNodes(env, admitted);
    if (got < needed) {
      const detail = "fewer than a majority of the replicas are reachable; nothing was written";
      return this.#finish(now, failed("QUORUM_NOT_MET", detail, { needed, got }));
    }
    const until = this.#mayReroute ? Math.min(deadlineAt, now + REROUTE_MS) : deadlineAt;
    env.deadlines.set(this.deadline, until);
    admitted.timer.begin(now, "replicas");
    const lead = (at: Instant): void => {
      if (this.hasResponded) return;
      const term = env.logs.termOf(rowId.partition);
      if (term === undefined) return env.logs.awaitTerm(at, rowId.partition, until, lead);
      if (until < deadlineAt) env.deadlines.set(this.deadline, deadlineAt);
      this.#begin(at, term);
    };
    lead(now);
  }

  /**
   * A new write that has not been sent fails before its timeout. The refusal then reaches a
   * forwarder or a client in time, whose own timeout would leave the outcome unknown.
   *
   * The slices of a large plan do not count, or a busy node would start it over and over. If its
   * caller resends the call meanwhile, that request waits for the plan, and then finds its reply.
   */
  get #deadlineAt(): Instant {
    const { request, runsAt, deadlineAt } = this.admitted;
    const isNew = request.call?.isResent === false && !this.#mayHaveWritten;
    const computedMs = this.#keys?.computedMs ?? 0;
    return computedMs + (isNew ? runsAt + (deadlineAt - runsAt) * REFUSAL_RATIO : deadlineAt);
  }

  /** Stores a plain put at once and without its plan, if it can be the next direct commit. */
  #tryDirectPut(now: Instant): boolean {
    const { env, admitted } = this;
    const { request, rowId } = admitted;
    const term = request.operation === "put" ? env.logs.termOf(rowId.partition) : undefined;
    if (term?.acceptsDirect(now) !== true || !this.#mayBeDirect) return false;
    if (request.later.length > 0 || !isPlainPut(env, admitted)) return false;
    const write = new DirectWrite(env.logs.direct, [rowId], (at) => {
      if (this.hasResponded) return;
      const receipt = this.#receiptOf(token, 1, 1);
      this.#finish(
        at,
        request.ignoresContext
          ? { kind: "stored", context: EMPTY_BYTES, receipt }
          : storedOutcome(env, request, decodeRecord(delta!)!, receipt),
      );
    });
    const delta = storePlainPut(env, request, rowId, write);
    // After a rejection by a full disk, the plan finds out why the put must fail.
    if (delta === undefined || env.localReplica.wasRejected) return false;
    const token = term.takeDirectToken();
    env.logs.direct.onStored(write);
    admitted.timer.begin(now, "replicas");
    this.#phase = "sent";
    this.#mayHaveWritten = true;
    this.#onDirect();
    return true;
  }

  get #mayBeDirect(): boolean {
    const { call } = this.admitted.request;
    // Rule L40: Any other caller may resend its call.
    return call === undefined || (call.isLocal === true && !call.isResent);
  }

  /**
   * A resend would normally outlast a slow disk. A direct commit has none, so it waits for the disk
   * unless its caller has set a timeout.
   */
  #onDirect(): void {
    const { env, admitted, deadline } = this;
    const { call, timeoutMs } = admitted.request;
    this.#isDirect = true;
    if (call !== undefined && timeoutMs === 0) env.deadlines.cancel(deadline);
    else env.deadlines.set(deadline, this.#deadlineAt);
  }

  /**
   * Whether an earlier replica would get the request if it recovered. Across regions, two
   * contenders can preempt each other for as long as both have requests.
   */
  get #mayReroute(): boolean {
    const { env, admitted } = this;
    if (admitted.onOutcome !== undefined) return false;
    return admitted.replicas[0] !== env.self && env.layout().regions.length > 1;
  }

  proceed(now: Instant): void {
    if (this.hasResponded || this.#phase !== "preparing") return;
    // After a pause, a response can arrive before the timer. The client may have moved on by then.
    if (now >= this.#deadlineAt) return this.expire(now);
    this.admitted.timer.begin(now, "queue");
    const term = this.#term!;
    if (term.isOver) return this.#startOver(now);
    // Rule L15: A replica that has been disconnected may be back with an empty disk.
    if ((this.#readable & ~term.responders) !== 0) return this.#startOver(now);
    if (this.#keys === undefined && this.#tryPlain(now, term)) return;
    const { plan, keys } = this;
    let reads!: Reads;
    const isPrepared = keys.prepare(
      now,
      () => (reads = this.#withLaterKeys(now, this.#readsOf(now))),
    );
    if (!isPrepared) return;
    if (term.isOver) return this.#startOver(now);
    // Rule L22: This check precedes every run, because another request of the call may have been
    // proposed while this one waited.
    if (!this.isFirstOfCall(now)) return;
    // Rule L19: A range must not leave out a key that only this node's clock has removed.
    if (this.#findsExpiredInRanges(reads)) return this.proceed(now);
    const expired = this.expiredKeys(reads.keys, reads.runAtMs);
    const writes = expired.length > 0 || plan.writes(this).length > 0;
    // Rule L18: The commit would follow the pending changes of a range without having seen them.
    if (this.#mustWait(term, reads, writes)) return;
    const removal = expired.length > 0 ? this.#removalOf(now, expired) : [];
    if ("kind" in removal) return this.#onPrepareFailed(now, removal);
    // Rule L19: The plan runs once the removal is chosen, so no clock can bring the key back.
    if (removal.length > 0) {
      const rows = removal.map((change) => logRowOf(this, change, true));
      return this.#remove(now, removal, rows);
    }
    const result = plan.run(now, this);
    if (result !== undefined) this.#onPlanned(now, result, reads);
  }

  /** Returns false if the first command needs the prepare and its plan. */
  #tryPlain(now: Instant, term: Term): boolean {
    const { env, admitted } = this;
    const { request, rowId } = admitted;
    const isGet = request.operation === "get";
    // Rule L18: A put must not starve a plan that waits for a range without pending changes.
    const isPut = request.operation === "put" && !term.hasWaiters;
    if (!(isGet || isPut) || !hasCurrentRows(env, term, rowId.partition)) return false;
    // Rule L22: The put may have been proposed or chosen already.
    if (!this.isFirstOfCall(now)) return true;
    const result = isGet
      ? plainGet(now, env, admitted, request, this.#receiptOf(0, -1, 1))
      : this.#plainPut(now);
    if (result !== undefined) this.#onPlanned(now, result, NO_READS);
    return result !== undefined;
  }

  #plainPut(now: Instant): Commit | undefined {
    const { env, admitted } = this;
    // The plan of a resent put may have to refuse it for lack of space.
    if (admitted.request.call?.isResent === true) return undefined;
    const change = plainPut(now, env, admitted, admitted.request);
    if (change === undefined) return undefined;
    const onQuorum = (receipt: CoreReceipt): Outcome =>
      plainPutOutcome(env, admitted.request, change, receipt);
    return { kind: "commit", changes: [change], onQuorum };
  }

  /** Runs the later commands, and then proposes all commits, or confirms a result without any. */
  #onPlanned(now: Instant, result: Commit | Outcome, reads: Reads): void {
    const { env, admitted } = this;
    const { request, rowId } = admitted;
    // This outcome says nothing about the data, so it needs no confirmation.
    if (result === STILL_WAITING) return this.#refuse(now, STILL_WAITING);
    if (result.kind === "commit" && result.isPartial === true) {
      return this.#remove(now, result.changes, this.#rowsOf(result));
    }
    const commands = result.kind === "failed" ? NO_COMMANDS : this.#later;
    if (result.kind !== "commit" && commands.length === 0) return this.#confirm(now, result, reads);
    // Rule L17: The deltas and the reply are wrong without the changes that the plan has seen.
    const isDependent =
      commands.length > 0 || (this.#keys?.hasPending ?? env.pending.has(rowId.key));
    const staged = new StagedCommits(env, rowId.partition);
    let outcome = result as Outcome;
    if (result.kind === "commit") {
      const problem = staged.add(now, request, result.changes, this.#rowsOf(result));
      if (problem !== undefined) return this.#refuse(now, problem);
      // The log makes a commit visible to every later request, as if all replicas had stored it.
      outcome = result.onQuorum(this.#receiptOf(0, -1, 1), { admitted, failed: 0 }) as Outcome;
    }
    if (commands.length > 0) {
      const later = new LaterCommands(now, this, this.#term!, commands, staged).run(outcome);
      if (later.length > 0) outcome = { ...outcome, later } as Outcome;
    }
    if (staged.rows.length === 0) return this.#confirm(now, outcome, reads);
    this.#propose(now, staged, isDependent, outcome);
    this.plan.onCommitted?.(now);
  }

  #rowsOf({ changes }: Commit): readonly LogRow[] {
    const rows = changes.map((each) => this.#encoded?.get(each) ?? this.#encode(each));
    this.#encoded = undefined;
    return rows;
  }

  /** Proposes the removal of expired or obsolete data, after which the plan runs from its start. */
  #remove(now: Instant, removal: readonly RowChange[], rows: readonly LogRow[]): void {
    const { env, admitted, keys } = this;
    const { partition } = admitted.rowId;
    const [staged, isDependent] = [new StagedCommits(env, partition), keys.hasPending];
    const problem = staged.add(now, undefined, removal, rows);
    if (problem === undefined) this.#propose(now, staged, isDependent, undefined);
    else this.#refuse(now, problem);
  }

  /** Returns false, and deals with the request, if another one of its call may have committed. */
  isFirstOfCall(now: Instant): boolean {
    const { env, admitted } = this;
    const { call } = admitted.request;
    if (call === undefined) return true;
    const term = this.#term!;
    if (term.isProposed(call)) {
      this.#phase = "waiting";
      this.#followProposals(now, undefined, this.#resume);
      return false;
    }
    const fenceMs = this.#fenceMs;
    const found = checkCallTime(env, admitted, fenceMs) ?? term.lookUp(now, call, this.#resume);
    if (found === "absent") return true;
    if (found === undefined) this.#phase = "waiting";
    else if (found === "unknown") {
      this.#finish(now, call.isResent ? unknownCall() : staleCall(env, fenceMs));
    } else if ("kind" in found) this.#finish(now, found);
    else {
      const receipt = this.#receiptOf(found.token, term.responders, 0);
      this.#finish(now, withReceipt(decodeReply(found.outcome), receipt));
    }
    return false;
  }

  /** The time that a refusal offers must also pass the fence of a bucket move. */
  get #fenceMs(): number {
    return Math.max(this.#term!.fenceMs, this.env.layout().catalogue.logFenceMs);
  }

  /** A commit that is in the log is resent when its term ends. */
  override get isOutdated(): boolean {
    return !this.#mayHaveWritten;
  }

  override retire(now: Instant): void {
    assert(this.#phase !== "sent" || !this.#mayHaveWritten, "a sent commit would run again");
    super.retire(now);
    this.plan.end?.(now, undefined);
  }

  onLost(): void {}

  onDeadline(now: Instant): void {
    const { id } = this.admitted;
    const deadlineAt = this.#deadlineAt;
    if (now >= deadlineAt) return this.expire(now);
    if (this.#term === undefined) return this.env.restart(now, id);
    const isReading = this.#keys?.isReading === true;
    if (isReading && (this.#term.isOver || this.#hasNewVoters)) return this.#startOver(now);
    // The responses to a confirmation show which replicas vote.
    if (isReading) this.#term.confirm(deadlineAt, () => {});
    const nextAt = isReading ? now + VOTERS_MS : Infinity;
    this.env.deadlines.set(this.deadline, Math.min(nextAt, deadlineAt));
  }

  get #hasNewVoters(): boolean {
    return (this.#term!.responders & this.#allReplicas & ~this.#readable) !== 0;
  }

  expire(now: Instant): void {
    const { request, writeNeeded: needed } = this.admitted;
    if (this.#isDirect) {
      const unknown = failed("OUTCOME_UNKNOWN", "the disk did not store the write in time");
      // Rule L40: A resend would find no reply, and would act again.
      return this.#finish(now, { ...unknown, isSettled: true });
    }
    // Rule L21: A later leader may choose an entry that only this node's log has.
    if (this.#mayHaveWritten) {
      const detail = "the write was sent, but no majority of the replicas confirmed it in time";
      return this.#finish(now, failed("OUTCOME_UNKNOWN", detail, { needed }));
    }
    // Until it is proposed, a program runs or waits for earlier ones, which needs no votes.
    const isInProgram = request.operation === "transaction" && this.#phase === "preparing";
    const keys = this.#keys;
    if (keys && (keys.isWaiting || isInProgram)) return this.#finish(now, keys.timeoutFailure());
    const detail =
      "fewer than a majority of the replicas voted before the timeout; nothing was written. If " +
      "they are up, see gramme status for nodes that are recovering or have a full disk";
    this.#finish(now, failed("QUORUM_NOT_MET", detail, { needed }));
  }

  protected override abandonPending(now: Instant): void {
    this.#keys?.close(now);
    if (this.#phase === "proposed") this.#releaseReservations();
  }

  #releaseReservations(): void {
    this.#staged?.release();
    this.#freeEntries?.();
    this.#staged = this.#freeEntries = undefined;
  }

  #begin(now: Instant, term: Term): void {
    const { env, admitted } = this;
    if (this.hasResponded) return;
    if (term.isOver) return this.#startOver(now);
    const all = this.#allReplicas;
    // Rule L15: A replica that has not voted in this term may have lost rows with its disk.
    const mask = (this.#readable = term.responders & all);
    if (bitCount(mask) < term.ownersNeeded) {
      return term.confirm(this.#deadlineAt, (at) => this.#begin(at, term));
    }
    // Across regions, every read takes longer, and a second one would not fit into the timeout.
    if (mask !== all && admitted.regions === undefined) {
      env.deadlines.set(this.deadline, Math.min(now + VOTERS_MS, this.#deadlineAt));
    }
    this.#term = term;
    this.proceed(now);
  }

  /** The read is repeated in the next term, or if other replicas vote by now. */
  #onReadFailed(now: Instant, failure: Failed): void {
    const term = this.#term!;
    if (this.hasResponded) return;
    if (term.isOver) return this.#startOver(now);
    if (this.#readable === this.#allReplicas) return this.#onPrepareFailed(now, failure);
    this.#phase = "waiting";
    this.keys.close(now);
    term.confirm(this.#deadlineAt, (at) => {
      if (this.hasResponded) return;
      if (term.isOver || this.#hasNewVoters) this.#startOver(at);
      else this.#onPrepareFailed(at, failure);
    });
  }

  /** The first command must not fail because of the key of a later one. */
  #onPrepareFailed(now: Instant, failure: Failed): void {
    if ((this.#laterKeys?.length ?? 0) === 0) this.#finish(now, failure);
    else this.#startOver(now, { runsAlone: true });
  }

  #withLaterKeys(now: Instant, reads: Reads): Reads {
    if (this.#later.length === 0) return reads;
    this.#laterKeys ??= keysToPrepare(now, this, this.#term!, this.#later);
    return { ...reads, keys: [...new Set([...reads.keys, ...this.#laterKeys])] };
  }

  /** A plain range need not wait, because it comes before the pending changes. */
  #mustWait(term: Term, { keys, ranges = [] }: Reads, writes: boolean): boolean {
    // Rule L43: The rows must not show a part of a large entry, even to a plain range.
    const isPlain = keys.length === 0 && !term.isMerging;
    if (!writes && (isPlain || ranges.length === 0)) return false;
    const prefixes = ranges.map(({ key }) => key);
    const mustWait = term.awaitRanges(prefixes, this.#resume);
    if (mustWait) this.#phase = "waiting";
    return mustWait;
  }

  #readsOf(now: Instant): Reads {
    const reads = this.plan.reads(now, this);
    if (reads.hasWrites) return reads;
    const written = this.plan.writes(this);
    // Rule L14: A delta replaces only the values that its plan has seen, so even a put must read.
    if (written.length + this.#expiredInRanges.length === 0) return reads;
    const isOneKey = written.length === 1 && reads.keys.length + this.#expiredInRanges.length === 0;
    const keys = isOneKey
      ? written
      : [...new Set([...reads.keys, ...written, ...this.#expiredInRanges])];
    return { ...reads, keys, needsQuorum: true };
  }

  /** Returns true if the ranges have expired keys that are not prepared yet. */
  #findsExpiredInRanges({ keys, ranges = [] }: Reads): boolean {
    const found: Key[] = [];
    for (const range of ranges) {
      const records = this.keys.range(range);
      const [prepared, wallMs] = [new Set(keys), this.env.wall.ms];
      for (const [key, record] of "kind" in records ? [] : records) {
        if (isExpired(record, wallMs) && !prepared.has(key)) found.push(key);
      }
    }
    if (found.length > 0) this.#expiredInRanges = [...this.#expiredInRanges, ...found];
    return found.length > 0;
  }

  expiredKeys(keys: readonly Key[], atMs: number = Infinity): readonly Key[] {
    const wallMs = Math.min(atMs, this.env.wall.ms);
    return keys.filter((key) => {
      const row = this.keys.row(key);
      return row !== DAMAGED && isExpired(row.record, wallMs);
    });
  }

  /**
   * Returns the changes for as many of the keys as fit into a small commit. A larger collection
   * only gets an expiry that is final. Its marker check, or the next write, removes the chunks.
   */
  #removalOf(now: Instant, expired: readonly Key[]): RowChange[] | Failed {
    const draft = new Draft(this, this.env.wall.ms);
    const removal: RowChange[] = [];
    for (const key of expired) {
      // The prepare has waited for the indexes of these keys.
      const opened = draft.open(now, key)!;
      if ("kind" in opened) return opened;
      const { chunkCount } = opened.view.stored;
      const rowsMax = smallRemovalRowsOf(this.env, key);
      const isTooLarge = chunkCount > rowsMax;
      if (removal.length + (isTooLarge ? 0 : chunkCount) > rowsMax) continue;
      opened.view.clear();
      const changes = isTooLarge
        ? (checkExpiryConfirmed(this.env, opened.view.stored.header, draft.wallMs) ??
          draft.endingOf(opened, ENDED_MS.expired))
        : complete(draft.changes(opened, complete(routeChanges(opened.view))));
      if ("kind" in changes) return changes;
      for (const change of changes) removal.push(change);
    }
    return removal;
  }

  encodeAhead(change: RowChange): void {
    (this.#encoded ??= new Map()).set(change, this.#encode(change));
  }

  #encode(change: RowChange): LogRow {
    return logRowOf(this, change, false);
  }

  /** `outcome` is undefined for a removal that precedes the plan. */
  #propose(
    now: Instant,
    staged: StagedCommits,
    isDependent: boolean,
    outcome: Outcome | undefined,
  ): void {
    const { env, admitted } = this;
    const { changes, rows, groupSizes, onlyDeletes } = staged;
    const term = this.#term!;
    assert(this.#phase === "preparing" && !this.hasResponded, "a plan has run out of turn");
    this.#staged = staged;
    this.#freeEntries = this.#keys?.keepEntries();
    this.#phase = "proposed";
    admitted.timer.begin(now, "replicas");
    const bytesLeft = entryBytesMax(env) - staged.bytes;
    const reply = outcome && encodeReply(admitted.request, outcome, bytesLeft);
    // A direct commit is one write of distinct rows, so a large one could not be merged in slices.
    const isOneWrite = groupSizes.length === 1 && rows.length <= env.collections.sliceRows;
    const tokenBefore = term.token;
    const proposal: LogProposal = {
      changes,
      rows: withResultsUpTo(rows, bytesLeft - (reply?.outcome.length ?? 0)),
      groupSizes: outcome && laterOutcomesOf(outcome).length > 0 ? groupSizes : undefined,
      reply,
      onlyDeletes,
      isDependent,
      deadlineAt: this.#deadlineAt,
      onSend: () => {
        // Rule L21: The request has failed definitely, or has started again elsewhere.
        if (this.hasResponded) return false;
        this.#phase = "sent";
        this.#mayHaveWritten ||= outcome !== undefined;
        return true;
      },
      onDirect:
        this.#mayBeDirect && isOneWrite
          ? () => {
              this.#releaseReservations();
              if (outcome !== undefined) this.#onDirect();
            }
          : undefined,
      done: (at, fate, token, accepted) => {
        assert(fate === "dropped" || this.#phase === "sent", "an unsent commit is {}", fate);
        assert(fate !== "chosen" || token > tokenBefore, "a commit has the old token {}", token);
        this.#releaseReservations();
        this.#phase = "preparing";
        if (this.hasResponded) return;
        if (outcome === undefined) return this.proceed(at);
        this.#onFate(at, fate, withReceipt(outcome, this.#receiptOf(token, accepted, 1)));
      },
    };
    term.propose(now, proposal);
  }

  #onFate(now: Instant, fate: ProposalFate, outcome: Outcome): void {
    const { id, request, writeNeeded: needed } = this.admitted;
    // Rule L21: The next leader may choose the commit, which only its stored reply can show.
    if (fate === "unknown") {
      if (request.call !== undefined) return this.env.restart(now, id, { isInDoubt: true });
      const detail = "another node took over the key's log before the write was confirmed";
      return this.#finish(now, failed("OUTCOME_UNKNOWN", detail, { needed }));
    }
    if (fate === "dropped") return this.#startOver(now);
    this.#finish(now, outcome);
  }

  /** Fails a write whose commit cannot be proposed. */
  #refuse(now: Instant, failure: Failed): void {
    if (this.mustStoreReply()) this.#confirm(now, failure, NO_READS);
    else this.#finish(now, failure);
  }

  /** Whether a reply without a commit must be stored, to stop an earlier request of the call. */
  mustStoreReply(): boolean {
    return this.admitted.request.call?.isResent === true;
  }

  /** Passes through the log behind all earlier proposals, without changes. */
  #followProposals(now: Instant, reply: CallReply | undefined, done: LogProposal["done"]): void {
    const onDirect = reply ? undefined : () => {};
    const empty = { changes: [], rows: [], reply, onlyDeletes: true, isDependent: true };
    const deadlineAt = this.#deadlineAt;
    this.#term!.propose(now, { ...empty, deadlineAt, onSend: () => true, onDirect, done });
  }

  /** An outcome without a commit holds only if no other node has led the log in the meantime. */
  #confirm(now: Instant, outcome: Outcome, { keys, ranges = [] }: Reads): void {
    const term = this.#term!;
    assert(this.#phase === "preparing" && !this.hasResponded, "a plan has run out of turn");
    const { timer, request } = this.admitted;
    // Rule L25: The first request of the call may still arrive, and must then find this reply.
    const reply = this.mustStoreReply()
      ? encodeReply(request, outcome, entryBytesMax(this.env))
      : undefined;
    const result: Outcome =
      reply && outcome.kind === "failed" ? { ...outcome, isSettled: true } : outcome;
    const done: LogProposal["done"] = (at, fate, token, voters) => {
      if (this.hasResponded) return;
      // Rule L13: Another node may have led before the plan ran, so its outcome may be stale.
      if (fate !== "chosen") this.#startOver(at);
      else this.#finish(at, withReceipt(result, this.#receiptOf(token, voters, 0)));
    };
    this.#phase = "waiting";
    timer.begin(now, "replicas");
    // Rule L17: The outcome may show a change that is never chosen, so it waits behind that change.
    // A plain range sees no pending changes, even of the keys that it has read to repair them.
    if (reply || (this.#keys?.hasPending && (keys.length > 0 || ranges.length === 0))) {
      this.#followProposals(now, reply, done);
    } else {
      const { token, responders } = term;
      const onConfirmed = (at: Instant): void => {
        done(at, term.isOver ? "dropped" : "chosen", token, responders);
      };
      const isRead = request.operation === "get" || request.operation === "query";
      const isOneKey = isRead && request.later.length === 0;
      if (!term.isSoleVoter) term.confirm(this.#deadlineAt, onConfirmed);
      // Rule L38: No other node can lead, but a crash could undo a direct commit that the plan saw.
      else if (
        !this.env.logs.direct.awaitDurable(isOneKey ? request.key : undefined, onConfirmed)
      ) {
        return onConfirmed(now);
      }
    }
    this.plan.end?.(now, outcome);
  }

  #receiptOf(sequence: number, voters: number, siblings: number): CoreReceipt {
    const { epoch, writeNeeded: needed, replicas } = this.admitted;
    const stored = voters & ((1 << replicas.length) - 1);
    const coordinator = this.env.self;
    return { coordinator, epoch, needed, answered: stored, stored, hinted: 0, siblings, sequence };
  }

  /** Routes the request again, which may lead to another node. */
  #startOver(now: Instant, changes?: RequestChanges): void {
    this.env.restart(now, this.admitted.id, changes);
  }

  #finish(now: Instant, result: Outcome): void {
    assert(
      !this.#mayHaveWritten || result.kind !== "failed" || result.code === "OUTCOME_UNKNOWN",
      "a write that has been sent would fail definitely",
    );
    this.respond(now, result);
    this.close(now);
    this.plan.end?.(now, result);
  }
}

/** Whether the plan of a put would check nothing, and has no open write of its key to follow. */
function isPlainPut(env: PlanEnv, { rowId, bytes }: AdmittedRequest): boolean {
  const { partition, key } = rowId;
  if (env.openKeys.has(key) || env.isRefilling(partition)) return false;
  if (2 * bytes > entryBytesMax(env) || env.sizeLimits.of(key) !== undefined) return false;
  return !env.journals.covers(key) && env.layout().catalogue.uniqueIndexesOf(key) === undefined;
}

function withReadQuorum(admitted: AdmittedRequest, mask: number, needed: number): AdmittedRequest {
  const readSets = [{ mask, needed, primaries: needed }];
  const regions = { coordinators: -1, remote: [], ...admitted.regions, readSets };
  return { ...admitted, regions, readNeeded: needed, readPrimaries: needed };
}

/** The acceptors derive the results that do not fit into the entry from their own rows. */
function withResultsUpTo(rows: readonly LogRow[], bytesMax: number): readonly LogRow[] {
  if (rows.every(({ result }) => result.length === 0)) return rows;
  let bytes = 0;
  return rows.map((row) => {
    const fits = row.result.length === 0 || (bytes += row.result.length) <= bytesMax;
    return fits ? row : { ...row, result: EMPTY_BYTES };
  });
}
