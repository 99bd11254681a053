/**
 * One attempt at a job, from its claim to the write that records how it has ended.
 *
 * Every write of the attempt depends on the claim. Once another worker has taken the job, or it was
 * canceled, none of them takes effect. The lease decides only when another worker may take the job,
 * so the writes of `complete` act once even if clocks are wrong or the process pauses.
 */
import type { Key } from "../../../core/model/keys/key.ts";
import type { AtomicItem } from "../../../core/protocol/atomic-batch.ts";
import { invalidOption } from "../../request/call-options.ts";
import { decodeWith } from "../../request/codec.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { outsideCallback } from "../../request/running-callback.ts";
import { toUserKey } from "../../request/user-key.ts";
import { pause } from "../named-consumer.ts";
import { startTransaction } from "../run-transaction.ts";
import { type StoreTransaction, Transaction } from "../transaction.ts";
import {
  bytesOfPayload,
  endItems,
  inState,
  internalKey,
  type JobRecord,
  leaseItems,
  putItem,
  releaseItems,
  triggerItem,
} from "./job-record.ts";
import { isOutage, type JobStore, type StoredJob } from "./job-store.ts";
import type { Job, JobFailure, WorkOptions } from "./queue-contract.ts";

export type WorkSettings = {
  readonly [Name in keyof Omit<WorkOptions, "signal" | "onError">]-?: number;
};

/** What an attempt needs of its worker. */
export interface JobContext {
  readonly jobs: JobStore;
  readonly settings: WorkSettings;
  report(type: JobFailure["type"], error: unknown, key?: Key): void;
}

/** How an attempt has ended. An interruption is not the job's fault, so it uses up no retry. */
type Outcome =
  | { readonly kind: "returned" }
  | { readonly kind: "failed" | "interrupted" | "lost"; readonly error: unknown };

export const BACKOFF_MS_MAX = 3_600_000;
export const OUTAGE_PAUSE_MS = 1_000;
const RENEWALS_PER_LEASE = 3;
const MESSAGE_LENGTH_MAX = 600;

/** Returns the writes that record a failed attempt, and what they mean for the job. */
export function afterFailure(
  { jobs, settings }: JobContext,
  { key, record }: Pick<StoredJob, "key" | "record">,
  error: unknown,
  isRetryable: boolean,
): { readonly type: "retry" | "dead-letter"; readonly items: readonly AtomicItem[] } {
  const failures = (record.failures ?? 0) + 1;
  const failed = { ...record, failures, error: messageOf(error) };
  if (failures > settings.retries || !isRetryable) {
    const letter = putItem(key, inState(key, failed, "dead", jobs.nowMs), settings.deadLetterTtlMs);
    return { type: "dead-letter", items: endItems(key, record, letter) };
  }
  // The random part keeps jobs that have failed together from returning together.
  const factor = 2 ** Math.min(failures - 1, 32) * (1 + jobs.clock.random() / 4);
  const at = jobs.nowMs + Math.ceil(Math.min(settings.backoffMs * factor, BACKOFF_MS_MAX));
  return { type: "retry", items: [putItem(key, inState(key, failed, "delayed", at))] };
}

export function messageOf(error: unknown): string {
  const { message = error } = Object(error) as { readonly message?: unknown };
  const text =
    typeof message === "string" ? message : `the handler threw a value of type ${typeof error}`;
  return text.slice(0, MESSAGE_LENGTH_MAX);
}

export class RunningJob {
  readonly #context: JobContext;
  readonly #key: Key;
  /** The job as this attempt has last stored it. It is undefined once the claim has ended. */
  #held: StoredJob | undefined;
  /** The lease counts from before its write was sent, so it ends here first. */
  #leaseEndsAt: number;
  #cancelLeaseTimers: readonly (() => void)[] = [];
  /** The calls of `complete` and the write of the outcome run one at a time. */
  #lastTurn: Promise<unknown> = Promise.resolve();
  /** Those writes wait for the last renewal, because they need the version that it stores. */
  #renewal: Promise<void> | undefined = undefined;
  /** Whether a commit of `complete` may be what has ended the claim. */
  #isCommitting = false;
  #completion: "done" | { readonly error: unknown } | undefined = undefined;
  #outcome: Outcome | undefined = undefined;
  #onOutcome: () => void = () => {};
  readonly #ended: Promise<void> = new Promise((resolve) => (this.#onOutcome = resolve));
  /** It is created on first use, because that costs more than the rest of a short job. */
  #abort: AbortController | undefined = undefined;

