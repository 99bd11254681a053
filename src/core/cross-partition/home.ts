/**
 * Commits an atomic batch whose keys are in several scopes (`model/ring/scope.ts`), by two-phase
 * commit over their commit logs. Read this file first. The scope of the request's key is the home,
 * and the others are participants. Each has a part of the batch.
 *
 *     home                                           each participant (`participant.ts`)
 *       │  1. takes a decision row
 *       │── 2. prepare, one after the other ─────────▶│  checks and plans its part, commits the
 *       │◀────────────────────────────────────────────│  deltas as an intent, and holds its scope
 *       │  3. checks and plans its own part, and commits it with the decision and the reply
 *       │  4. responds
 *       │── 5. finish, all at once ──────────────────▶│  applies or drops the deltas, and releases
 *       │◀─ ask, if no finish arrives (`steps.ts`) ───│
 *
 * The transaction takes effect in step 3. This is safe for these reasons:
 *
 * - It is serializable. All other scopes are held then, so their checks still hold, and no request
 *   sees one of them before its deltas are applied.
 * - It is atomic. The decision is one commit, and intents and holds outlive their leader. A
 *   participant drops its intent only once the attempt can never commit.
 * - It acts once. The reply is stored with the decision, like that of any write.
 *
 * Only a commit is recorded. An attempt that ends in any other way leaves nothing to clean up at
 * its home, and the caller's retry is a new attempt. A comment that starts with a rule refers to
 * docs/internals/safety-rules.md.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { isDelete } from "../commit-log/staged-commits.ts";
import type { Term } from "../commit-log/term.ts";
import type { Key } from "../model/keys/key.ts";
import { conflictOf } from "../plans/batch-plan.ts";
import { KeyHold } from "../plans/key-hold.ts";
import type { Commit, Plan, PlannedWrite } from "../plans/plan.ts";
import type { Reads } from "../plans/prepare.ts";
import { STILL_WAITING } from "../plans/turns.ts";
import {
  type AtomicBatch,
  type AtomicItem,
  type AtomicItemResult,
  batchKeysOf,
  decodeAtomicResults,
  decodeConflict,
  encodeAtomicResults,
} from "../protocol/atomic-batch.ts";
import { type BatchPart, turnIdIn } from "../protocol/batch-parts.ts";
import { type CallId, isSameCall } from "../protocol/call-id.ts";
import type { Attempt, CommitStep } from "../protocol/cross-partition.ts";
import { encodeDecision } from "../protocol/transaction-rows.ts";
import {
  type Failed,
  failed,
  type FailureCode,
  type Outcome,
  type ResultOutcome,
} from "../protocol/outcomes.ts";
import { type AdmittedRequest, emptyReceipt } from "../quorum/operation.ts";
import type { DecisionRows } from "./decision-rows.ts";
import { commitOf, PartPlan, putOf, resultOf } from "./part-plan.ts";
import type { CommitSteps, StepEnv } from "./steps.ts";

/** With these codes, the participant has not responded, or could not run the prepare. */
const UNREACHED: ReadonlySet<FailureCode> = new Set<FailureCode>([
  "OUTCOME_UNKNOWN",
  "QUORUM_NOT_MET",
  "UNAVAILABLE",
  "NOT_OWNER",
]);

/** After these failures of a batch, its caller tries again. */
const RETRIED: ReadonlySet<string> = new Set(["CONFLICT", "OVERLOADED", "QUORUM_NOT_MET"]);

/** The state that the homes of one node share. */
export interface Homes {
  readonly env: StepEnv;
  readonly steps: CommitSteps;
  /** The attempts that may still commit, by their numbers. */
  readonly open: Map<number, HomePlan>;
  rowsOf(term: Term, partition: number): DecisionRows;
}

export interface DividedBatch {
  readonly whole: AtomicBatch;
  readonly own: BatchPart;
  /** In the order of their scopes. */
  readonly others: readonly BatchPart[];
}

