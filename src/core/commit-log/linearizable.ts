/**
 * Coordinates a request to a linearizable bucket on the leader of the partition's commit log. It
 * runs the same plans as a Dynamo bucket. See `commit-logs.ts`.
 *
 *     1. wait for a term ──▶ 2. prepare ──▶ 3. plan ──changes──▶ 4. propose ──chosen──▶ 5. respond
 *              ▲                              └─ no changes ───▶ confirm the term ────▶ respond
 *              └── the term has ended
 *
 * A plan sees the rows and the pending changes of every commit before it, so the log is the serial
 * order. An outcome that rests on pending changes follows them through the log, even if it writes
 * nothing. If they are dropped, the plan runs again.
 *
 * A commit carries the reply of its call, and a plan runs only if its call has none yet. All that a
 * request itself changes is one commit, which may follow removals (`expired-keys.ts`).
 *
 * Three shortcuts save CPU time. Each leaves anything unusual to the steps above.
 *
 *     runPlain        replaces steps 2 and 3 of a get, a put or a batch (`plain-commands.ts`)
 *     tryDirectPut    replaces all steps of a put on the only member (`plain-commands.ts`)
 *     LaterCommands   adds the other commands of a run to step 3 (`later-commands.ts`)
 */
import { assert } from "../base/assert.ts";
import { bitCount } from "../base/bit-count.ts";
import type { Instant } from "../base/instant.ts";
import type { LogRow } from "../journal/written-row.ts";
import type { Catalogue } from "../model/buckets/catalogue.ts";
import type { Key } from "../model/keys/key.ts";
import { entryBytesMax } from "../plans/draft.ts";
import type { HeldScope } from "../plans/held-scopes.ts";
import type { Commit, Plan, PlannedWrite } from "../plans/plan.ts";
import { NO_READS, PreparedKeys, type Reads } from "../plans/prepare.ts";
import { STILL_WAITING, transactionOf } from "../plans/turns.ts";
import { writtenItemsOf } from "../protocol/atomic-batch.ts";
import type { CallReply } from "../protocol/call-id.ts";
import { type Failed, failed, KEYS_BUSY_DETAIL, type Outcome } from "../protocol/outcomes.ts";
import {
  type ClientRequest,
  isReadOnly,
  NO_COMMANDS,
  resolvesHold,
  stepOf,
} from "../protocol/requests.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { laterOutcomesOf } from "../protocol/run.ts";
import { WOULD_WAIT } from "../quorum/shared-run.ts";
import type { RequestChanges } from "../quorum/env.ts";
import { reachableNodes } from "../quorum/fallback-selector.ts";
import { type AdmittedRequest, CoordinatorOperation, withReceipt } from "../quorum/operation.ts";
import { DAMAGED } from "../storage/engine.ts";
import { checkCallTime, decodeReply, encodeReply, staleCall, unknownCall } from "./calls.ts";
import { mayBeDirect } from "./direct-commits.ts";
import { expiredInRanges, isExpired, removalOf } from "./expired-keys.ts";
import { keysToPrepare, LaterCommands } from "./later-commands.ts";
import { hasPendingKey, mayRunPlain, runPlain, tryDirectPut } from "./plain-commands.ts";
import { type LogProposal, type ProposalFate, receiptOf } from "./proposal.ts";
import {
  type LinearizableEnv,
  logRowOf,
  StagedCommits,
  withResultsUpTo,
} from "./staged-commits.ts";
import type { Term } from "./term.ts";

/** How long a request waits for an election across regions before it is routed again. */
const REROUTE_MS = 500;
/** How long a read of only some replicas waits before it looks for further voters. */
const VOTERS_MS = 50;
/** The part of its timeout for which a new write waits to be sent. */
const REFUSAL_RATIO = 3 / 4;
/**
 * A part of a transaction across partitions waits this long for holds, because its home may hold
 * other scopes meanwhile. A hold is `stuck` once its home has been silent for that long. No request
 * waits for it then, or they would fill the node.
 */
