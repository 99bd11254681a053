/** The `Queue` class. Most programs have no queue, so its implementation loads on first use. */
import { closed } from "../../request/call.ts";
import { encodeWith } from "../../request/codec.ts";
import type { UserKey } from "../../request/user-key.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import type { TransactionAttempt } from "../transaction-attempt.ts";
import type { QueueClient } from "./queue-client.ts";
import type {
  EnqueueOptions,
  Job,
  JobInfo,
  JobState,
  ScheduleOptions,
  TransactionQueue,
  WorkOptions,
} from "./queue-contract.ts";
import type { QueueStats } from "./queue-stats.ts";

/**
 * A queue of jobs, which is stored in the linearizable bucket of the same name. Get one from
 * {@link Buckets.queue}. Its first call declares it.
 *
 * @example
 * ```ts
 * const mails = db.queue("mails", json<Mail>());
 * await mails.enqueue(["ada", 17], mail, { delayMs: 60_000 });
 * await mails.work((job) => mailer.send(job.value, { idempotencyKey: job.id }), { signal });
 * ```
 */
export class Queue<V, K extends UserKey = UserKey, Input = V> {
  /** The name of the queue, and of its bucket. */
  readonly name: string;
  readonly #access: BucketAccess<unknown>;
  readonly #statedLimit: number | undefined;
  #loaded: Promise<QueueClient> | undefined = undefined;

  /** Used by {@link Buckets.queue}. Call that method instead. */
  constructor(access: BucketAccess<unknown>, statedLimit?: number) {
    this.name = access.name;
    this.#access = access;
    this.#statedLimit = statedLimit;
  }

  /** Returns this queue with a narrower type of keys, like {@link Bucket.withKeys}. */
  withKeys<Keys extends UserKey>(): Queue<V, Keys, Input> {
    return this as unknown as Queue<V, Keys, Input>;
  }

  /**
   * Makes a run of the key start later. If the key's job has not started, the two are merged into
   * one, which has this value and the earlier time. Otherwise the run follows that job.
   */
  async enqueue(key: K, value: Input, options: EnqueueOptions = {}): Promise<void> {
    const encoded = this.#encode(key, value);
    return (await this.#client).enqueue(key, encoded, options);
  }

  /** Returns the job of this key, or else its dead letter. */
  async get(key: K): Promise<JobInfo<V, K> | undefined> {
    return (await this.#client).get(key) as Promise<JobInfo<V, K> | undefined>;
  }

  /** Iterates over the jobs in a state, such as `"dead"`. Most states are in the order of `at`. */
  async *list(state: JobState): AsyncGenerator<JobInfo<V, K>, void> {
    yield* (await this.#client).list(state) as AsyncGenerator<JobInfo<V, K>, void>;
  }

  /**
   * Counts the jobs in each state, and finds the oldest due one. It reads no values, and its cost
   * has a bound. The counts include the dead letters that have expired but await tombstone GC, and
   * the outdated states of a replica that is behind.
   */
  async stats(): Promise<QueueStats<K>> {
    return (await this.#client).stats() as Promise<QueueStats<K>>;
  }

  /**
   * Removes the job of a key and its successor, and returns whether there was one. A running job
   * can no longer complete, and its signal is aborted.
   */
  async cancel(key: K): Promise<boolean> {
    return (await this.#client).cancel(key);
  }

  /**
   * Enqueues a dead letter again, with new retries. Returns false if the key has no dead letter.
   */
  async replay(key: K): Promise<boolean> {
    return (await this.#client).replay(key);
  }

  /** Removes the dead letter of a key, and returns whether there was one. */
  async discard(key: K): Promise<boolean> {
    return (await this.#client).cancel(key, "dead");
  }

  /**
   * Enqueues a job with the key `[name, time]` at each time of a cron expression. Any number of
   * processes can declare the same schedule, and the last declaration applies. Of the times at
   * which no worker was running, only the first gets a job.
   */
  async schedule(
    name: string,
    cron: string,
    value: Input,
    options: ScheduleOptions = {},
  ): Promise<void> {
    const encoded = this.#encode([name], value);
    return (await this.#client).schedule(name, cron, encoded, options);
  }

  /** Removes a schedule, and keeps its jobs. Returns false if it does not exist. */
  async unschedule(name: string): Promise<boolean> {
    return (await this.#client).unschedule(name);
  }

  /**
   * Runs `handler` for each due job, until the signal is aborted or the store is closed. Any number
   * of processes can do so. A job completes when the handler returns, and is retried if it throws.
   * The handler runs at least once, and the writes of {@link Job.complete} take effect once.
   */
  async work(handler: (job: Job<V, K>) => unknown, options: WorkOptions<K, V> = {}): Promise<void> {
    if (this.#access.scope.isClosed) throw closed();
    return (await this.#client).work(
      handler as (job: Job<unknown>) => unknown,
      options as WorkOptions,
    );
  }

  /** Used by {@link Transaction.in}. Call that method instead. */
  "~join"(attempt: TransactionAttempt): TransactionQueue<Input, K> {
    attempt.join(this.#access.bucket, this.name);
    return {
      enqueue: (key, value, time = {}) => {
        const encoded = this.#encode(key, value);
        attempt.append(async () => (await this.#client).enqueueItems(key, encoded, time));
      },
      cancel: (key) => attempt.append(async () => (await this.#client).cancelItems(key)),
    };
  }

  get #client(): Promise<QueueClient> {
    return (this.#loaded ??= import("./queue-client.ts").then(
      ({ QueueClient }) => new QueueClient(this.#access, this.#statedLimit),
    ));
  }

  /** The caller may change its value as soon as the call has returned. */
  #encode(key: UserKey, value: Input): Uint8Array {
    return encodeWith(this.#access.codec, value, this.#access.ref(key).key).slice();
  }
}