/** One attempt. A request that starts over, as in another term, gets a new plan. */
export class HomePlan implements Plan {
  readonly call: CallId | undefined;
  /** The resent requests of the call that wait for the end of this attempt. */
  readonly waiters: KeyHold = new KeyHold(-Infinity);
  readonly #homes: Homes;
  readonly #batch: DividedBatch;
  readonly #part: PartPlan;
  readonly #id: number;
  readonly #results: Map<AtomicItem, AtomicItemResult> = new Map();
  /** The participants that hold their scopes for this attempt, or may do so. */
  readonly #scopes: number[] = [];
  #phase: "new" | "preparing" | "prepared" | "proposed" | "ended" = "new";
  #term: Term | undefined = undefined;
  #rows: DecisionRows | undefined = undefined;
  #attempt: Attempt | undefined = undefined;
  #hasIntents = false;
  #failure: Failed | undefined = undefined;
  /** Why a participant has refused its items. The batch fails for it only if all checks hold. */
  #refusal: Failed | undefined = undefined;
  /** The part that has met the turn of another transaction, until the home waits for that. */
  #blockedPart: BatchPart | undefined = undefined;

  /** The request of `admitted` has only the home's part. */
  constructor(homes: Homes, admitted: AdmittedRequest, batch: DividedBatch) {
    this.call = admitted.request.call;
    this.#homes = homes;
    this.#batch = batch;
    this.#part = new PartPlan(homes.env, admitted);
    this.#id = admitted.id;
    admitted.timer.onDivided(batch.others.length + 1);
  }

  reads(now: Instant, write: PlannedWrite): Reads {
    return this.#part.whole.reads(now, write);
  }

