/** The `LinearizableBucket` class, which adds transactions and feed handlers to `Bucket`. */
import { BUCKET_LENGTH_MAX, checkKey } from "../../../core/model/keys/key.ts";
import type { NoLevels } from "../type-parameters.ts";
import type { GetOptions, PutOptions, UpdateOptions } from "../../request/call-options.ts";
import type { PutResult, Versioned } from "../single-key.ts";
import type { Updater } from "../update.ts";
import { runUpdate } from "../update.ts";
import type { TupleKey, UserKey } from "../../request/user-key.ts";
import {
  type ChangeJob,
  type ConsumeOptions,
  type HandledChange,
  queueNameOf,
} from "../handlers/handler-contract.ts";
import { checkNames, invalidOption, type TransactionOptions } from "../../request/call-options.ts";
import { bytes } from "../../request/codec.ts";
import type { BackfillOptions, BackfillResult } from "../indexes/index-contract.ts";
import type { Queue } from "../queues/queue.ts";
import { startTransaction } from "../run-transaction.ts";
import type { TransactionAttempt } from "../transaction-attempt.ts";
import { Transaction } from "../transaction.ts";

import { Bucket, consumerOf } from "./bucket.ts";
import type { BucketAccess } from "./bucket-access.ts";
import { BucketFeeds } from "./bucket-feeds.ts";

const CONSUME_OPTIONS: ReadonlySet<string> = new Set<keyof ConsumeOptions>([
  "prefix",
  "snapshot",
  "untilCaughtUp",
  "group",
  "signal",
  "onError",
  "concurrency",
  "retries",
  "backoffMs",
  "timeoutMs",
  "leaseMs",
  "deadLetterTtlMs",
  "undecodableMs",
  "onFinalFailure",
]);

/**
 * A bucket that acts as one server: a majority of its replicas orders all requests, so a key never
 * has siblings. Only this kind has transactions, conditions, unique indexes and feed handlers. It
 * has no consistency levels and no contexts.
 *
 * @example
 * ```ts
 * const locks = db.bucket("locks", text);
 * const { fencingToken } = await locks.put("job:7", "host-1", { ifAbsent: true, ttlMs: 10_000 });
 * ```
 */
export class LinearizableBucket<V, K extends UserKey = UserKey, Input = V> extends Bucket<
  V,
  K,
  Input,
  NoLevels