  constructor(context: JobContext, claimed: StoredJob, sentAt: number) {
    this.#context = context;
    this.#key = claimed.key;
    this.#held = claimed;
    this.#leaseEndsAt = sentAt + context.settings.leaseMs;
  }

  /** Runs the handler, and records the outcome. It does not wait for a handler that is aborted. */
  async run(handler: (job: Job<unknown>) => unknown): Promise<void> {
    const { jobs, settings } = this.#context;
    const cancelTimeout = jobs.clock.after(settings.timeoutMs, () => {
      const problem = `the attempt has taken longer than ${settings.timeoutMs} ms`;
      const remedy = "Raise the option timeoutMs of work, or split the job";
      this.#end({ kind: "failed", error: new GrammeError("TIMED_OUT", problem, { remedy }) }, true);
    });
    const { record } = this.#held!;
    this.#startLeaseTimers();
    const isDecoded = this.#start(handler);
    await this.#ended;
    cancelTimeout();
    await this.#inTurn(() => this.#record(isDecoded));
    const isRemoved = this.#held === undefined && this.#completion !== "done";
    this.#release();
    // If this fails, the tenant's next job starts when the lease expires.
    if (isRemoved && record.entryId !== undefined) await this.#freeTenant(record).catch(() => {});
  }

  /** Lets the next ordered job start, after this one was canceled. */
  async #freeTenant(record: JobRecord): Promise<void> {
    const [{ jobs }, key] = [this.#context, this.#key];
    const lease = await jobs.read(internalKey(key, "lease"));
    if (lease?.record.claim !== record.claim) return;
    await jobs.write(lease, [...releaseItems(key, record), triggerItem(key)]);
  }

  /** Aborts the handler, and gives the job back. */
  interrupt(error: unknown): void {
    this.#end({ kind: "interrupted", error }, true);
  }