  writes(write: PlannedWrite): readonly Key[] {
    const own = this.#part.whole.writes(write);
    return this.#attempt === undefined ? own : [...own, this.#attempt.decisionKey];
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    let result: Commit | Outcome | undefined = this.#failure;
    if (this.#phase === "new") result = this.#begin(now, write);
    else if (this.#phase === "prepared") result = this.#decide(now, write);
    // A transaction claims its own turns after a refusal. A plain batch cannot.
    if (result !== STILL_WAITING || this.#batch.whole.turn !== undefined) return result;
    if (this.#blockedPart?.items.length === 0) return result;
    this.#awaitTurn(now, write);
    return undefined;
  }

  onCommitted(now: Instant): void {
    this.#phase = "proposed";
    this.#part.whole.onCommitted?.(now);
  }

  end(now: Instant, outcome: Outcome | undefined): void {
    this.#part.whole.end?.(now, outcome);
    const phase = this.#phase;
    if (phase === "ended") return;
    this.#phase = "ended";
    this.#homes.open.delete(this.#id);
    this.#report(phase, outcome);
    this.#homes.env.logs.defer((at) => this.waiters.release(at));
    const attempt = this.#attempt;
    if (attempt === undefined) return;
    // Rule X5: A later term may choose a proposed decision, so the home must not drop its parts.
    if (phase !== "proposed") {
      this.#rows!.giveBack(attempt.decisionKey, true);
      return this.#homes.steps.finish(now, "drop", attempt, this.#scopes);
    }
    if (outcome?.kind === "result") return this.#apply(now, attempt);
    // Rule X7: The decision may be chosen or not, and the participants will ask for it.
    this.#rows!.giveBack(attempt.decisionKey, false);
  }

  /** Step 1: Opens the attempt, unless its own checks already fail. */
  #begin(now: Instant, write: PlannedWrite): Failed | undefined {
    const { env, open } = this.#homes;
    const { call } = this;
    // A second attempt would find the scopes held, and its failure would settle the call.
    const earlier =
      call?.isResent && [...open.values()].find((each) => isSameCall(call, each.call));
    if (earlier) {
      write.keys.awaitHold(now, earlier.waiters);
      return undefined;
    }
    const refusal = this.#part.batch.precheck(now, write);
    if (refusal !== undefined) return this.#inBatch(refusal, this.#batch.own);
    const { partition } = write.admitted.rowId;
    this.#phase = "preparing";
    this.#term = env.logs.termOf(partition)!;
    open.set(this.#id, this);
    write.admitted.timer.begin(now, "prepare");
    const rows = (this.#rows = this.#homes.rowsOf(this.#term, partition));
    rows.take(now, (at, decisionKey) => {
      if (decisionKey === undefined) return this.#fail(at, write, unreached());
      if (this.#phase === "ended") return rows.giveBack(decisionKey, true);
      this.#attempt = { attempt: this.#id, decisionKey };
      write.keys.postpone(at - now);
      this.#prepareNext(at, write);
    });
    return undefined;
  }

  /** Step 2: Sends the next participant its part. The timeout grows by the time of each one. */
  #prepareNext(now: Instant, write: PlannedWrite, next = 0): void {
    const part = this.#batch.others[next];
    // Rule X8: All attempts take their scopes in one order, so no two of them wait for each other.
    if (part === undefined) {
      this.#phase = "prepared";
      return write.proceed(now);
    }
    const { steps } = this.#homes;
    const [attempt, { scope }] = [this.#attempt!, part];
    const body = bodyOf(this.#batch.whole, part, { kind: "prepare", ...attempt, scope });
    const { ttlMs } = write.admitted.request;
    const timeoutMs = Math.max(1, Math.floor(write.keys.deadlineAt - now));
    this.#scopes.push(scope);
    steps.send(batchKeysOf(part)[0]!, body, { timeoutMs, ttlMs }, (at, outcome) => {
      // The drop of an attempt that has ended may have overtaken this prepare.
      if (this.#phase === "ended") return steps.finish(at, "drop", attempt, [scope]);
      // Rule X4: A second prepare could arrive after the finish, and would be applied again.
      if (outcome.kind === "failed") {
        if (outcome.code !== "OUTCOME_UNKNOWN") this.#scopes.pop();
        const failure = this.#inBatch(outcome, part);
        if (RETRIED.has(failure.code)) return this.#fail(at, write, failure);
        // The items may follow from an outdated read of a later scope, whose check must fail first.
        this.#refusal ??= failure;
      } else this.#addResults(part, outcome);
      this.#hasIntents ||= part.items.length > 0;
      write.keys.postpone(at - now);
      this.#prepareNext(at, write, next + 1);
    });
  }

  /** Releases the participants at once, because the response may have to wait for the home. */
  #fail(now: Instant, write: PlannedWrite, failure: Failed): void {
    this.#failure = failure;
    this.end(now, failure);
    write.proceed(now);
  }

  /** Waits without any hold, like a write of the refused part, and then starts a new attempt. */
  #awaitTurn(now: Instant, write: PlannedWrite): void {
    const { env, steps } = this.#homes;
    const part = this.#blockedPart;
    if (part === undefined) return env.restart(now, this.#id);
    [this.#blockedPart, this.#failure] = [undefined, STILL_WAITING];
    this.end(now, STILL_WAITING);
    const claim = part.items.map(({ key }) => key);
    const turn = { id: this.#id, isRerun: true, waitedMs: 0, turnMs: 1 };
    const wait = new KeyHold(-Infinity);
    write.keys.awaitHold(now, wait);
    steps.send(claim[0]!, { checks: [], items: [], turn, claim }, {}, (at, outcome) => {
      // A node can refuse the claim at once, so another attempt would follow without any pause.
      if (outcome.kind === "failed" && outcome.code !== "CONFLICT") {
        this.#failure = this.#inBatch(outcome, part);
      }
      wait.release(at);
    });
  }

  /** Step 3: Plans the home's part and the decision, which most attempts without writes omit. */
  #decide(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    const { env, admitted } = write;
    const { whole, own, others } = this.#batch;
    const { attempt, decisionKey } = this.#attempt!;
    assert(
      this.#term === this.#homes.env.logs.termOf(admitted.rowId.partition),
      "attempt {} has outlasted its term",
      attempt,
    );
    if (this.#refusal !== undefined) {
      return this.#inBatch(this.#part.batch.precheck(now, write) ?? this.#refusal, own);
    }
    assert(this.#scopes.length === others.length, "attempt {} is not prepared", attempt);
    const part = this.#part.run(now, write);
    if (part === undefined || "kind" in part) return part && this.#inBatch(part, own);
    const receipt = emptyReceipt(env, admitted);
    this.#addResults(own, resultOf(part.result, receipt));
    const result = encodeAtomicResults(whole.items.map((item) => this.#results.get(item)!));
    // Rule X1: An attempt that has seen pending changes takes effect only after those. Its decision
    // keeps the participants held until then.
    const needsDecision = this.#hasIntents || part.changes.length > 0 || write.keys.hasPending;
    if (!needsDecision) return resultOf(result, receipt);
    const decision = putOf(write, decisionKey, encodeDecision({ attempt, scopes: this.#scopes }));
    if ("kind" in decision) return decision;
    const mayUseReserve = part.changes.every(isDelete);
    return { ...commitOf([...part.changes, decision], result), mayUseReserve };
  }

  /** Step 5: Finishes the participants of a chosen decision. */
  #apply(now: Instant, attempt: Attempt): void {
    // Rule X7: The row is free only once no participant can ask for this decision.
    const giveBack = (_: Instant, isFinished: boolean): void =>
      this.#rows!.giveBack(attempt.decisionKey, isFinished);
    // Rule X13: A finish must not reach a backup that lacks the decision.
    this.#term!.awaitJournals(now, (at, isJournaled) => {
      if (isJournaled) this.#homes.steps.finish(at, "apply", attempt, this.#scopes, giveBack);
      else giveBack(at, false);
    });
  }

  /** A plan that has not begun is no attempt, unless its own checks have failed. */
  #report(phase: string, outcome: Outcome | undefined): void {
    const isConflict = outcome?.kind === "failed" && outcome.code === "CONFLICT";
    if (phase === "new" && !isConflict) return;
    const failure = phase === "proposed" ? "unknown" : isConflict ? "conflict" : "aborted";
    const result = outcome?.kind === "result" ? "committed" : failure;
    const scopes = this.#batch.others.length + 1;
    this.#homes.env.effects.emit({ kind: "attempt-ended", result, scopes });
  }

  /** The fencing token of a participant's key is that of the prepare, which is in its own log. */
  #addResults({ items }: BatchPart, { result, receipt }: ResultOutcome): void {
    const token = receipt.sequence;
    for (const [at, each] of decodeAtomicResults(result)!.entries()) {
      this.#results.set(items[at]!, { ...each, token });
    }
  }

  /** Turns the failure of a part into that of the batch, which has certainly not committed. */
  #inBatch(failure: Failed, part: BatchPart): Failed {
    const { code, detail, context } = failure;
    if (UNREACHED.has(code)) return unreached();
    // The caller would take the epoch in this failure for that of the home's bucket.
    if (code === "KIND_MISMATCH") return failed(code, detail);
    if (code !== "CONFLICT") return failure;
    if (context.length === 0) {
      this.#blockedPart = part;
      return STILL_WAITING;
    }
    const all = this.#batch.whole.checks;
    const failedChecks = decodeConflict(context)!.map((check) => {
      return { ...check, index: all.indexOf(part.checks[check.index]!) };
    });
    return conflictOf(all, failedChecks);
  }
}

/** Returns the batch with which the leader of a scope runs its part. */
export function bodyOf({ turn }: AtomicBatch, part: BatchPart, step: CommitStep): AtomicBatch {
  const { scope, checks, items } = part;
  return { checks, items, turn: turn && { ...turn, id: turnIdIn(scope, turn.id) }, step };
}

function unreached(): Failed {
  const detail =
    "a majority of the replicas of another key of the transaction did not respond in time; " +
    "nothing was written";
  return failed("QUORUM_NOT_MET", detail, { needed: 1 });
}
