/** The options and results of queues. */
import type { JobState } from "../../../core/commands/job-record.ts";
import type { TransactionOptions } from "../../request/call-options.ts";
import type { UserKey } from "../../request/user-key.ts";
import type { StoreTransaction } from "../transaction.ts";

export type { JobState };

/**
 * Options for {@link Buckets.queue}. The first handle of a queue declares them. Later handles can
 * omit them, and are refused if they state others.
 */
export interface QueueOptions {
  /**
   * The most jobs with the same first key part that run at once, across all workers. It is at most
   * 64, and the default is no limit.
   */
  readonly tenantLimit?: number | undefined;
  /**
   * The tenant limit 1. The jobs then run in the order in which they were committed, and a job that
   * is delayed or being retried holds up the later ones.
   */
  readonly ordered?: boolean | undefined;
}

/** When a job runs. By default, it is due at once. */
export interface JobTime {
  /** The time from now, in milliseconds. It excludes `at`. */
  readonly delayMs?: number | undefined;
  /** A date, or the milliseconds since 1970. */
  readonly at?: Date | number | undefined;
  /**
   * Of the ready jobs with the same first key part, or with plain keys, the highest priority starts
   * first. It is an integer from 0, the default. A queue with a tenant limit refuses it.
   */
  readonly priority?: number | undefined;
}

/** Options for {@link Queue.enqueue}. */
export interface EnqueueOptions extends JobTime, TransactionOptions {}

/** Options for {@link Queue.schedule}. */
export interface ScheduleOptions {
  /** An IANA time zone, such as `Europe/Paris`. The default is UTC. */
  readonly timeZone?: string | undefined;
}

/** The result of `tx.in(queue)`. Its writes take effect if the transaction commits. */
export interface TransactionQueue<Input, K extends UserKey = UserKey> {
  /** Like {@link Queue.enqueue}. */
  enqueue(key: K, value: Input, time?: JobTime): void;
  /**
   * Like {@link Queue.cancel}. A later `enqueue` of the key in this transaction replaces the job.
   */
  cancel(key: K): void;
}

/** A job as it is stored. */
export interface JobInfo<V, K extends UserKey = UserKey> {
  /** The key. */
  readonly key: K;
  /** The value. Reading it throws `CODEC_FAILED` if the codec rejects it. */
  readonly value: V;
  /** See {@link Job.id}. */
  readonly id: string;
  /** The state. */
  readonly state: JobState;
  /**
   * When the job is due, its lease ends, or it became a dead letter, in milliseconds since 1970.
   */
  readonly at: number;
  /** The number of attempts that have failed. */
  readonly failures: number;
  /** The message of the last failure. */
  readonly error: string | undefined;
  /** The cron expression of a schedule. */
  readonly cron: string | undefined;
  /** The time zone of a schedule. */
  readonly timeZone: string | undefined;
}

/** The argument of a handler: one attempt at a job. */
export interface Job<V, K extends UserKey = UserKey> {
  /** The key. */
  readonly key: K;
  /** The value. */
  readonly value: V;
  /** A unique text that is the same in all attempts. Pass it to other services for idempotency. */
  readonly id: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** Aborted by a cancel, the loss of the lease, the timeout, or the closing of the store. */
  readonly signal: AbortSignal;
  /**
   * Runs a transaction that also completes the job, so its writes take effect once. It fails if the
   * worker has lost the lease. Without this call, the job completes when the handler returns.
   */
  complete<Result>(body: (tx: StoreTransaction) => Result | PromiseLike<Result>): Promise<Result>;
}

/** Options for {@link Queue.work}. */
export interface WorkOptions<K extends UserKey = UserKey, V = unknown> {
  /**
   * The number of jobs that this worker runs at once. The default is 16. The jobs of one first key
   * part get at most half of what the others leave free.
   */
  readonly concurrency?: number | undefined;
  /** How often a failed job is tried again before it becomes a dead letter. The default is 5. */
  readonly retries?: number | undefined;
  /** The pause before the first retry. It doubles, up to an hour. The default is 1,000. */
  readonly backoffMs?: number | undefined;
  /** The time after which an attempt fails. The default is 15 minutes. */
  readonly timeoutMs?: number | undefined;
  /** The time after which the jobs of a dead worker run again. The default is 30,000. */
  readonly leaseMs?: number | undefined;
  /** How long a dead letter is kept. The default is 14 days. */
  readonly deadLetterTtlMs?: number | undefined;
  /**
   * How long a job whose value the codec rejects is left to other workers, such as those of a newer
   * version, before it becomes a dead letter. The default is 10 minutes.
   */
  readonly undecodableMs?: number | undefined;
  /**
   * Runs in the transaction that makes a job a dead letter, so its writes take effect once. It does
   * not run for a value that no worker has decoded.
   */
  readonly onFinalFailure?:
    | ((tx: StoreTransaction, job: FinalFailure<V, K>) => unknown)
    | undefined;
  /** Stops the worker once its running jobs have ended. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Receives every failure. The default emits a process warning. If it throws, the worker stops and
   * fails with that error.
   */
  readonly onError?: ((failure: JobFailure<K>) => unknown) | undefined;
}

/** The job of {@link WorkOptions.onFinalFailure}. */
export interface FinalFailure<V, K extends UserKey = UserKey> extends Pick<
  Job<V, K>,
  "key" | "value" | "id"
> {
  /** What the last attempt has thrown. */
  readonly error: unknown;
}

/** The argument of {@link WorkOptions.onError}. */
export interface JobFailure<K extends UserKey = UserKey> {
  /**
   * - `retry`: the attempt has failed, and the job will run again.
   * - `dead-letter`: the job has become a dead letter.
   * - `lease-lost`: the job was canceled, or another worker may be running it.
   * - `after-completion`: the handler has thrown after its call of `complete`.
   * - `undecodable`: the codec rejects the job's value, so the job is left to other workers.
   * - `final-failure`: `onFinalFailure` has thrown, so the job is not a dead letter yet.
   * - `outage`: the cluster has failed a request. This uses up no retry.
   */
  readonly type:
    | "retry"
    | "dead-letter"
    | "lease-lost"
    | "after-completion"
    | "undecodable"
    | "final-failure"
    | "outage";
  /** What the handler or the store has thrown. */
  readonly error: unknown;
  /** The key of the job, if the failure concerns one. */
  readonly key: K | undefined;
}