  /** Returns false if the codec rejects the value. */
  #start(handler: (job: Job<unknown>) => unknown): boolean {
    const { record } = this.#held!;
    let value: unknown;
    try {
      value = decodeWith(this.#context.jobs.access.codec, bytesOfPayload(record), this.#key);
    } catch (error) {
      this.#end({ kind: "failed", error });
      return false;
    }
    const signal = (): AbortSignal => (this.#abort ??= new AbortController()).signal;
    const job: Job<unknown> = {
      key: toUserKey(this.#key),
      value,
      id: record.id!,
      attempt: (record.failures ?? 0) + 1,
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
    return true;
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
    const { access } = this.#context.jobs;
    if (this.#completion === "done") {
      throw new GrammeError("INVALID_ARGUMENT", "the job has already completed");
    }
    try {
      if (typeof body !== "function") throw invalidOption("the callback", "a function", body);
      const result = await startTransaction(
        access,
        (attempt) => attempt,
        async (attempt) => {
          if (this.#isCommitting) await outsideCallback(() => this.#reread());
          // These come first, so that `body` can enqueue a job with the same key.
          const { key, record } = this.#heldOrThrow();
          attempt.append(async () => [...endItems(key, record), ...releaseItems(key, record)]);
          // An attempt that is aborted must neither commit, nor wait for `body` to return.
          const returned = Promise.resolve(body(new Transaction(attempt, access)));
          const value = await Promise.race([
            returned,
            this.#ended.then(() => this.#throwIfAborted()).then(() => returned),
          ]);
          // The commit fails if another worker has taken the job. This check comes last, because
          // each renewal during `body` changes the version.
          await this.#renewal;
          attempt.addCheck({ key, version: this.#heldOrThrow().version });
          this.#isCommitting = true;
          return value;
        },
        undefined,
      );
      this.#completion = "done";
      this.#release();
      return result;
    } catch (error) {
      this.#completion = { error };
      this.#isCommitting = false;
      if (this.#held === undefined) this.#lose();
      throw error;
    }
  }

  /** After a conflict of the commit, finds out whether the job has another claim or version. */
  async #reread(): Promise<void> {
    this.#isCommitting = false;
    await this.#renewal;
    const before = this.#held;
    const current = await this.#context.jobs.read(this.#key);
    // A renewal that has ended meanwhile knows better.
    if (before !== undefined && this.#held === before) this.#hold(current, before);
  }

  #hold(current: StoredJob | undefined, before: StoredJob): void {
    this.#held = current?.record.claim === before.record.claim ? current : undefined;
  }

  #heldOrThrow(): StoredJob {
    if (!this.#checkLease()) throw leaseLost(this.#key);
    this.#throwIfAborted();
    return this.#held!;
  }

  async #record(isDecoded: boolean): Promise<void> {
    const [context, key, completion] = [this.#context, this.#key, this.#completion];
    let outcome = this.#outcome!;
    if (completion === "done") {
      if (outcome.kind === "failed") context.report("after-completion", outcome.error, key);
      return;
    }
    // The job must not complete without its writes, even if the handler has caught their error.
    if (outcome.kind === "returned" && completion) outcome = { kind: "failed", ...completion };
    if (outcome.kind === "lost") return context.report("lease-lost", outcome.error, key);
    const error = "error" in outcome ? outcome.error : undefined;
    const isInterrupted = outcome.kind === "interrupted";
    let type: JobFailure["type"] | undefined;
    const itemsOf = (record: JobRecord): readonly AtomicItem[] => {
      if (outcome.kind === "returned") return endItems(key, record);
      if (isInterrupted) return [putItem(key, inState(key, record, "ready", context.jobs.nowMs))];
      if (isOutage(error)) {
        type = "outage";
        const [waiting, at] = [
          { ...record, error: messageOf(error) },
          context.jobs.nowMs + OUTAGE_PAUSE_MS,
        ];
        return [putItem(key, inState(key, waiting, "delayed", at))];
      }
      const failure = afterFailure(context, { key, record }, error, isDecoded);
      type = failure.type;
      return failure.items;
    };
    await this.#renewal;
    const isStored = await this.#write((record) => [
      ...itemsOf(record),
      ...releaseItems(key, record),
    ]);
    if (!isStored) context.report("lease-lost", error ?? leaseLost(key), key);
    else if (type !== undefined) context.report(type, error, key);
  }

  /** Repeats a write through outages while the lease lasts. Returns false if it has no effect. */
  async #write(itemsOf: (record: JobRecord) => readonly AtomicItem[]): Promise<boolean> {
    const { jobs } = this.#context;
    while (this.#held !== undefined) {
      const held = this.#held;
      try {
        const version = await jobs.write(held, itemsOf(held.record));
        // A renewal that ends after the attempt must not start the lease timers again.
        if (this.#held === undefined) break;
        // A renewal whose outcome was unknown may have changed the version, but not the claim.
        this.#hold(version ? { ...held, version } : await jobs.read(held.key), held);
        if (version !== undefined) return true;
      } catch (error) {
        this.#context.report("outage", error, held.key);
        if (!isOutage(error) || this.#outcome?.kind === "interrupted") break;
        if (jobs.clock.now() + OUTAGE_PAUSE_MS >= this.#leaseEndsAt) break;
        await pause(jobs.clock, OUTAGE_PAUSE_MS);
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
      jobs.clock.after(Math.max(0, renewInMs), () => void (this.#renewal = this.#renew())),
      jobs.clock.after(Math.max(0, leftMs), () => this.#lose()),
    ];
  }

  async #renew(): Promise<void> {
    if (this.#outcome !== undefined || !this.#checkLease()) return;
    const { jobs } = this.#context;
    const { leaseMs } = this.#context.settings;
    let sentAt = 0;
    const isRenewed = await this.#write((record) => {
      sentAt = jobs.clock.now();
      return leaseItems(this.#key, { ...record, at: jobs.nowMs + leaseMs }, leaseMs);
    });
    if (this.#held === undefined && !this.#isCommitting) this.#lose();
    if (!isRenewed) return;
    this.#leaseEndsAt = sentAt + leaseMs;
    this.#startLeaseTimers();
  }

  /** After a pause of the process, other code may run before the timer of the lease. */
  #checkLease(): boolean {
    if (this.#held === undefined) return false;
    if (this.#context.jobs.clock.now() < this.#leaseEndsAt) return true;
    this.#lose();
    return false;
  }

  #lose(): void {
    this.#end({ kind: "lost", error: leaseLost(this.#key) }, true);
  }

  #release(): void {
    this.#held = undefined;
    for (const cancel of this.#cancelLeaseTimers) cancel();
  }
}

function leaseLost(key: Key): GrammeError {
  const problem = "the worker has lost the lease of the job, or the job was canceled";
  const remedy = "Raise the option leaseMs of work if the event loop blocks";
  return new GrammeError("CONFLICT", problem, { remedy, key });
}
