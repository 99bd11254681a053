/** The `Transaction` class, through which the callback of a transaction reads and writes. */
import type { DataType } from "../../core/model/crdt/data-type.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { checkNames, checkTtl, invalidOption } from "../request/call-options.ts";
import type { Codec } from "../request/codec.ts";
import { mapConcurrent } from "../request/map-concurrent.ts";
import { outsideCallback } from "../request/running-callback.ts";
import { toFullKey, type UserKey } from "../request/user-key.ts";
import { CollectionHandle } from "./collections/collection-handle.ts";
import {
  deferredCounter,
  deferredList,
  deferredMap,
  deferredSet,
  deferredSortedSet,
  deferredStream,
  type DeferredHandle,
  type TransactionCounter,
  type TransactionList,
  type TransactionMap,
  type TransactionSet,
  type TransactionSortedSet,
  type TransactionStream,
} from "./collections/transaction-collections.ts";
import { callOf } from "../../core/commands/command.ts";
import type { KeyPrefix, RangeKey, RangePrefix } from "./type-parameters.ts";
import { withValue } from "./listed-entry.ts";
import { GONE } from "./scan.ts";
import { type RangeOptions, KeyRange } from "./range.ts";
import { touchCall } from "./key-ttl.ts";
import type { TransactionAttempt } from "./transaction-attempt.ts";
import { SUMMARY_SIGNATURE } from "../../core/commands/signatures.ts";

/** Options for {@link Transaction.put}. By default, the value has the bucket's TTL or none. */
export interface TransactionPutOptions {
  /** The value's time to live in milliseconds. */
  readonly ttlMs?: number | undefined;
  /** Keeps the expiry of the value that is replaced. It excludes `ttlMs`. */
  readonly keepTtl?: boolean | undefined;
}

/** The bucket whose keys a transaction reads and writes. */
export interface ValueRules<V> {
  readonly name: string;
  readonly codec: Codec<V, unknown>;
}

/** The argument of the callback of {@link Buckets.transaction}, which has no bucket of its own. */
export type StoreTransaction = Pick<Transaction<unknown>, "in" | "outside">;

const PUT_OPTIONS: ReadonlySet<string> = new Set<keyof TransactionPutOptions>(["ttlMs", "keepTtl"]);

/**
 * The reads and writes of one run of a transaction. Reads return promises, and see
 * the earlier writes of the transaction. Writes return nothing, and are sent when the callback
 * ends.
 */
export class Transaction<V, K extends UserKey = UserKey, Input = V> {
  readonly #attempt: TransactionAttempt;
  readonly #rules: ValueRules<V>;

  /** Used by {@link LinearizableBucket.transaction}. Call that method instead. */
  constructor(attempt: TransactionAttempt, rules: ValueRules<V>) {
    this.#attempt = attempt;
    this.#rules = rules;
  }

  /**
   * Returns this transaction for another bucket or a queue, with its types, or the queries of an
   * index. The buckets must be linearizable.
   *
   * @example
   * ```ts
   * if ((await tx.in(byUser).count({ prefix: [show, user] })) >= 2) throw new Error("limit");
   * tx.in(tickets).put([show, ticketId], { seat, user });
   * ```
   */
  in<View>(bucketOrIndex: { "~join": (attempt: TransactionAttempt) => View }): View {
    if (typeof bucketOrIndex?.["~join"] === "function") {
      return bucketOrIndex["~join"](this.#attempt);
    }
    throw invalidOption("the argument of tx.in", "a bucket, a queue or an index", bucketOrIndex);
  }

  /**
   * Runs calls that are not part of the transaction, which are otherwise refused in its callback.
   * Their reads are not checked, and their writes take effect in every run of the callback.
   *
   * @example
   * ```ts
   * const product = await tx.outside(() => products.get(sku));
   * ```
   */
  outside<Result>(run: () => Result): Result {
    if (typeof run === "function") return outsideCallback(run);
    throw invalidOption("the argument of tx.outside", "a function", run);
  }

  /** Returns the value of a key, or undefined if it has none. */
  async get(key: K): Promise<V | undefined> {
    const at = this.#key(key);
    return this.#decode(await this.#attempt.values(at), at);
  }

  /** Reads several keys concurrently, and returns their values in the order of `keys`. */
  async getMany<const Keys extends readonly K[]>(
    keys: Keys,
  ): Promise<{ -readonly [Index in keyof Keys]: V | undefined }> {
    if (!Array.isArray(keys)) throw invalidOption("keys", "an array", keys);
    const values = await mapConcurrent<K, V | undefined>(keys, (key) => this.get(key));
    return values as { -readonly [Index in keyof Keys]: V | undefined };
  }

  /** Returns whether the key holds a value or a collection. */
  async has(key: K): Promise<boolean> {
    const summary = await this.#attempt.query(
      this.#key(key),
      callOf(SUMMARY_SIGNATURE, undefined),
      {},
    );
    return summary.dataType !== undefined;
  }

