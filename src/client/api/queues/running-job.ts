/**
 * One attempt at a job, from its claim to the write that records how it has ended.
 *
 * Rule Q3: Every write of the attempt depends on the claim. Once another worker has taken the job,
 * or it was canceled, none of them takes effect. The lease decides only when another worker may
 * take the job, so the writes of `complete` act once even with wrong clocks or a paused process.
 */
import { assert } from "../../../core/base/assert.ts";
import { idOf, type JobRecord } from "../../../core/commands/job-record.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { invalidOption } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { toUserKey } from "../../request/user-key.ts";
import { pause } from "../named-consumer.ts";
import { startTransaction } from "../run-transaction.ts";
import { type StoreTransaction, Transaction } from "../transaction.ts";
import { JobError } from "./job-error.ts";
import {
  type Decoded,
  delay,
  type JobContext,
  messageOf,
  notFinal,
  recordFailure,
} from "./job-failure.ts";
import { hasJobChanged, isOutage } from "./job-store.ts";
import { type JobFields, stepItems } from "./job-writes.ts";
import type { Job } from "./queue-contract.ts";

/**
 * How an attempt has ended. An interruption is not the job's fault, so it uses up no retry. Nor
 * does an undecodable value, which an enqueue has merged into the job just before its claim.
 */
type Outcome =
  | { readonly kind: "returned" }
  | { readonly kind: "failed" | "interrupted" | "undecodable" | "lost"; readonly error: unknown };

export const OUTAGE_PAUSE_MS = 1_000;
const RENEWALS_PER_LEASE = 3;

export class RunningJob {
  readonly key: Key;
  readonly #context: JobContext;
  /** The job as this attempt has claimed it. */
  readonly #record: JobRecord;
  /** The condition of every write of this attempt. */
  readonly #claimed: JobFields;
  /** It is false once the claim is known to have ended. */
  #isHeld = true;
  /** The lease counts from before its write was sent, so it ends here first. */
  #leaseEndsAt: number;
  #cancelLeaseTimers: readonly (() => void)[] = [];
  /** The calls of `complete` and the write of the outcome run one at a time. */
  #lastTurn: Promise<unknown> = Promise.resolve();
  /** Whether a commit of `complete` may be what has ended the claim. */
  #isCommitting = false;
  /** The store may be closing, so no write is repeated, even that of an earlier outcome. */
  #isInterrupted = false;
  #completion: "done" | { readonly error: unknown } | undefined = undefined;
  #outcome: Outcome | undefined = undefined;
  #onOutcome: () => void = () => {};
  readonly #ended: Promise<void> = new Promise((resolve) => (this.#onOutcome = resolve));
  /** It is created on first use, because that costs more than the rest of a short job. */
  #abort: AbortController | undefined = undefined;

  constructor(context: JobContext, key: Key, record: JobRecord, sentAt: number) {
    assert(record.claim !== undefined && record.isStarted === true, "a job runs without a claim");
    this.#context = context;
    this.key = key;
    this.#record = record;
    this.#claimed = { state: "running", claim: record.claim };
    this.#leaseEndsAt = sentAt + context.settings.leaseMs;
  }