> {
  readonly #access: BucketAccess<V>;

  /** Used by {@link Buckets.bucket}. Call that method instead. */
  constructor(access: BucketAccess<V>) {
    super(access);
    this.#access = access;
  }

  /** See {@link Bucket.withKeys}. */
  override withKeys<Keys extends UserKey>(): LinearizableBucket<V, Keys, Input> {
    return this as unknown as LinearizableBucket<V, Keys, Input>;
  }

  /**
   * Returns the value that `get` returns, and the key's version for use with `ifVersion`.
   *
   * @example
   * ```ts
   * const { value = 0, version } = await stock.getVersioned("tea");
   * await stock.put("tea", value + 1, { ifVersion: version }); // CONFLICT if it has changed
   * ```
   */
  getVersioned(key: K, options?: GetOptions & NoLevels): Promise<Versioned<V>> {
    return this.#access.getVersioned(key, options);
  }

  /** Like {@link Bucket.put}. The result always has a version and a fencing token. */
  override put(
    key: K,
    value: Input,
    options?: PutOptions & NoLevels,
  ): Promise<Required<PutResult>> {
    return super.put(key, value, options) as Promise<Required<PutResult>>;
  }

  /**
   * Reads a key, calls `change` to compute a new value, and writes it if the key has not changed
   * since the read. Otherwise it starts over. Returns the new value. If `change` returns `DELETE`,
   * the key is deleted. The key's expiry is kept unless you pass `ttlMs`.
   *
   * @example
   * ```ts
   * await users.update("ada", (user) => user && { ...user, logins: user.logins + 1 });
   * ```
   */
  update(
    key: K,
    change: Updater<V, Input>,
    options?: UpdateOptions & NoLevels,
  ): Promise<V | undefined> {
    return runUpdate(this.#access, key, change, options);
  }

  /**
   * Runs `body`, and then stores all of its writes atomically if nothing that it has read has
   * changed. Otherwise it runs `body` again, so `body` must have no other side effects. Returns the
   * result of `body`. If `body` throws, nothing is written. Transactions are serializable.
   *
   * It can use any keys, in up to 100 slots or groups, and is cheapest within one.
   * {@link Transaction.in} adds other buckets, queues and indexes. A call that bypasses `tx` is
   * refused.
   *
   * After `OUTCOME_UNKNOWN` or `ABORTED`, the transaction may have committed, and is not repeated.
   *
   * @example
   * ```ts
   * await orders.transaction(async (tx) => {
   *   const order = await tx.get(["ada", 17]);
   *   if (order?.status !== "open") throw new Error("not open");
   *   tx.put(["ada", 17], { ...order, status: "shipped" });
   *   tx.delete(["ada", "open", 17]);
   * });
   * ```
   */
  transaction<Result>(
    body: (tx: Transaction<V, K, Input>) => Result | PromiseLike<Result>,
    options?: TransactionOptions,
  ): Promise<Result> {
    return startTransaction(this.#access, (attempt) => this["~join"](attempt), body, options);
  }

  /**
   * Writes each value again whose stored form differs from what the codec now makes of it, so that
   * indexes see the defaults of a schema and the results of `upgrade`. It keeps expiries and
   * concurrent writes. If it fails or is aborted, call it again.
   *
   * @example
   * ```ts
   * const { rewritten } = await users.backfill();
   * ```
   */
  async backfill(options: BackfillOptions = {}): Promise<BackfillResult> {
    return (await import("../indexes/backfill.ts")).backfill(this.#access, options);
  }

  /** Used by {@link Transaction.in}. Call that method instead. */
  "~join"(attempt: TransactionAttempt): Transaction<V, K, Input> {
    attempt.join(this.#access.bucket, this.name);
    return new Transaction(attempt, this.#access);
  }

  /**
   * Runs a named consumer that enqueues each change once, and a worker that passes these jobs to
   * `handler`, until the signal is aborted or the store is closed. The changes of one first key
   * part are handled in commit order, and those of others in parallel. The handler runs at least
   * once, and the writes of `job.complete` take effect once. See {@link Queue.work}.
   *
   * @example
   * ```ts
   * await orders.consume("totals", async ({ key: [userId], value: order }, job) => {
   *   if (order?.status !== "paid") return;
   *   await job.complete((tx) => tx.in(totals).counter([userId, "cents"]).add(order.cents));
   * });
   * ```
   */
  async consume(
    name: string,
    handler: (change: HandledChange<V, K>, job: ChangeJob) => unknown,
    options: ConsumeOptions<K> = {},
  ): Promise<void> {
    // These checks come first, because the start of the feed creates the consumer.
    checkNames("consume", options, CONSUME_OPTIONS);
    const { prefix, snapshot, untilCaughtUp, signal, group = "any" } = options;
    if (typeof handler !== "function") throw invalidOption("the handler", "a function", handler);
    if (typeof group !== "string" || checkKey(group, "any") !== undefined) {
      throw invalidOption("group", "the name of a group", group);
    }
    const bucket = this.#access as BucketAccess<unknown>;
    const [consumer, queueName] = [consumerOf(bucket, name), this.#queueNameOf(name)];
    const rules = { codec: bytes, merge: undefined, encodings: new WeakMap() };
    const selected = { prefix, snapshot, untilCaughtUp, signal };
    const openFeed = () => new BucketFeeds(bucket).changes(selected, 0, consumer, rules);
    const firstFeed = openFeed();
    // The feed must start before the caller's next write. `run` gets the error of this start.
    firstFeed.start().catch(() => {});
    try {
      const { Consumption } = await import("../handlers/consume.ts");
      const source = { bucket, queueName, consumer, firstFeed, openFeed, ...rules };
      await new Consumption(source, handler, options).run();
    } finally {
      firstFeed.close();
    }
  }

  /**
   * Returns the queue of a {@link consume}, for example to list and replay its dead letters. It
   * fails if no `consume` with this name has created the queue yet.
   */
  async consumerQueue(name: string): Promise<Queue<HandledChange<V, K>, TupleKey, never>> {
    const { existingQueue } = await import("../handlers/consume.ts");
    const bucket = this.#access as BucketAccess<unknown>;
    return existingQueue(bucket, this.#queueNameOf(name)) as Promise<never>;
  }

  #queueNameOf(consumer: string): string {
    const name = typeof consumer === "string" ? queueNameOf(this.name, consumer) : undefined;
    if (name !== undefined) return name;
    const queue = `a queue _${this.name}.NAME of at most ${BUCKET_LENGTH_MAX} characters`;
    throw invalidOption("consumer", `a name without a dot, for ${queue}`, consumer);
  }
}