  /**
   * Iterates over keys like {@link Bucket.range}. The transaction conflicts with any key that
   * is added to, changed in or deleted from the pages that it has read, so set `limit` if you need
   * only the first entries.
   */
  range<
    const Prefix extends RangePrefix<K> = RangePrefix<K>,
    const Start extends KeyPrefix<K> = KeyPrefix<K>,
    const End extends KeyPrefix<K> = KeyPrefix<K>,
  >(
    options: Omit<RangeOptions<K, Prefix, Start, End>, "versions"> = {},
  ): KeyRange<V, RangeKey<K, Prefix, Start, End>> {
    const attempt = this.#attempt;
    attempt.use(this.#rules.name);
    if ((options as RangeOptions | undefined)?.versions !== undefined) {
      throw invalidOption(
        "versions",
        "omitted in a transaction",
        (options as RangeOptions).versions,
      );
    }
    return new KeyRange(
      {
        bucket: this.#rules.name,
        codec: this.#rules.codec,
        ref: attempt.bucket,
        page: (...request) => attempt.page(...request),
        resolve: (siblings, key) => this.#decode(siblings, key) as V,
        get: async (key) => {
          const values = await attempt.values(key);
          if (values.length === 0) return GONE;
          return withValue({}, () => ({ value: this.#decode(values, key) as V }));
        },
      },
      options,
    );
  }

  /**
   * Replaces whatever the key holds with a value. If the transaction has read the key, the stored
   * fields that the codec does not know are kept.
   */
  put(key: K, value: Input, options: TransactionPutOptions = {}): void {
    checkNames("a put in a transaction", options, PUT_OPTIONS);
    const { ttlMs, keepTtl = false } = options;
    if (ttlMs !== undefined) checkTtl(ttlMs);
    if (typeof keepTtl !== "boolean" || (keepTtl && ttlMs !== undefined)) {
      throw invalidOption("keepTtl", "true or false, and used without ttlMs", keepTtl);
    }
    const at = this.#key(key);
    const encoded = this.#attempt.valueReads(at).encode(this.#rules.codec, value, at);
    this.#attempt.put(at, encoded, keepTtl ? undefined : (ttlMs ?? Infinity));
  }

  /** Makes a value or a collection expire after `ttlMs` milliseconds, or never for `Infinity`. */
  touch(key: K, ttlMs: number): void {
    this.#attempt.touch(this.#key(key), touchCall(ttlMs));
  }

  /** Deletes a value or a collection. */
  delete(key: K): void {
    this.#attempt.delete(this.#key(key));
  }

  /** Returns a handle to the counter at this key. */
  counter(key: K): TransactionCounter {
    return deferredCounter(this.#collection("text", key));
  }

  /** Returns a handle to the set of strings at this key. */
  memberSet(key: K): TransactionSet {
    return deferredSet(this.#collection("set", key));
  }

  /** Returns a handle to the map at this key. */
  fieldMap(key: K): TransactionMap<V, Input> {
    const reads = this.#attempt.valueReads(this.#key(key));
    return deferredMap<V, Input>(this.#collection("hash", key), this.#rules.codec, reads);
  }

  /** Returns a handle to the sorted set at this key. */
  sortedSet(key: K): TransactionSortedSet {
    return deferredSortedSet(this.#collection("sorted-set", key));
  }

  /** Returns a handle to the list at this key. */
  valueList(key: K): TransactionList<V, Input> {
    return deferredList<V, Input>(this.#collection("list", key), this.#rules.codec);
  }

  /** Returns a handle to the stream at this key. */
  stream(key: K): TransactionStream<V, Input> {
    return deferredStream<V, Input>(this.#collection("stream", key), this.#rules.codec);
  }

  #decode(values: readonly Uint8Array[], key: Key): V | undefined {
    return this.#attempt.valueReads(key).decode(this.#rules.codec, values.slice(0, 1), key)[0];
  }

  #key(key: UserKey): Key {
    this.#attempt.use(this.#rules.name);
    return toFullKey(this.#rules.name, key);
  }

  #collection(shape: DataType, key: UserKey): DeferredHandle {
    const [attempt, at] = [this.#attempt, this.#key(key)];
    const handle = new CollectionHandle(shape, async (call, options) => {
      if (call.command.effect === "read") return attempt.query(at, call, options);
      attempt.mutate(at, call, shape);
      // The write has not run yet, and the application never sees what follows from this reply.
      return undefined as never;
    });
    return { handle, defer: (write) => attempt.defer(write) };
  }
}