  /** Runs the handler, and records the outcome. It does not wait for a handler that is aborted. */
  async run(handler: (job: Job<unknown>) => unknown, decoded: Decoded): Promise<void> {
    const { jobs, settings } = this.#context;
    const cancelTimeout = jobs.clock.after(settings.timeoutMs, () => {
      const problem = `the attempt has taken longer than ${settings.timeoutMs} ms`;
      const remedy = "Raise the option timeoutMs of work, or split the job";
      this.#end({ kind: "failed", error: new GrammeError("TIMED_OUT", problem, { remedy }) }, true);
    });
    this.#startLeaseTimers();
    if ("value" in decoded) this.#start(handler, decoded.value);
    else this.#end({ kind: "undecodable", error: decoded.error });
    await this.#ended;
    cancelTimeout();
    const isRecorded = await this.#inTurn(() => this.#recordOutcome());
    this.#release();
    if (isRecorded) return;
    // The job may have been canceled. If this step fails, another follows when the lease expires.
    const canceled = { ...this.#claimed, state: "stopping" } as const;
    await jobs.step(jobs.endOf(this.key, this.#record, canceled)).catch(() => {});
  }

  /** Aborts the handler, and gives the job back. */
  interrupt(error: unknown): void {
    this.#isInterrupted = true;
    this.#end({ kind: "interrupted", error }, true);
  }

  /** Aborts the handler if the job is stopping. */
  async checkCancellation(): Promise<void> {
    const record = (await this.#context.jobs.read(this.key))?.record;
    if (record?.state === "stopping" && record.claim === this.#record.claim) this.#lose();
  }

  #start(handler: (job: Job<unknown>) => unknown, value: unknown): void {
    const signal = (): AbortSignal => (this.#abort ??= new AbortController()).signal;
    const job: Job<unknown> = {
      key: toUserKey(this.key),
      value,
      id: idOf(this.#record),
      attempt: (this.#record.failures ?? 0) + 1,
      get signal() {
        return signal();
      },
      complete: (body) => {
        const completed = this.#inTurn(() => this.#complete(body));
        // The outcome reports the error, even if the handler does not wait for this promise.
        completed.catch(() => {});
        return completed;
      },
    };
    if (this.#outcome === undefined && this.#checkLease()) {
      // The timeout and the lease also apply to a call of `complete` that is not awaited.
      const end = (outcome: Outcome) => this.#lastTurn.then(() => this.#end(outcome));
      void new Promise((resolve) => resolve(handler(job))).then(
        () => end({ kind: "returned" }),
        (error: unknown) => end({ kind: "failed", error }),
      );
    }
  }

  #end(outcome: Outcome, aborts = false): void {
    if (this.#outcome !== undefined) return;
    this.#outcome = outcome;
    if (aborts && "error" in outcome) (this.#abort ??= new AbortController()).abort(outcome.error);
    this.#onOutcome();
  }

  #throwIfAborted(): void {
    this.#abort?.signal.throwIfAborted();
  }

  #inTurn<Result>(write: () => Promise<Result>): Promise<Result> {
    const result = this.#lastTurn.then(write);
    this.#lastTurn = result.catch(() => {});
    return result;
  }

  async #complete<Result>(
    body: (tx: StoreTransaction) => Result | PromiseLike<Result>,
  ): Promise<Result> {
    const { jobs } = this.#context;
    if (this.#completion === "done") {
      throw new GrammeError("INVALID_ARGUMENT", "the job has already completed");
    }
    try {
      if (typeof body !== "function") throw invalidOption("the callback", "a function", body);
      const result = await startTransaction(
        jobs.access,
        (attempt) => attempt,
        async (attempt) => {
          this.#isCommitting = false;
          this.#throwUnlessHeld();
          // These come first, so that `body` can enqueue a job with the same key.
          const end = jobs.endOf(this.key, this.#record, this.#claimed);
          attempt.append(async () => stepItems(end, true));
          // An attempt that is aborted must neither commit, nor wait for `body` to return.
          const returned = Promise.resolve(body(new Transaction(attempt, jobs.access)));
          const value = await Promise.race([
            returned,
            this.#ended.then(() => this.#throwIfAborted()).then(() => returned),
          ]);
          this.#throwUnlessHeld();
          this.#isCommitting = true;
          return value;
        },
        undefined,
      );
      this.#completion = "done";
      this.#release();
      return result;
    } catch (thrown) {
      const hasChanged = hasJobChanged(thrown);
      const error = hasChanged ? leaseLost(this.key) : thrown;
      this.#completion = { error };
      this.#isCommitting = false;
      if (hasChanged || !this.#isHeld) this.#lose();
      throw error;
    }
  }

  #throwUnlessHeld(): void {
    if (!this.#checkLease()) throw leaseLost(this.key);
    this.#throwIfAborted();
  }

  /** Returns false if the outcome has had no effect. */
  async #recordOutcome(): Promise<boolean> {
    const [context, key, completion] = [this.#context, this.key, this.#completion];
    let outcome = this.#outcome!;
    if (completion === "done") {
      if (outcome.kind === "failed") context.report("after-completion", outcome.error, key);
      return true;
    }
    // The job must not complete without its writes, even if the handler has caught their error.
    if (outcome.kind === "returned" && completion) outcome = { kind: "failed", ...completion };
    if (outcome.kind !== "lost" && (await this.#write(() => this.#store(outcome)))) return true;
    context.report("lease-lost", "error" in outcome ? outcome.error : leaseLost(key), key);
    return false;
  }

  async #store(outcome: Outcome): Promise<boolean> {
    const [context, key, record, expected] = [this.#context, this.key, this.#record, this.#claimed];
    const { jobs } = context;
    if (outcome.kind === "returned") return jobs.step(jobs.endOf(key, record, expected));
    if (outcome.kind === "interrupted" || outcome.kind === "undecodable") {
      // Rule Q12: No handler has got that value, so the job must not wait for a decoder forever.
      const isStarted = outcome.kind === "interrupted" || undefined;
      const change = { state: "ready", at: jobs.nowMs, isStarted } as const;
      return jobs.step({ key, expected: notFinal(expected), change });
    }
    const { error } = outcome;
    if (error instanceof JobError || !isOutage(error)) {
      return recordFailure(context, { key, record, expected }, error);
    }
    const fields = { error: messageOf(error) };
    const isStored = await delay(jobs, { key, record, expected }, OUTAGE_PAUSE_MS, fields);
    if (isStored) context.report("outage", error, key);
    return isStored;
  }

  /** Repeats a step through outages while the lease lasts. Returns false if it has no effect. */
  async #write(step: () => Promise<boolean>): Promise<boolean> {
    const { clock } = this.#context.jobs;
    while (this.#isHeld) {
      try {
        if (await step()) return true;
        this.#isHeld = false;
      } catch (error) {
        this.#context.report("outage", error, this.key);
        if (!isOutage(error) || this.#isInterrupted) break;
        if (clock.now() + OUTAGE_PAUSE_MS >= this.#leaseEndsAt) break;
        await pause(clock, OUTAGE_PAUSE_MS);
      }
    }
    return false;
  }

  #startLeaseTimers(): void {
    const { jobs, settings } = this.#context;
    const leftMs = this.#leaseEndsAt - jobs.clock.now();
    const renewInMs = leftMs - settings.leaseMs + settings.leaseMs / RENEWALS_PER_LEASE;
    for (const cancel of this.#cancelLeaseTimers) cancel();
    this.#cancelLeaseTimers = [
      jobs.clock.after(Math.max(0, renewInMs), () => void this.#renew()),
      jobs.clock.after(Math.max(0, leftMs), () => this.#lose()),
    ];
  }

  async #renew(): Promise<void> {
    if (this.#outcome !== undefined || !this.#checkLease()) return;
    const { jobs } = this.#context;
    const { leaseMs } = this.#context.settings;
    let sentAt = 0;
    const isRenewed = await this.#write(() => {
      sentAt = jobs.clock.now();
      const change = { at: jobs.nowMs + leaseMs };
      return jobs.step({ key: this.key, expected: this.#claimed, change });
    });
    const mayHaveCompleted = this.#isCommitting || this.#completion === "done";
    if (!this.#isHeld && !mayHaveCompleted) this.#lose();
    // A renewal that ends after the attempt must not start the lease timers again.
    if (!isRenewed || !this.#isHeld) return;
    this.#leaseEndsAt = sentAt + leaseMs;
    this.#startLeaseTimers();
  }

  /** After a pause of the process, other code may run before the timer of the lease. */
  #checkLease(): boolean {
    if (!this.#isHeld) return false;
    if (this.#context.jobs.clock.now() < this.#leaseEndsAt) return true;
    this.#lose();
    return false;
  }

  #lose(): void {
    this.#end({ kind: "lost", error: leaseLost(this.key) }, true);
  }

  #release(): void {
    this.#isHeld = false;
    for (const cancel of this.#cancelLeaseTimers) cancel();
  }
}

function leaseLost(key: Key): GrammeError {
  const problem = "the worker has lost the lease of the job, or the job was canceled";
  const remedy = "Raise the option leaseMs of work if the event loop blocks";
  return new GrammeError("CONFLICT", problem, { remedy, key });
}
