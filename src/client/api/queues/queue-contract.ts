/** The options and results of queues. */
import type { TransactionOptions } from "../../request/call-options.ts";
import type { UserKey } from "../../request/user-key.ts";
import type { StoreTransaction } from "../transaction.ts";

/** Options for {@link Buckets.queue}. */
export interface QueueOptions {
  /**
   * The jobs that this handle enqueues run one at a time for each first key part, in the order in
   * which they were committed. A job that is delayed or being retried holds up the later ones.
   */
  readonly ordered?: boolean | undefined;
}

/** When a job is due. The default is at once. */
export interface JobTime {
  /** The time from now, in milliseconds. It excludes `at`. */
  readonly delayMs?: number | undefined;
  /** A date, or the milliseconds since 1970. */
  readonly at?: Date | number | undefined;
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
  /** Like {@link Queue.enqueue}. It reads nothing, so it causes no conflict. */
  enqueue(key: K, value: Input, time?: JobTime): void;
  /**
   * Like {@link Queue.cancel}. A later `enqueue` of the key in this transaction replaces the job.
   */
  cancel(key: K): void;
}

/**
 * - `delayed`: the job waits for its time, or for its next retry.
 * - `waiting`: the job is ordered, and has not started yet.
 * - `ready`: the job waits for a worker.
 * - `running`: a worker has claimed the job.
 * - `dead`: the job is a dead letter.
 * - `scheduled`: this is a schedule, and its key is `[name]`.
 */
export type JobState = "delayed" | "waiting" | "ready" | "running" | "dead" | "scheduled";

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
  /** Aborted if the worker loses the lease, the attempt times out, or the store is closed. */
  readonly signal: AbortSignal;
  /**
   * Runs a transaction that also completes the job, so its writes take effect once. It fails if the
   * worker has lost the lease. Without this call, the job completes when the handler returns.
   */
  complete<Result>(body: (tx: StoreTransaction) => Result | PromiseLike<Result>): Promise<Result>;
}

/** Options for {@link Queue.work}. */
export interface WorkOptions<K extends UserKey = UserKey> {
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
  /** Stops the worker once its running jobs have ended. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Receives every failure. The default emits a process warning. If it throws, the worker stops and
   * fails with that error.
   */
  readonly onError?: ((failure: JobFailure<K>) => unknown) | undefined;
}

/** The argument of {@link WorkOptions.onError}. */
export interface JobFailure<K extends UserKey = UserKey> {
  /**
   * - `retry`: the attempt has failed, and the job will run again.
   * - `dead-letter`: the job has become a dead letter.
   * - `lease-lost`: the job was canceled, or another worker may be running it.
   * - `after-completion`: the handler has thrown after its call of `complete`.
   * - `outage`: the cluster has failed a request. This uses up no retry.
   */
  readonly type: "retry" | "dead-letter" | "lease-lost" | "after-completion" | "outage";
  /** What the handler or the store has thrown. */
  readonly error: unknown;
  /** The key of the job, if the failure concerns one. */
  readonly key: K | undefined;
}
