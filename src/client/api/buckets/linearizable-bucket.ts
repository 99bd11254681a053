/** The `LinearizableBucket` class, which adds transactions and feed handlers to `Bucket`. */
import { CONSUMERS_BUCKET } from "../../../core/model/ring/catalogue.ts";
import type { NoLevels } from "../type-parameters.ts";
import type { PutOptions, UpdateOptions } from "../../request/call-options.ts";
import type { PutResult } from "../single-key.ts";
import type { Updater } from "../update.ts";
import { runUpdate } from "../update.ts";
import type { UserKey } from "../../request/user-key.ts";
import type { ConsumerRecords } from "../consumer-records.ts";
import type { DeadLetters } from "../handlers/dead-letters.ts";
import type { ConsumeOptions, HandledChange } from "../handlers/handler-contract.ts";
import type { BackfillOptions, BackfillResult } from "../indexes/index-contract.ts";
import { json } from "../../request/json-codec.ts";
import type { TransactionOptions } from "../../request/call-options.ts";
import { startTransaction } from "../run-transaction.ts";
import type { TransactionAttempt } from "../transaction-attempt.ts";
import { Transaction } from "../transaction.ts";

import { Bucket } from "./bucket.ts";
import { BucketAccess } from "./bucket-access.ts";
import { BucketFeeds } from "./bucket-feeds.ts";
import type { StoreScope } from "../store-scope.ts";

/**
 * A bucket that acts as one server: a majority of its replicas orders all requests, so a key never
 * has siblings. Only this kind has transactions, conditions, unique indexes and feed handlers. It
 * has no consistency levels and no contexts.
 *
 * @example
 * ```ts
 * const locks = db.bucket("locks", text);
 * const { fencingToken } = await locks.put("job:7", "worker-1", { ifAbsent: true, ttlMs: 10_000 });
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
   * All keys must be in one partition: any keys of the buckets of one group, tuple keys with the
   * same first part, or plain keys with the same hash tag. Otherwise it fails with
   * `CROSS_PARTITION`. {@link Transaction.in} adds other buckets and indexes. A call that bypasses
   * `tx` is refused.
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
   * Runs a named consumer that passes each change to `handler`, until the signal is aborted or the
   * store is closed. The handler's writes through `tx` take effect once, and its other effects at
   * least once. A change at which it keeps failing becomes a dead letter, and so does a gap.
   *
   * @example
   * ```ts
   * await orders.consume("totals", (change, tx) => {
   *   if (change.type === "put") tx.in(totals).counter(change.value.status).add(1);
   * });
   * ```
   */
  async consume(
    name: string,
    handler: (change: HandledChange<V, K>, tx: Transaction<V, K, Input>) => unknown,
    options: ConsumeOptions<K> = {},
  ): Promise<void> {
    const [access, feeds] = [this.#access, new BucketFeeds(this.#access)];
    const [consumer, { rows }] = [feeds.consumer(name), access.journals()];
    const rules = { ...feeds.decoding, encodings: new WeakMap() };
    const { consume } = await import("../handlers/consume.ts");
    return consume<V>(
      {
        bucket: this as unknown as LinearizableBucket<V>,
        consumer,
        rules,
        handler: handler as never,
        layout: () => rows.layout(),
        isClosed: () => access.scope.isClosed,
        records: () => consumerRecords(access.scope),
        changes: (selected) => feeds.changes(selected, 0, consumer, rules),
      },
      options as ConsumeOptions,
    );
  }

  /** Returns a handle to the dead letters of a {@link consume}. It sends no request. */
  deadLetters(consumer: string): DeadLetters<V, K> {
    return new BucketFeeds(this.#access).deadLetters(consumer);
  }
}

export function consumerRecords<Value>(scope: StoreScope): ConsumerRecords<Value> {
  const parts = { scope, name: CONSUMERS_BUCKET, codec: json<Value>(), records: consumerRecords };
  return new LinearizableBucket<Value>(new BucketAccess(parts));
}
