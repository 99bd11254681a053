/** The `DynamoBucket` class, and its subclass for a bucket that has a resolver. */
import type { GetOptions, PutOptions, UpdateOptions } from "../../request/call-options.ts";
import type { Context } from "../../request/context.ts";
import { kindMismatch } from "../../request/gramme-error.ts";
import type { UserKey } from "../../request/user-key.ts";
import { Bucket } from "./bucket.ts";
import type { BucketAccess } from "./bucket-access.ts";
import type { PutResult, Siblings } from "../single-key.ts";
import type { TransactionAttempt } from "../transaction-attempt.ts";
import type { NoConditions } from "../type-parameters.ts";
import { runUpdate, type Updater } from "../update.ts";

/**
 * A bucket that stays writable while `w` nodes are reachable. Each call can choose its consistency
 * levels, and concurrent writes of a key become siblings. It has no transactions, conditions,
 * unique indexes or feed handlers.
 *
 * @example
 * ```ts
 * const views = db.bucket("views", json<number>(), { conflicts: "newest" });
 * await views.put("home", 1, { w: 1 });
 * ```
 */
export class DynamoBucket<V, K extends UserKey = UserKey, Input = V> extends Bucket<
  V,
  K,
  Input,
  NoConditions
> {
  readonly #access: BucketAccess<V>;

  /** Used by {@link Buckets.bucket}. Call that method instead. */
  constructor(access: BucketAccess<V>) {
    super(access);
    this.#access = access;
  }

  /** See {@link Bucket.withKeys}. */
  override withKeys<Keys extends UserKey>(): DynamoBucket<V, Keys, Input> {
    return this as unknown as DynamoBucket<V, Keys, Input>;
  }

  /**
   * Returns all concurrent values of a key, unmerged, and the context that replaces them in a later
   * write. `values` is empty if the key has no value.
   *
   * @example
   * ```ts
   * const { values, context } = await tags.getSiblings("post");
   * await tags.put("post", [...new Set(values.flat())], { context });
   * ```
   */
  getSiblings(key: K, options?: GetOptions & NoConditions): Promise<Siblings<V>> {
    return this.#access.get(key, options, this.#access.readSiblings);
  }
}

/** The type lacks these methods. JavaScript callers get an error with the remedy. */
const REFUSALS = {
  transaction(this: Bucket<unknown>): Promise<never> {
    return Promise.reject(kindMismatch(this.name, "a transaction"));
  },
  "~join"(this: Bucket<unknown>, attempt: TransactionAttempt): never {
    return attempt.refuse(this.name);
  },
  update(this: Bucket<unknown>): Promise<never> {
    return Promise.reject(kindMismatch(this.name, "an update without a resolver"));
  },
  backfill(this: Bucket<unknown>): Promise<never> {
    return Promise.reject(kindMismatch(this.name, "a backfill"));
  },
  consume(this: Bucket<unknown>): Promise<never> {
    return Promise.reject(kindMismatch(this.name, "a feed handler"));
  },
  consumerQueue(this: Bucket<unknown>): Promise<never> {
    return Promise.reject(kindMismatch(this.name, "a feed handler"));
  },
};
for (const [name, value] of Object.entries(REFUSALS)) {
  Object.defineProperty(DynamoBucket.prototype, name, { value, writable: true });
}

/**
 * A {@link DynamoBucket} whose reads combine siblings with a resolver. Write with `update`.
 *
 * @example
 * ```ts
 * const union = resolver<string[]>("union", (all) => [...new Set(all.flat())].sort());
 * const tags = db.bucket("tags", json<string[]>(), { merge: union });
 * ```
 */
export class MergingBucket<V, K extends UserKey = UserKey, Input = V> extends DynamoBucket<
  V,
  K,
  Input
> {
  readonly #access: BucketAccess<V>;

  /** Used by {@link Buckets.bucket}. Call that method instead. */
  constructor(access: BucketAccess<V>) {
    super(access);
    this.#access = access;
  }

  /** See {@link Bucket.withKeys}. */
  override withKeys<Keys extends UserKey>(): MergingBucket<V, Keys, Input> {
    return this as unknown as MergingBucket<V, Keys, Input>;
  }

  /**
   * Replaces the siblings that `context` covers, or with `asSibling` adds one. Without either, it
   * fails with `INVALID_ARGUMENT`, and so does a batch. To change a value, use {@link update}.
   */
  override put(
    key: K,
    value: Input,
    options: PutOptions &
      NoConditions &
      ({ readonly context: Context } | { readonly asSibling: true }),
  ): Promise<PutResult> {
    return super.put(key, value, options);
  }

  /**
   * Reads and merges the siblings of a key, calls `change` to compute a new value, and replaces
   * those siblings with it. A concurrent write remains as a sibling, which the next read merges.
   * Returns the new value. If `change` returns `DELETE`, the siblings are deleted. The key's expiry
   * is kept unless you pass `ttlMs`.
   *
   * @example
   * ```ts
   * await tags.update("post", (all = []) => [...all, "tea"]);
   * ```
   */
  update(key: K, change: Updater<V, Input>, options?: UpdateOptions): Promise<V | undefined> {
    return runUpdate(this.#access, key, change, options);
  }
}