const HOLD_MS = { part: 250, stuck: 1_000, retry: 20 };
const NO_KEYS: readonly Key[] = [];

export class LinearizableOperation extends CoordinatorOperation implements PlannedWrite {
  declare readonly env: LinearizableEnv;
  readonly plan: Plan;
  /** The catalogue under which the plan was made. */
  readonly #catalogue: Catalogue;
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
  /** Since when the request has waited for held scopes. */
  #heldSince: Instant | undefined = undefined;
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
    this.#catalogue = env.layout().catalogue;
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

  /** Step 1: Waits until this node leads the log. */
  start(now: Instant): void {
    if (tryDirectPut(now, this)) return this.#onDirectPut(now);
    const { env, admitted } = this;
    const { rowId, writeNeeded: needed } = admitted;
    const deadlineAt = this.#deadlineAt;
    const got = reachableNodes(env, admitted);
    if (got < needed) {
      const detail = "fewer than a majority of the replicas are reachable; nothing was written";
      return this.finish(now, failed("QUORUM_NOT_MET", detail, { needed, got }));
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
   * Whether an earlier replica would get the request if it recovered. Across regions, two
   * contenders can preempt each other for as long as both have requests.
   */
  get #mayReroute(): boolean {
    const { env, admitted } = this;
    if (admitted.onOutcome !== undefined && admitted.request.forwarded) return false;
    return admitted.replicas[0] !== env.self && env.layout().regions.length > 1;
  }

  /** Waits until enough replicas have voted in the term to form a read quorum. */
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

  /** Every wait before the proposal ends here, so that all checks are repeated after it. */
  proceed(now: Instant): void {
    if (this.hasResponded || this.#phase !== "preparing") return;
    // After a pause, a response can arrive before the timer. The client may have moved on by then.
    if (now >= this.#deadlineAt) return this.expire(now);
    this.admitted.timer.begin(now, "queue");
    const term = this.#term!;
    if (term.isOver) return this.#startOver(now);
    // Rule L15: A replica that has been disconnected may be back with an empty disk.
    if ((this.#readable & ~term.responders) !== 0) return this.#startOver(now);
    const { catalogue } = this.env.layout();
    // Rule X15: The plan would not check that index, and the search for duplicates may be over.
    if (catalogue !== this.#catalogue && catalogue.addsUniqueIndex(this.#catalogue)) {
      return this.#startOver(now);
    }
    const held = term.holds.size > 0 ? this.#holdOf(term) : undefined;
    if (this.admitted.request.isShared) return this.#runShared(now, term, held);
    // Rule X2: The rows may lack a committed transaction, whose deltas rest on them.
    if (held !== undefined) return this.#awaitRelease(now, held);
    this.#heldSince = undefined;
    if (this.#keys === undefined && mayRunPlain(this, term)) {
      // Rule L22: The put may have been proposed or chosen already.
      if (!this.isFirstOfCall(now)) return;
      const result = runPlain(now, this);
      if (result !== undefined) return this.#onPlanned(now, result, NO_READS);
    }
    this.#prepare(now, term);
  }

  #runShared(now: Instant, term: Term, held: HeldScope | undefined): void {
    // Rule L22: If the run has acted already, a refusal would make its commands act again.
    if (!this.isFirstOfCall(now)) return;
    const result = held === undefined && mayRunPlain(this, term) ? runPlain(now, this) : undefined;
    // Rule L57: A prepare or a plan could wait for the key, and with it all other connections.
    if (result === undefined) this.#refuse(now, WOULD_WAIT);
    else this.#onPlanned(now, result, NO_READS);
  }

  #holdOf({ holds }: Term): HeldScope | undefined {
    const { request } = this.admitted;
    const held = holds.ofKey(this.env.layout().partitioner, request.key);
    if (held === undefined || resolvesHold(request)) return undefined;
    const isRead = onlyReads(request) && stepOf(request) === undefined;
    // Rule X2: Without an intent the rows are current, and only a change can fail a check.
    return isRead && held.hold.buckets.length === 0 ? undefined : held;
  }

  /** The hold resumes its waiters at intervals too (`cross-partition/steps.ts`). */
  #awaitRelease(now: Instant, held: HeldScope): void {
    const waitedMs = now - (this.#heldSince ??= now);
    if (now >= held.heardAt + HOLD_MS.stuck) return this.#failHeld(now);
    const { env, admitted, deadline } = this;
    if (waitedMs >= HOLD_MS.part && stepOf(admitted.request) !== undefined) {
      // A transaction then claims its turns, which it gets in the order of its arrival.
      // A resent one may have committed, and a conflict that is not settled would end its resends.
      const mayClaim = transactionOf(admitted) !== undefined && !admitted.request.call?.isResent;
      return mayClaim ? this.finish(now, STILL_WAITING) : this.#failHeld(now);
    }
    env.deadlines.set(deadline, Math.min(deadline.dueMs, this.#deadlineAt));
    admitted.timer.begin(now, "hold");
    this.keys.awaitHold(now, held.waiters, !onlyReads(admitted.request));
  }

  #failHeld(now: Instant): void {
    const detail =
      `node ${this.env.self} ${KEYS_BUSY_DETAIL}, because a transaction across partitions holds ` +
      "their slot or group; nothing was written, so retry, or see gramme status";
    this.finish(now, failed("OVERLOADED", detail, { needed: 1, retryAfterMs: HOLD_MS.retry }));
  }

  /** Step 2: Brings the rows of the plan up to date, and looks for a stored reply of the call. */
  #prepare(now: Instant, term: Term): void {
    assert(!this.admitted.request.isShared, "a shared run would wait for its keys");
    let reads!: Reads;
    const isPrepared = this.keys.prepare(
      now,
      () => (reads = this.#withLaterKeys(now, this.#readsOf(now))),
    );
    if (!isPrepared) return;
    // Rule X5: Another leader may have told a participant to drop the attempt of this plan.
    if (term.isOver) return this.#startOver(now);
    // Rule L22: This check precedes every run, because another request of the call may have been
    // proposed while this one waited.
    if (!this.isFirstOfCall(now)) return;
    const expired = expiredInRanges(this, reads);
    // Rule L19: A range must not leave out a key that only this node's clock has removed.
    if (expired.length === 0) return this.#runPlan(now, term, reads);
    this.#expiredInRanges = [...this.#expiredInRanges, ...expired];
    this.proceed(now);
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

  #withLaterKeys(now: Instant, reads: Reads): Reads {
    if (this.#later.length === 0) return reads;
    this.#laterKeys ??= keysToPrepare(now, this, this.#term!, this.#later);
    return { ...reads, keys: [...new Set([...reads.keys, ...this.#laterKeys])] };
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
    if ((this.#laterKeys?.length ?? 0) === 0) this.finish(now, failure);
    else this.#startOver(now, { runsAlone: true });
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
      this.finish(now, call.isResent ? unknownCall() : staleCall(env, fenceMs));
    } else if ("kind" in found) this.finish(now, found);
    else {
      const receipt = receiptOf(this, found.token, term.responders, 0);
      this.finish(now, withReceipt(decodeReply(found.outcome), receipt));
    }
    return false;
  }

  /** The time that a refusal offers must also pass the fence of a bucket move. */
  get #fenceMs(): number {
    return Math.max(this.#term!.fenceMs, this.env.layout().catalogue.logFenceMs);
  }

  /** Step 3: Runs the plan, once its expired keys are deleted. */
  #runPlan(now: Instant, term: Term, reads: Reads): void {
    const { plan } = this;
    const expired = this.expiredKeys(reads.keys, reads.runAtMs);
    for (const key of expired) {
      const held = term.holds.ofKey(this.env.layout().partitioner, key);
      // Rule X2: An intent may keep the key alive, or its holder may have seen it as live.
      if (held !== undefined) return this.#awaitRelease(now, held);
    }
    const written = plan.writes(this);
    if (this.keys.awaitTurns(now, written)) return;
    const writes = expired.length > 0 || written.length > 0;
    // Rule L18: The commit would follow the pending changes of a range without having seen them.
    if (this.#mustWait(term, reads, writes)) return;
    const removal = expired.length > 0 ? removalOf(now, this, expired) : [];
    if ("kind" in removal) return this.#onPrepareFailed(now, removal);
    // Rule L19: The plan runs once the removal is chosen, so no clock can bring the key back.
    if (removal.length > 0) {
      const rows = removal.map((change) => logRowOf(this, change, true));
      return this.#remove(now, removal, rows);
    }
    const result = plan.run(now, this);
    if (result !== undefined) this.#onPlanned(now, result, reads);
  }

  expiredKeys(keys: readonly Key[], atMs: number = Infinity): readonly Key[] {
    const wallMs = Math.min(atMs, this.env.wall.ms);
    return keys.filter((key) => {
      const row = this.keys.row(key);
      return row !== DAMAGED && isExpired(row.record, wallMs);
    });
  }

  /**
   * A plain range need not wait, because it comes before the pending changes. The check of a
   * transaction waits, or those changes could reach the rows during its next turn (`turns.ts`).
   */
  #mustWait(term: Term, { keys, ranges = [] }: Reads, writes: boolean): boolean {
    const isTransaction = transactionOf(this.admitted) !== undefined;
    // Rule L43: The rows must not show a part of a large entry, even to a plain range.
    const isPlain = keys.length === 0 && !isTransaction && !term.isMerging;
    if (!writes && (isPlain || ranges.length === 0)) return false;
    const prefixes = ranges.map(({ key }) => key);
    const mustWait = term.awaitRanges(prefixes, this.#resume);
    if (mustWait) this.#phase = "waiting";
    return mustWait;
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
      commands.length > 0 || (this.#keys?.hasPending ?? hasPendingKey(env, request));
    const staged = new StagedCommits(env, rowId.partition);
    let outcome = result as Outcome;
    const holdChange = result.kind === "commit" ? result.holdChange : undefined;
    if (result.kind === "commit") {
      const { changes, mayUseReserve } = result;
      const problem = staged.add(now, request, changes, this.#rowsOf(result), mayUseReserve);
      if (problem !== undefined) return this.#refuse(now, problem);
      // The log makes a commit visible to every later request, as if all replicas had stored it.
      outcome = result.onQuorum(receiptOf(this, 0, -1, 1), { admitted, failed: 0 }) as Outcome;
    }
    if (commands.length > 0) {
      outcome = new LaterCommands(now, this, this.#term!, commands, staged).run(outcome);
    }
    // Rule X1: A hold needs an entry even if its part changes no row.
    if (staged.rows.length === 0 && !holdChange) return this.#confirm(now, outcome, reads);
    this.#propose(now, staged, isDependent, outcome, holdChange);
    this.plan.onCommitted?.(now);
  }

  encodeAhead(change: RowChange): void {
    (this.#encoded ??= new Map()).set(change, logRowOf(this, change, false));
  }

  #rowsOf({ changes }: Commit): readonly LogRow[] {
    const rows = changes.map((each) => this.#encoded?.get(each) ?? logRowOf(this, each, false));
    this.#encoded = undefined;
    return rows;
  }

  /** Step 4: Passes the commits to the log. A removal that precedes the plan has no `outcome`. */
  #propose(
    now: Instant,
    staged: StagedCommits,
    isDependent: boolean,
    outcome: Outcome | undefined,
    holdChange?: Commit["holdChange"],
  ): void {
    const { env, admitted } = this;
    const { changes, rows, groupSizes, onlyDeletes } = staged;
    const term = this.#term!;
    assert(this.#phase === "preparing" && !this.hasResponded, "a plan has run out of turn");
    // The room that an intent has reserved under a size limit is used only by its finish.
    if (holdChange?.kind === "take") holdChange.held.onReleased.push(() => staged.release());
    else this.#staged = staged;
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
      holdChange,
      isDependent,
      deadlineAt: this.#deadlineAt,
      onSend: () => {
        // Rule L21: The request has failed definitely, or has started again elsewhere.
        if (this.hasResponded) return false;
        this.#phase = "sent";
        this.#mayHaveWritten ||= outcome !== undefined;
        return true;
      },
      // Rule X3: Only an entry can store a hold, or its end.
      onDirect:
        mayBeDirect(admitted.request.call) && isOneWrite && holdChange === undefined
          ? () => {
              this.#releaseReservations();
              if (outcome !== undefined) this.#onDirect();
            }
          : undefined,
      done: (at, fate, token, accepted) => {
        assert(fate === "dropped" || this.#phase === "sent", "an unsent commit is {}", fate);
        assert(
          fate !== "chosen" || rows.length === 0 || token > tokenBefore,
          "a commit has the old token {}",
          token,
        );
        this.#releaseReservations();
        this.#phase = "preparing";
        if (this.hasResponded) return;
        if (outcome === undefined) return this.proceed(at);
        this.#onFate(at, fate, withReceipt(outcome, receiptOf(this, token, accepted, 1)));
      },
    };
    term.propose(now, proposal);
  }

  /** Step 5: Responds if the commits are chosen. */
  #onFate(now: Instant, fate: ProposalFate, outcome: Outcome): void {
    const { id, request, writeNeeded: needed } = this.admitted;
    // Rule L21: The next leader may choose the commit, which only its stored reply can show.
    if (fate === "unknown") {
      if (request.call !== undefined) return this.env.restart(now, id, { isInDoubt: true });
      const detail = "another node took over the key's log before the write was confirmed";
      return this.finish(now, failed("OUTCOME_UNKNOWN", detail, { needed }));
    }
    if (fate === "dropped") return this.#startOver(now);
    this.#finishChosen(now, outcome);
  }

  #finishChosen(now: Instant, outcome: Outcome): void {
    if (!this.plan.awaitsJournals || outcome.kind === "failed") return this.finish(now, outcome);
    this.#phase = "waiting";
    this.#term!.awaitJournals(now, (at, isJournaled) => {
      if (this.hasResponded) return;
      const detail = "the term has ended before a majority had journaled the step";
      this.finish(at, isJournaled ? outcome : failed("OUTCOME_UNKNOWN", detail));
    });
  }

  /** Steps 4 and 5 without a commit: The outcome holds only if no other node has led meanwhile. */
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
      else this.#finishChosen(at, withReceipt(result, receiptOf(this, token, voters, 0)));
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
      if (!term.isSoleVoter) {
        if (!needsConfirmation(request, outcome)) return onConfirmed(now);
        term.confirm(this.#deadlineAt, onConfirmed);
      }
      // Rule L38: No other node can lead, but a crash could undo a direct commit that the plan saw.
      else if (
        !this.env.logs.direct.awaitDurable(isOneKey ? request.key : undefined, onConfirmed)
      ) {
        return onConfirmed(now);
      }
    }
    this.plan.end?.(now, outcome);
  }

  /** Passes through the log behind all earlier proposals, without changes. */
  #followProposals(now: Instant, reply: CallReply | undefined, done: LogProposal["done"]): void {
    const onDirect = reply ? undefined : () => {};
    const empty = { changes: [], rows: [], reply, onlyDeletes: true, isDependent: true };
    const deadlineAt = this.#deadlineAt;
    this.#term!.propose(now, { ...empty, deadlineAt, onSend: () => true, onDirect, done });
  }

  /** Fails a write whose commit cannot be proposed. */
  #refuse(now: Instant, failure: Failed): void {
    if (this.mustStoreReply()) this.#confirm(now, failure, NO_READS);
    else this.finish(now, failure);
  }

  /**
   * Whether a reply without a commit must be stored, to stop an earlier request of the call. A home
   * also stores it if its attempt may outlast the timeout, or each resend would start another one.
   */
  mustStoreReply(): boolean {
    const { request, deadlineAt } = this.admitted;
    if (request.call === undefined) return false;
    return request.call.isResent || (!!stepOf(request) && this.#deadlineAt > deadlineAt);
  }

  finish(now: Instant, result: Outcome): void {
    assert(
      !this.#mayHaveWritten || result.kind !== "failed" || result.code === "OUTCOME_UNKNOWN",
      "a write that has been sent would fail definitely",
    );
    this.respond(now, result);
    this.close(now);
    this.plan.end?.(now, result);
  }

  /** Routes the request again, which may lead to another node. */
  #startOver(now: Instant, changes?: RequestChanges): void {
    this.env.restart(now, this.admitted.id, changes);
  }

  #onDirectPut(now: Instant): void {
    this.admitted.timer.begin(now, "replicas");
    this.#phase = "sent";
    this.#mayHaveWritten = true;
    this.#onDirect();
    this.plan.onCommitted?.(now);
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
   * A new write that has not been sent fails before its timeout. The refusal then reaches a
   * forwarder or a client in time, whose own timeout would leave the outcome unknown. So does a
   * request that waits for a hold, or its forwarder would take this node for unresponsive.
   *
   * The slices of a large plan do not count, or a busy node would start it over and over. If its
   * caller resends the call meanwhile, that request waits for the plan, and then finds its reply.
   */
  get #deadlineAt(): Instant {
    const { request, runsAt, deadlineAt } = this.admitted;
    const isNew = request.call?.isResent === false && !this.#mayHaveWritten;
    const isEarly = isNew || this.#heldSince !== undefined;
    const computedMs = this.#keys?.computedMs ?? 0;
    return computedMs + (isEarly ? runsAt + (deadlineAt - runsAt) * REFUSAL_RATIO : deadlineAt);
  }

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
      return this.finish(now, { ...unknown, isSettled: true });
    }
    // Rule L21: A later leader may choose an entry that only this node's log has.
    if (this.#mayHaveWritten) {
      const detail = "the write was sent, but no majority of the replicas confirmed it in time";
      return this.finish(now, failed("OUTCOME_UNKNOWN", detail, { needed }));
    }
    if (this.#heldSince !== undefined) return this.#failHeld(now);
    // Until it is proposed, a program runs or waits for earlier ones, which needs no votes.
    const isInProgram = request.operation === "transaction" && this.#phase === "preparing";
    const keys = this.#keys;
    if (keys && (keys.isWaiting || isInProgram)) return this.finish(now, keys.timeoutFailure());
    const detail =
      "fewer than a majority of the replicas voted before the timeout; nothing was written. If " +
      "they are up, see gramme status for nodes that are recovering or have a full disk";
    this.finish(now, failed("QUORUM_NOT_MET", detail, { needed }));
  }

  onLost(): void {}

  /** A commit that is in the log is resent when its term ends. */
  override get isOutdated(): boolean {
    return !this.#mayHaveWritten;
  }

  override retire(now: Instant): void {
    assert(this.#phase !== "sent" || !this.#mayHaveWritten, "a sent commit would run again");
    super.retire(now);
    this.plan.end?.(now, undefined);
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
}

function needsConfirmation({ isUnconfirmed }: ClientRequest, outcome: Outcome): boolean {
  const hasVersion = ({ kind }: Outcome): boolean => kind === "found" || kind === "not-found";
  // Rule L47: A caller can check only a version, so a failure such as WRONG_TYPE must not be stale.
  return !isUnconfirmed || !hasVersion(outcome) || !laterOutcomesOf(outcome).every(hasVersion);
}

function onlyReads({ operation, body }: ClientRequest): boolean {
  return operation === "batch" ? writtenItemsOf(body).length === 0 : isReadOnly(operation);
}

function withReadQuorum(admitted: AdmittedRequest, mask: number, needed: number): AdmittedRequest {
  const readSets = [{ mask, needed, primaries: needed }];
  const regions = { coordinators: -1, remote: [], ...admitted.regions, readSets };
  return { ...admitted, regions, readNeeded: needed, readPrimaries: needed };
}
