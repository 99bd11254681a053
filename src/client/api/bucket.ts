/**
 * The `Bucket` class, which has all of the public API's operations on keys. Each method validates
 * its options, builds a request, runs it as a `Call`, and decodes the outcome.
 */
import { isLocalLevel } from "../../core/model/ring/level.ts";
import { AssertionFailure } from "../../core/base/assert.ts";
import type { DataType, KeyType } from "../../core/model/crdt/data-type.ts";
import { isEmptySealedContext } from "../../core/model/causality/sealed-context.ts";
import type { BucketMode, ClientRequest } from "../../core/protocol/requests.ts";
import type { Key } from "../../core/model/ring/key.ts";
import {
  type BucketSettings,
  type BucketSettingsChange,
  CONSUMERS_BUCKET,
} from "../../core/model/ring/catalogue.ts";
import type { AdminBackend, CatalogueClient } from "./catalogue-client.ts";
import { declaredSettings, defaultMode } from "../request/declared-settings.ts";
import {
  type AtomicBatchItem,
  type AtomicBatchResult,
  type AtomicBatchOptions,
  sendAtomicBatch,
  toAtomicBatch,
  readAtomicResults,
} from "./atomic-batch.ts";
import type {
  ForMode,
  ForPutMode,
  KeyPrefix,
  PutFields,
  SelectedKey,
  RangeKey,
  RangePrefix,
  WithPrefix,
} from "./type-parameters.ts";
import type { BatchItem, BatchResult, BatchSuccess } from "./batch.ts";
import { runBatch } from "./batch.ts";
import type { SuccessOutcome, CallScope } from "../request/call.ts";
import { Call, clockOf, closed } from "../request/call.ts";
import type {
  BatchOptions,
  ReadWriteOptions,
  DeleteOptions,
  GetOptions,
  PutOptions,
  UpdateOptions,
} from "../request/call-options.ts";
import { checkNames, checkOptions, invalidOption } from "../request/call-options.ts";
import type { Codec } from "../request/codec.ts";
import { counterTotalOf, decodeWith, encodeWith } from "../request/codec.ts";
import { Counter } from "./collections/counter.ts";
import { FieldMap } from "./collections/field-map.ts";
import { MemberSet } from "./collections/member-set.ts";
import {
  type CollectionHandle,
  RECORD_QUERY,
  requestHandle,
  storedRecordOf,
} from "./collections/collection-handle.ts";
import { CollectionReader } from "./collections/collection-reader.ts";
import { ValueList } from "./collections/value-list.ts";
import { Stream } from "./collections/stream.ts";
import { SortedSet } from "./collections/sorted-set.ts";
import { Context } from "../request/context.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { KeyQueue } from "./key-queue.ts";
import { mapConcurrent } from "../request/map-concurrent.ts";
import { withValue } from "./listed-entry.ts";
import { readListedValue, type ListedRead, NEVER_SEEN } from "./listed-value.ts";
import { fencingTokenOf, receiptOf } from "../request/receipt.ts";
import type { Resolver } from "../request/resolver.ts";
import { resolveWith } from "../request/resolver.ts";
import {
  checkScanOptions,
  GONE,
  Scan,
  type ScanDeps,
  type ScanOptions,
  type ScanPages,
} from "./scan.ts";
import type { Siblings, PutResult, Versioned } from "./single-key.ts";
import { TimeBudget } from "../request/time-budget.ts";
import type { Updater } from "./update.ts";
import { hasKey, readTtl, touchKey } from "./key-ttl.ts";
import { type KeyRef, keyRequest, sendRequest } from "./key-request.ts";
import { runUpdate } from "./update.ts";
import type { UserKey } from "../request/user-key.ts";
import { readRangePage, KeyRange, type RangeOptions } from "./range.ts";
import { toFullKey, toFullPrefix, toUserKey } from "../request/user-key.ts";
import type { KeyChange } from "../../core/feed/key-changes.ts";
import type {
  IndexDefinitionsOf,
  IndexReadyOptions,
  IndexSource,
  IndexValues,
} from "./indexes/index-contract.ts";
import { SecondaryIndex } from "./indexes/secondary-index.ts";
import type { ConsumerRecords } from "./consumer-records.ts";
import type { ValueDecoding } from "./change.ts";
import { DeadLetters } from "./handlers/dead-letters.ts";
import type { ConsumeOptions, HandledChange } from "./handlers/handler-contract.ts";
import { Changes } from "./changes.ts";
import type { ChangesOptions, ChangesSource, WatchOptions } from "./feed-contract.ts";
import { type ConsumerState, NamedConsumer } from "./named-consumer.ts";
import { json } from "../request/json-codec.ts";
import { WATCH_LEASE_MS } from "../../core/replication/journal/reads.ts";
import { activeTraceparent } from "../../net/telemetry.ts";
import { removalOf } from "../../core/model/ring/catalogue.ts";
import type { TransactionOptions } from "../request/call-options.ts";
import { singleOutcomeOf, versionIn, withCondition } from "../request/key-version.ts";
import { runAudited } from "./audited-operation.ts";
import { runTransaction } from "./run-transaction.ts";
import { isInCallback, refuseInCallback } from "../request/running-callback.ts";
import type { TransactionAttempt } from "./transaction-attempt.ts";
import { Transaction } from "./transaction.ts";

/**
 * Selects how a bucket handles concurrent writes. Concurrent values of one key are called siblings.
 *
 * - `overwrite` (default): a put replaces the current value, and `get` returns the newest sibling.
 * - `siblings`: puts without a context are concurrent, and remain until a put with a context
 *   replaces them.
 * - `lww`: last write wins. Only the newest of concurrent values is ever returned.
 * - `merge`: like `siblings`, but `get` combines the siblings with the resolver.
 * - `linearizable`: a majority of the replicas orders all requests, so a key never has siblings.
 *
 * A put with a context replaces the values that its read returned. Other values remain as siblings,
 * so no write is lost silently. Only `lww` discards older values, by design.
 *
 * Without a mode, the bucket uses the mode that is declared on the server, or else `overwrite`.
 * Passing `merge` implies the mode `merge`, which requires a resolver.
 */
export type BucketOptions<V, M extends BucketMode = BucketMode> =
  | {
      readonly mode?: (M & Exclude<BucketMode, "merge">) | undefined;
      readonly merge?: undefined;
    }
  | { readonly mode?: "merge" | undefined; readonly merge: Resolver<V> };

/** A key and its value, as returned by {@link Bucket.scan}. */
export interface ScanEntry<V, K extends UserKey = UserKey> {
  /** A tuple, a string, or a `Uint8Array` if the key is not valid UTF-8. */
  readonly key: K;
  /** The value that `get` returns for the key. Reading it throws if the codec rejects it. */
  readonly value: V;
}

/** A key and its type, as returned by {@link Bucket.entries}. */
export interface TypedEntry<V, K extends UserKey = UserKey> {
  /** A tuple, a string, or a `Uint8Array` if the key is not valid UTF-8. */
  readonly key: K;
  /** What the key holds. */
  readonly type: KeyType;
  /** The value of a plain value or counter, if `values` was set. */
  readonly value?: V;
  /** Replaces `value` for a counter whose number the codec rejects. */
  readonly total?: number;
}

/** Options for {@link Bucket.entries}. */
export interface EntriesOptions<K extends UserKey = UserKey> extends ScanOptions<K>, GetOptions {
  /** Also reads the values. The default is false. */
  readonly values?: boolean | undefined;
}

/** Options for {@link Bucket.clear}: a `prefix` that is not empty, or `all: true`. */
export type ClearOptions<K extends UserKey = UserKey> = ReadWriteOptions &
  (
    | { readonly prefix: KeyPrefix<K>; readonly all?: undefined }
    | { readonly all: true; readonly prefix?: undefined }
  );

/** Options for {@link Bucket.count}. */
export type CountOptions<K extends UserKey = UserKey> = Pick<
  ScanOptions<K>,
  "prefix" | "signal" | "r"
>;

/** Options for {@link Bucket.configure}. */
export interface ConfigureOptions {
  /**
   * Called with a number from 0 to 1 while the call waits for a bucket move, or for the build of
   * the unique index that `index` names.
   */
  readonly onProgress?: ((progress: number, index?: string) => void) | undefined;
}

/** Options for {@link Bucket.drop}. `timeoutMs` applies to each delete. */
export type DropOptions = Pick<ReadWriteOptions, "signal" | "timeoutMs">;

const COUNT_OPTIONS: ReadonlySet<string> = new Set<keyof CountOptions>(["prefix", "signal", "r"]);
const CHANGES_OPTIONS: ReadonlySet<string> = new Set<keyof ChangesOptions>([
  "cursor",
  "snapshot",
  "consumer",
  "autoCommit",
  "untilCaughtUp",
  "prefix",
  "signal",
]);
const WATCH_OPTIONS: ReadonlySet<string> = new Set<keyof WatchOptions>([
  "cursor",
  "prefix",
  "signal",
]);
const CONFIGURE_OPTIONS: ReadonlySet<string> = new Set<keyof ConfigureOptions>(["onProgress"]);
const DROP_OPTIONS: ReadonlySet<string> = new Set<keyof DropOptions>(["signal", "timeoutMs"]);

/** The state shared by all buckets of a store. */
export interface StoreScope extends CallScope {
  readonly updates: KeyQueue;
  /** Undefined in a Kademlia client or a simulation, which cannot list keys. */
  readonly pages: ScanPages | undefined;
  /** Absent in a Kademlia client or a simulation, which cannot read journals. */
  readonly journals?: Pick<ChangesSource<unknown>, "rows" | "feeds"> | undefined;
  /** Absent in a Kademlia client or a simulation, which cannot change bucket settings. */
  readonly catalogue?: Pick<CatalogueClient, "change"> | undefined;
  /** Receives the reports for the audit log. It is absent where `catalogue` is. */
  readonly admin?: AdminBackend | undefined;
  ownersOf(key: Key): readonly string[];
}

/**
 * A named set of keys of type `K`, whose values have type `V`. Writes take values of type `Input`,
 * which differs from `V` if a schema has defaults. `M` is the mode, if it was given when the bucket
 * was opened. Get one from {@link Buckets.bucket}.
 *
 * You need not create a bucket on the server. Every program that uses it must open it with the same
 * codec, and with the same mode unless {@link Bucket.configure} has declared one.
 *
 * Methods fail with a {@link GrammeError}.
 *
 * @example
 * ```ts
 * const users = db.bucket("users", json<{ name: string }>());
 * await users.put("ada", { name: "Ada" });
 * const ada = await users.get("ada"); // { name: "Ada" }
 * ```
 */
export class Bucket<V, K extends UserKey = UserKey, Input = V, M extends BucketMode = BucketMode> {
  /** The name of the bucket. */
  readonly name: string;
  readonly #statedMode: BucketMode | undefined;
  readonly #scope: StoreScope;
  readonly #codec: Codec<V, unknown>;
  readonly #merge: Resolver<V> | undefined;

  constructor(scope: StoreScope, name: string, codec: Codec<V, Input>, options: BucketOptions<V>) {
    this.name = name;
    this.#statedMode = options.mode ?? (options.merge === undefined ? undefined : "merge");
    this.#scope = scope;
    this.#codec = codec;
    this.#merge = options.merge;
  }

  /** How the bucket handles concurrent writes. See {@link BucketOptions}. */
  get mode(): BucketMode {
    return this.#statedMode ?? defaultMode(this.#scope.backend, this.name);
  }

  /**
   * Returns this bucket with another key type. Like the type of `json<V>()`, it is not checked at
   * run time, so it must cover every key that the bucket has.
   *
   * @example
   * ```ts
   * const orders = db.bucket("orders", json(schema)).withKeys<[customer: string, id: number]>();
   * ```
   */
  withKeys<Keys extends UserKey>(): Bucket<V, Keys, Input, M> {
    return this as unknown as Bucket<V, Keys, Input, M>;
  }

  /** This bucket, for calls with keys and options that the caller's types have already covered. */
  get #untyped(): Bucket<V, UserKey, unknown> {
    return this as unknown as Bucket<V, UserKey, unknown>;
  }

  /** Returns the bucket's settings, without a request. A Redis database always has a mode. */
  settings(): BucketSettings {
    toFullKey(this.name, "any");
    return { ...declaredSettings(this.#scope.backend, this.name) };
  }

  /**
   * Changes the bucket's settings for all clients, and returns the new settings. Omitted settings
   * are kept, and `null` removes one. It needs a majority of the layout voters, and the `admin`
   * grant unless the bucket has these settings already. A change of `kind` or `group` moves the
   * bucket's keys, which needs every member unless it is empty, and the call waits for that.
   * `indexes` adds to the existing ones. A new index is built in the background, but the call waits
   * for a unique one.
   *
   * @example
   * ```ts
   * await sessions.configure({ ttlMs: 30 * 60_000, maxKeys: 100_000, policy: "lru" });
   * ```
   */
  async configure(
    change: BucketSettingsChange,
    options: ConfigureOptions = {},
  ): Promise<BucketSettings> {
    checkNames("configure", options, CONFIGURE_OPTIONS);
    const { onProgress } = options;
    if (onProgress !== undefined && typeof onProgress !== "function") {
      throw invalidOption("onProgress", "a function", onProgress);
    }
    return this.#configure(change, options, onProgress);
  }

  async #configure(
    change: BucketSettingsChange,
    options: IndexReadyOptions,
    onMoveProgress?: (progress: number) => void,
  ): Promise<BucketSettings> {
    const scope = this.#scope;
    if (scope.isClosed) throw closed();
    if (scope.catalogue === undefined) {
      const problem = "a Kademlia client or a simulated store cannot change bucket settings";
      const hint = "Use a store from open() or connect()";
      throw new GrammeError("INVALID_ARGUMENT", problem, { hint });
    }
    const { catalogue, client } = scope;
    const apply = (each: BucketSettingsChange): Promise<BucketSettings> =>
      catalogue.change(this.name, each, client, onMoveProgress);
    if (!change?.indexes) return apply(change);
    const { configureIndexes } = await import("./indexes/configure-indexes.ts");
    return configureIndexes(this.#indexSource(), change, apply, options);
  }

  /**
   * Adds these secondary indexes to the bucket. It resolves once they are built, with a handle for
   * each one whose queries know the types of its fields. Call it when your program starts. If the
   * indexes exist already, it changes nothing and needs no `admin` grant.
   *
   * It never removes an index, changes its paths or turns `unique` off. If stored values prevent a
   * unique index, it fails with `UNIQUE_VIOLATION`, and {@link GrammeError.duplicates} lists them.
   *
   * @example
   * ```ts
   * const { byStatus } = await orders.configureIndexes({
   *   byStatus: { paths: ["status", "createdAt"] },
   * });
   * const open = await byStatus.range({ prefix: ["open"], limit: 20 }).toArray();
   * ```
   */
  async configureIndexes<const Indexes extends IndexDefinitionsOf<V>>(
    indexes: Indexes,
    options: IndexReadyOptions = {},
  ): Promise<{
    readonly [Name in keyof Indexes]: SecondaryIndex<
      V,
      K,
      IndexValues<V, K, Indexes[Name]["paths"]>
    >;
  }> {
    if (!indexes) throw invalidOption("indexes", "an object", indexes);
    const { hasIndexes } = await import("./indexes/configure-indexes.ts");
    const source = { ...this.#indexSource(), declared: indexes };
    if (!hasIndexes(source)) await this.#configure({ indexes }, options);
    const handles = Object.keys(indexes).map(
      (name) => [name, new SecondaryIndex(source, name)] as const,
    );
    for (const [, handle] of handles) await handle.ready(options);
    return Object.fromEntries(handles) as never;
  }

  /** Removes a secondary index, if it exists, and keeps the keys. It needs the `admin` grant. */
  async removeIndex(name: string): Promise<void> {
    if (typeof name !== "string") throw invalidOption("name", "a string", name);
    await this.configure({ indexes: { [name]: null } });
  }

  /**
   * Returns a handle to a secondary index that the bucket's settings declare. It sends no request.
   *
   * @example
   * ```ts
   * const count = await orders.index("byStatus").count({ prefix: ["open"] });
   * ```
   */
  index(name: string): SecondaryIndex<V, K> {
    return new SecondaryIndex(this.#indexSource(), name);
  }

  #indexSource(): IndexSource<V> {
    const decode = (siblings: readonly Uint8Array[], key: Key): V => this.#resolve(siblings, key);
    return {
      bucket: this.name,
      scope: this.#scope,
      mode: () => this.mode,
      rows: () => this.#journals().rows,
      read: (key, options) => {
        const ref = { scope: this.#scope, mode: this.mode, key };
        return sendRequest(ref, { operation: "get" }, options, (done) => {
          if (done.kind !== "found") return undefined;
          return { siblings: done.siblings.map(({ value }) => value), version: versionIn(done)! };
        }).catch((error: unknown) => {
          if (!GrammeError.is(error, "WRONG_TYPE")) throw error;
          return undefined;
        });
      },
      decode,
      encoded: (siblings, key) => {
        if (siblings.length === 1 || this.#merge === undefined) return siblings[0]!;
        try {
          return encodeWith(this.#codec, decode(siblings, key), key);
        } catch (error) {
          // The match then throws when its value is read.
          if (GrammeError.is(error, "CODEC_FAILED")) return siblings[0]!;
          throw error;
        }
      },
    };
  }

  #resolve(siblings: readonly Uint8Array[], key: Key): V {
    const used = this.#merge === undefined ? siblings.slice(0, 1) : siblings;
    const values = used.map((value) => decodeWith(this.#codec, value, key));
    return this.#fold(values, key) as V;
  }

  /**
   * Returns the value of a key, or undefined if it has none. If the key has several siblings, a
   * `merge` bucket returns the resolver's result, and other buckets return the newest.
   *
   * @example
   * ```ts
   * const user = await users.get("ada", { consistency: "all", timeoutMs: 200 });
   * ```
   */
  get(key: K, options?: GetOptions & ForMode<M>): Promise<V | undefined> {
    const local = options === undefined ? this.#getLocal(key) : undefined;
    return local ?? this.#get(key, options, this.#readValue);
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
  getSiblings(key: K, options?: GetOptions & ForMode<M>): Promise<Siblings<V>> {
    return this.#get(key, options, this.#readSiblings);
  }

  /**
   * Returns the value that `get` returns, and the key's version for use with `ifVersion`. A write
   * with that version replaces all siblings.
   *
   * @example
   * ```ts
   * const { value = 0, version } = await stock.getVersioned("tea");
   * await stock.put("tea", value + 1, { ifVersion: version }); // CONFLICT if it has changed
   * ```
   */
  async getVersioned(key: K, options?: GetOptions & ForMode<M>): Promise<Versioned<V>> {
    const { values, version, fencingToken } = await this.getSiblings(key, options);
    return {
      value: this.#fold(values, toFullKey(this.name, key)),
      version,
      fencingToken,
    };
  }

  /**
   * Stores a value, and resolves when `w` nodes have stored it. The bucket's mode and the `context`
   * option determine which existing values it replaces.
   *
   * If it fails with `OUTCOME_UNKNOWN` or `ABORTED`, the value may still have been stored.
   *
   * @example
   * ```ts
   * await users.put("ada", { name: "Ada" }, { w: "all", ttlMs: 60_000 });
   * ```
   */
  put(
    key: K,
    value: Input,
    options?: PutOptions & ForPutMode<M>,
  ): Promise<PutResult & PutFields<M>> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("put", options);
      const at = toFullKey(this.name, key);
      const put = { operation: "put", value: encodeWith(this.#codec, value, at) } as const;
      const request = keyRequest(this.mode, at, put, checked);
      new Call(this.#scope, withCondition(request, checked), checked, {
        read: readStored as (outcome: SuccessOutcome) => PutResult & PutFields<M>,
        resolve,
        reject,
      }).start();
    });
  }

  /**
   * Deletes a key and returns whether it had a value. The result can also be false after a retry,
   * if the first attempt deleted the key and its response was lost.
   */
  delete(key: K, options?: DeleteOptions & ForMode<M>): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("delete", options);
      const at = toFullKey(this.name, key);
      const request = keyRequest(this.mode, at, { operation: "delete" }, checked);
      new Call(this.#scope, withCondition(request, checked), checked, {
        read: readDeleted,
        resolve,
        reject,
      }).start();
    });
  }

  /**
   * Reads a key, calls `change` to compute a new value, and writes it if the key has not changed
   * since the read. Otherwise it starts over. Returns the new value. If `change` returns `DELETE`,
   * the key is deleted. The key's expiry is kept unless you pass `ttlMs`.
   *
   * No update is lost while all nodes agree on the key's preferred coordinator. During a network
   * partition, updates on both sides succeed and become siblings. A later update merges them with
   * the `merge` option or the bucket's rule. Without either, it continues from the newest in an
   * `overwrite` bucket, and fails with `UNMERGED_SIBLINGS` in a `siblings` bucket. In a
   * linearizable bucket, updates are always atomic.
   *
   * @example
   * ```ts
   * await users.update("ada", (user) => user && { ...user, logins: user.logins + 1 });
   * ```
   */
  async update(
    key: K,
    change: Updater<V, Input>,
    options?: UpdateOptions<V> & ForMode<M>,
  ): Promise<V | undefined> {
    const rules = { codec: this.#codec, resolver: this.#merge };
    return runUpdate(
      { ref: this.#ref(key), queue: this.#scope.updates, ...rules, change },
      options,
    );
  }

  /**
   * Runs `body`, and then stores all of its writes atomically if nothing that it has read has
   * changed. Otherwise it runs `body` again, so `body` must have no other side effects. Returns the
   * result of `body`. If `body` throws, nothing is written.
   *
   * All keys must be in one partition: tuple keys with the same first part, plain keys with the
   * same hash tag, or any keys of a grouped bucket. Otherwise it fails with `CROSS_PARTITION`.
   * {@link Transaction.in} adds other buckets and indexes. A call that bypasses `tx` is refused.
   *
   * Transactions are serializable while all nodes agree on the partition's preferred coordinator.
   * During a network partition, transactions on both sides can commit, and are merged key by key.
   * A linearizable bucket prevents that.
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
  async transaction<Result>(
    body: (tx: Transaction<V, K, Input>) => Result | PromiseLike<Result>,
    options?: TransactionOptions<V> & ForMode<M>,
  ): Promise<Result> {
    const given: TransactionOptions<V> = options ?? {};
    const { timeoutMs } = checkOptions("transaction", given);
    const { merge, ...levels } = given;
    if (typeof body !== "function" || typeof (merge ?? body) !== "function") {
      throw new GrammeError("INVALID_ARGUMENT", "the callback and merge must be functions");
    }
    const bucket = { scope: this.#scope, mode: this.mode };
    refuseInCallback(this.name);
    const budget = new TimeBudget(timeoutMs, clockOf(this.#scope));
    return runTransaction({
      bucket,
      options: levels,
      budget,
      queue: this.#scope.updates,
      run: (attempt) => attempt.run(() => body(this.#viewOf(attempt, merge))),
    });
  }

  /** Used by {@link Transaction.in}. Call that method instead. */
  "~join"(attempt: TransactionAttempt): Transaction<V, K, Input> {
    attempt.checkStore(this.#scope, this.name);
    return this.#viewOf(attempt, undefined);
  }

  #viewOf(
    attempt: TransactionAttempt,
    merge: TransactionOptions<V>["merge"],
  ): Transaction<V, K, Input> {
    const { name, mode } = this;
    return new Transaction(attempt, {
      name,
      mode,
      codec: this.#codec,
      resolver: this.#merge,
      merge,
    });
  }

  /** Returns whether the key holds a value or a collection. */
  async has(key: K, options?: GetOptions & ForMode<M>): Promise<boolean> {
    return hasKey(this.#ref(key), checkOptions("get", options));
  }

  /**
   * Returns the milliseconds until the key expires, `Infinity` if it has no expiry, or undefined if
   * it does not exist. The result is at least 1.
   */
  async ttl(key: K, options?: GetOptions & ForMode<M>): Promise<number | undefined> {
    return readTtl(this.#ref(key), checkOptions("get", options));
  }

  /**
   * Makes the key expire after `ttlMs` milliseconds, or never for `Infinity`, without changing its
   * value. Returns false if the key does not exist.
   *
   * @example
   * ```ts
   * const isLoggedIn = await sessions.touch(token, 30 * 60_000);
   * ```
   */
  async touch(key: K, ttlMs: number, options?: ReadWriteOptions & ForMode<M>): Promise<boolean> {
    return touchKey(this.#ref(key), ttlMs, checkOptions("touch", options));
  }

  /**
   * Returns the values of several keys, in the order of `keys`. Each key is read separately, so the
   * result is not a snapshot. The call fails if any read fails, such as that of a set or map.
   *
   * @example
   * ```ts
   * const [ada, bob] = await users.getMany(["ada", "bob"]);
   * ```
   */
  async getMany<const Keys extends readonly K[]>(
    keys: Keys,
    options?: GetOptions & ForMode<M>,
  ): Promise<{ -readonly [Index in keyof Keys]: V | undefined }> {
    const checked = checkOptions("get", options);
    if (!Array.isArray(keys)) throw invalidOption("keys", "an array", keys);
    const budget = new TimeBudget(checked.timeoutMs, clockOf(this.#scope));
    const values = await mapConcurrent<UserKey, V | undefined>(keys, async (key) =>
      this.#untyped.get(key, budget.withRemaining(checked)),
    );
    return values as { -readonly [Index in keyof Keys]: V | undefined };
  }

  /**
   * Runs several puts and deletes concurrently, and returns one result per item, in the order of
   * `items`. A key may appear only once. If items fail, the others are still written, and the call
   * then fails with the first error. To write keys together, see {@link Bucket.transaction}.
   *
   * @example
   * ```ts
   * await users.batch([
   *   { type: "put", key: "bob", value: { name: "Bob" } },
   *   { type: "delete", key: "eve" },
   * ]);
   * ```
   */
  async batch(
    items: readonly BatchItem<Input, K>[],
    options?: BatchOptions & ForMode<M>,
  ): Promise<BatchSuccess[]> {
    return (await this.batchSettled(items, options)).map((result) => {
      if (result.ok) return result;
      throw result.error;
    });
  }

  /** Like {@link Bucket.batch}, but returns the error of a failed item as its result. */
  batchSettled(
    items: readonly BatchItem<Input, K>[],
    options?: BatchOptions & ForMode<M>,
  ): Promise<BatchResult[]> {
    return runBatch(this.#untyped, items, options, clockOf(this.#scope));
  }

  /**
   * Writes up to 1,000 keys of one partition, and returns one result per item. Each replica stores
   * all items or none. If the call fails with `OUTCOME_UNKNOWN` or `ABORTED`, the whole batch may
   * still have been stored.
   *
   * With `checks`, it is the commit of a {@link Bucket.transaction} whose reads you have made
   * yourself.
   *
   * @example
   * ```ts
   * await orders.atomicBatch([
   *   { type: "put", key: ["ada", "shipped", 17], value: order },
   *   { type: "delete", key: ["ada", "open", 17] },
   * ]);
   * ```
   */
  async atomicBatch(
    items: readonly AtomicBatchItem<Input, K>[],
    options?: AtomicBatchOptions<K> & ForMode<M>,
  ): Promise<AtomicBatchResult[]> {
    const checked = checkOptions("atomicBatch", options);
    const batch = toAtomicBatch(this.name, this.#codec, items, options?.checks);
    const types = items.map(({ type }) => type);
    const bucket = { scope: this.#scope, mode: this.mode };
    return sendAtomicBatch(bucket, batch, checked, (done) => readAtomicResults(types, done));
  }

  /** Returns a handle to the counter at this key. It sends no request. */
  counter(key: K): Counter {
    return new Counter(this.#collection("text", key));
  }

  /** Returns a handle to the set of strings at this key. It sends no request. */
  memberSet(key: K): MemberSet {
    return new MemberSet(this.#collection("set", key));
  }

  /** Returns a handle to the map at this key. Field values use the bucket's codec. */
  fieldMap(key: K): FieldMap<V, Input> {
    return new FieldMap<V, Input>(this.#collection("hash", key), this.#codec);
  }

  /** Returns a handle to the sorted set at this key. It sends no request. */
  sortedSet(key: K): SortedSet {
    return new SortedSet(this.#collection("sorted-set", key));
  }

  /** Returns a handle to the list at this key. Its values use the bucket's codec. */
  valueList(key: K): ValueList<V, Input> {
    return new ValueList<V, Input>(this.#collection("list", key), this.#codec);
  }

  /** Returns a handle to the stream at this key. Field values use the bucket's codec. */
  stream(key: K): Stream<V, Input> {
    return new Stream<V, Input>(this.#collection("stream", key), this.#codec);
  }

  /** Returns a handle that reads a collection of any type at this key, as bytes. */
  collection(key: K): CollectionReader {
    return new CollectionReader(this.#collection(undefined, key));
  }

  /**
   * Iterates over keys in order: the tuple keys that have the same first part, or any keys of a
   * grouped bucket. The cost depends on the keys returned, not on the size of the bucket.
   *
   * Each key is returned at most once, with a value that a `get` with the same `r` could return.
   * The range is not a snapshot: keys that are written or deleted meanwhile may or may not appear.
   * Like `scan`, it skips collections, and the counters whose number the codec rejects.
   *
   * @example
   * ```ts
   * await orders.put(["ada", 17], order);
   * const newest = await orders.range({ prefix: ["ada"], reverse: true, limit: 20 }).toArray();
   * ```
   */
  range<
    const Prefix extends RangePrefix<K> = RangePrefix<K>,
    const Start extends KeyPrefix<K> = KeyPrefix<K>,
    const End extends KeyPrefix<K> = KeyPrefix<K>,
  >(
    options?: RangeOptions<K, Prefix, Start, End> & ForMode<M>,
  ): KeyRange<V, RangeKey<K, Prefix, Start, End>> {
    return new KeyRange(
      {
        bucket: this.name,
        page: (key, query, getOptions) => {
          return readRangePage({ scope: this.#scope, mode: this.mode, key }, query, getOptions);
        },
        resolve: (siblings, key) => this.#resolve(siblings, key),
        get: (key, getOptions) => {
          return this.#listed(key, getOptions, (done, request) => {
            const version = versionIn(done)!;
            return withValue({ version }, () => ({ value: this.#readValue(done, request) as V }));
          });
        },
      },
      options,
    );
  }

  /**
   * Iterates over the keys and values of the bucket, in no particular order.
   *
   * A key that exists during the whole scan is returned exactly once, with the value that `get`
   * returns. Keys that are written or deleted during the scan may or may not appear. Sets, maps and
   * sorted sets have no such value and appear only in `keys` and `entries`. Read options apply to
   * each read, and `r` also sets how many replicas must list their keys.
   *
   * @example
   * ```ts
   * for await (const { key, value } of users.scan({ prefix: "a" })) console.log(key, value);
   * ```
   */
  scan<const Prefix extends UserKey | undefined = undefined>(
    options?: ScanOptions<K> & WithPrefix<Prefix> & GetOptions & ForMode<M>,
  ): Scan<ScanEntry<V, SelectedKey<K, Prefix>>> {
    const { prefix, limit, cursor, ...readOptions }: ScanOptions & GetOptions = options ?? {};
    const getOptions = checkOptions("get", readOptions);
    const { signal, r = readOptions.consistency } = getOptions;
    return this.#scan({ prefix, limit, cursor, signal, r }, async (key) => {
      const fields = { key: toUserKey(key) as SelectedKey<K, Prefix> };
      const entry = await this.#entryOf(key, getOptions, fields);
      return entry === GONE || counterTotalOf(entry) !== undefined ? GONE : entry;
    });
  }

  /** Iterates over the keys of the bucket, including collections, with the guarantees of `scan`. */
  keys<const Prefix extends UserKey | undefined = undefined>(
    options: ScanOptions<K> & WithPrefix<Prefix> = {},
  ): Scan<SelectedKey<K, Prefix>> {
    return this.#scan(options, (key) => Promise.resolve(toUserKey(key) as SelectedKey<K, Prefix>));
  }

  /**
   * Iterates over the keys of the bucket and their types, with the guarantees of `scan`. With
   * `values: true`, it also reads the value of each key that has one.
   *
   * @example
   * ```ts
   * for await (const { key, type } of db.entries()) console.log(key, type); // tags set
   * ```
   */
  entries<const Prefix extends UserKey | undefined = undefined>(
    options?: EntriesOptions<K> & WithPrefix<Prefix> & ForMode<M>,
  ): Scan<TypedEntry<V, SelectedKey<K, Prefix>>> {
    const { prefix, limit, cursor, values = false, ...readOptions }: EntriesOptions = options ?? {};
    const getOptions = checkOptions("get", readOptions);
    const { signal, r = readOptions.consistency } = getOptions;
    const read = async (listed: Key, type: KeyType = "value") => {
      const entry = { key: toUserKey(listed) as SelectedKey<K, Prefix>, type };
      const hasValue = type === "value" || type === "counter";
      if (!hasValue || !values) return entry;
      const whole = await this.#entryOf(listed, getOptions, entry);
      const total = whole === GONE ? undefined : counterTotalOf(whole);
      return total === undefined ? whole : { key: entry.key, type: "counter" as const, total };
    };
    return this.#scan<TypedEntry<V, SelectedKey<K, Prefix>>>(
      { prefix, limit, cursor, signal, r },
      read,
      true,
    );
  }

  /**
   * Deletes the keys that `prefix` selects, or with `all: true` every key, and returns the number
   * deleted. It is not atomic, so keys that are written concurrently may remain.
   *
   * @example
   * ```ts
   * await orders.clear({ prefix: ["ada"] }); // ["ada", 17], but not ["adam", 1] or "ada"
   * ```
   */
  async clear(options: ClearOptions<K> & ForMode<M>): Promise<number> {
    const { all, ...checked } = checkOptions("clear", options) as ClearOptions;
    const hasPrefix = toFullPrefix(this.name, checked.prefix) !== `${this.name}/`;
    if (all === true ? checked.prefix !== undefined : all !== undefined || !hasPrefix) {
      const problem =
        "clear needs either a prefix that is not empty or all: true; nothing was deleted";
      const hint = "To delete every key of the bucket, pass only { all: true }";
      throw new GrammeError("INVALID_ARGUMENT", problem, { hint });
    }
    return this.#audited("clear", hasPrefix, () => this.#clear(checked));
  }

  async #clear({
    prefix,
    ...deleteOptions
  }: ReadWriteOptions & Pick<ScanOptions, "prefix">): Promise<number> {
    const { signal } = deleteOptions;
    let count = 0;
    const r = this.#localLevel(deleteOptions);
    const cleared = this.#scan({ prefix, signal, r }, async (key) => {
      return (await this.#untyped.delete(toUserKey(key), deleteOptions)) ? key : GONE;
    });
    for await (const _key of cleared) count++;
    return count;
  }

  /**
   * Counts the keys that `keys` returns. The count is exact, and its cost grows with their number.
   */
  async count(options: CountOptions<K> = {}): Promise<number> {
    checkNames("count", options, COUNT_OPTIONS);
    let count = 0;
    for await (const _key of this.#untyped.keys(options)) count++;
    return count;
  }

  /**
   * Deletes all keys like `clear`, removes the bucket's settings, and returns the
   * number of keys deleted. A bucket with settings needs the `admin` grant. Stop its writers first,
   * and repeat the call if it fails. Outside linearizable buckets, the deletes use `each-quorum`,
   * whatever levels are declared.
   */
  async drop(options: DropOptions = {}): Promise<number> {
    checkNames("drop", options, DROP_OPTIONS);
    checkOptions("clear", options);
    return this.#audited("drop", false, () => this.#drop(options));
  }

  #audited(
    action: "clear" | "drop",
    hasPrefix: boolean,
    run: () => Promise<number>,
  ): Promise<number> {
    const { admin, client } = this.#scope;
    const operation = { action, bucket: this.name, hasPrefix, client };
    return runAudited(admin, { ...operation, outcomeOf: (keys) => ({ keys }) }, run);
  }

  async #drop(options: DropOptions): Promise<number> {
    const isDeclared = this.#scope.backend.layout?.()?.catalogue.get(this.name) !== undefined;
    // An empty change checks the grant before any key is deleted.
    const { mode = this.mode } = isDeclared ? await this.configure({}) : {};
    const bucket = new Bucket(this.#scope, this.name, this.#codec, {
      mode: mode === "merge" ? "siblings" : mode,
    });
    // With a declared R of 1, a delete would miss a value that its coordinator lacks.
    const levels = { r: "each-quorum", w: "each-quorum" } as const;
    const deleted = await bucket.#clear(
      mode === "linearizable" ? options : { ...options, ...levels },
    );
    if (isDeclared) await this.configure(removalOf(this.name, this.settings()));
    return deleted;
  }

  /**
   * Follows the changes of a bucket that has the setting `journal`. Every acknowledged write is
   * delivered at least once, and the writes of one key arrive in their order. A consumer that
   * stores the cursor of each change can resume from it within the journal's retention.
   *
   * @example
   * ```ts
   * for await (const change of orders.changes({ cursor, snapshot: true })) {
   *   if (change.type === "put") await index.add(change.key, change.value);
   *   await saveCursor(change.cursor);
   * }
   * ```
   */
  changes<const Prefix extends UserKey | undefined = undefined>(
    options: ChangesOptions<K> & WithPrefix<Prefix> = {},
  ): Changes<V, SelectedKey<K, Prefix>> {
    checkNames("changes", options, CHANGES_OPTIONS);
    const { cursor, consumer, autoCommit } = options;
    if (autoCommit !== undefined && (typeof autoCommit !== "boolean" || consumer === undefined)) {
      throw invalidOption("autoCommit", "a boolean, together with consumer", autoCommit);
    }
    if (cursor !== undefined && consumer !== undefined) {
      throw new GrammeError("INVALID_ARGUMENT", "a named consumer has its own cursor", {
        hint: "Pass either cursor or consumer",
      });
    }
    return this.#changes(options, 0, consumer === undefined ? undefined : this.#consumer(consumer));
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
    const [consumer, { rows }] = [this.#consumer(name), this.#journals()];
    const rules = { ...this.#decoding, encodings: new WeakMap() };
    const { consume } = await import("./handlers/consume.ts");
    return consume<V>(
      {
        bucket: this.#untyped,
        consumer,
        rules,
        handler: handler as never,
        layout: () => rows.layout(),
        isClosed: () => this.#scope.isClosed,
        records: () => consumerRecords(this.#scope),
        changes: (selected) => this.#changes(selected, 0, consumer, rules),
      },
      options as ConsumeOptions,
    );
  }

  /** Returns a handle to the dead letters of a {@link Bucket.consume}. It sends no request. */
  deadLetters(consumer: string): DeadLetters<V, K> {
    const records = <Value>(): ConsumerRecords<Value> => consumerRecords(this.#scope);
    return new DeadLetters(records, this.#consumer(consumer), this.#decoding);
  }

  get #decoding(): ValueDecoding<V> {
    return { codec: this.#codec, merge: this.#merge, isLww: this.mode === "lww" };
  }

  /**
   * Stores the cursor of a named consumer whose feed has `autoCommit: false`. `lease` is that of
   * the batch with the cursor. It fails with `CONFLICT` if another feed has taken over since.
   */
  async commitCursor(consumer: string, lease: string, cursor: string): Promise<void> {
    if (typeof cursor !== "string") throw invalidOption("cursor", "a string", cursor);
    (await import("./change-reader.ts")).timeOfCursor(cursor, this.name);
    return this.#consumer(consumer).commit(lease, cursor);
  }

  /**
   * Removes a named consumer with its cursor, lag, markers and dead letters, and returns whether it
   * existed. It fails with `CONFLICT` while the consumer is running.
   */
  async removeConsumer(consumer: string): Promise<boolean> {
    return this.#consumer(consumer).remove();
  }

  #journals(): NonNullable<StoreScope["journals"]> {
    const { journals, isClosed } = this.#scope;
    toFullKey(this.name, "any");
    if (isClosed) throw closed();
    if (journals === undefined) throw scanUnsupported();
    return journals;
  }

  #consumer(name: string): NamedConsumer {
    const { rows } = this.#journals();
    // A store that is closing still commits the cursors of its consumers.
    const scope = { ...this.#scope, isClosed: false };
    const states = consumerRecords<ConsumerState>(scope);
    return new NamedConsumer({ states, rows, clock: clockOf(scope) }, this.name, name);
  }

  #changes<Keys extends UserKey>(
    options: ChangesOptions,
    leaseMs: number,
    consumer?: NamedConsumer,
    rules: ValueDecoding<V> = this.#decoding,
  ): Changes<V, Keys> {
    const { cursor = "", snapshot = false, untilCaughtUp = false } = options;
    if (typeof untilCaughtUp !== "boolean") {
      throw invalidOption("untilCaughtUp", "a boolean", untilCaughtUp);
    }
    if (typeof cursor !== "string") throw invalidOption("cursor", "a string", cursor);
    if (typeof snapshot !== "boolean") throw invalidOption("snapshot", "a boolean", snapshot);
    checkScanOptions({ signal: options.signal });
    const journals = this.#journals();
    const contents = (selected: ChangesOptions): AsyncIterable<readonly KeyChange[]> => {
      return this.#contents(selected);
    };
    const read: ChangesSource<V>["readParts"] = async (parts, signal) => {
      const { readParts } = await import("./snapshot.ts");
      const handle = requestHandle(this.#ref(toUserKey(parts.key)), parts.dataType);
      const r = this.mode === "linearizable" ? undefined : "quorum";
      return readParts(parts, handle, { signal, r });
    };
    const source = { ...journals, bucket: this.name, rules, leaseMs, consumer, contents };
    const hasSiblings = this.#hasSiblings;
    return new Changes<V, Keys>({ ...source, hasSiblings, readParts: read }, options);
  }

  async *#contents({ prefix, signal }: ChangesOptions): AsyncGenerator<readonly KeyChange[]> {
    const { snapshotOf } = await import("./snapshot.ts");
    const query = { operation: "query", body: RECORD_QUERY } as const;
    const listed = this.#scan({ prefix, signal }, async (key) => {
      const ref = this.#ref(toUserKey(key));
      return sendRequest(ref, query, { signal }, (done) => {
        return { key, ref, record: storedRecordOf(done), readAt: fencingTokenOf(done) };
      });
    });
    for await (const { key, ref, ...read } of listed) {
      yield* snapshotOf(key, read, (dataType) => requestHandle(ref, dataType), { signal });
    }
  }

  /**
   * Returns a change feed that has every write that begins after the promise resolves. The bucket
   * needs no setting: its journal is on while the feed is read, with a retention of a minute.
   *
   * @example
   * ```ts
   * using watch = await prices.watch({ prefix: "tea:" });
   * for await (const change of watch) {
   *   if (change.type === "gap") cache.clear();
   *   else cache.set(change.key, change.value);
   * }
   * ```
   */
  async watch<const Prefix extends UserKey | undefined = undefined>(
    options: WatchOptions<K> & WithPrefix<Prefix> = {},
  ): Promise<Changes<V, SelectedKey<K, Prefix>>> {
    checkNames("watch", options, WATCH_OPTIONS);
    const feed = this.#changes<SelectedKey<K, Prefix>>(options, WATCH_LEASE_MS);
    await feed.start();
    return feed;
  }

  /**
   * Returns the key as it appears in events: "bucket/key", with one character (0 to 255)
   * per byte of the key.
   */
  fullKey(key: K): string {
    return toFullKey(this.name, key);
  }

  /** Returns the IDs of the key's replicas, starting with the preferred coordinator. */
  ownersOf(key: K): readonly string[] {
    return this.#scope.ownersOf(toFullKey(this.name, key));
  }

  #ref(key: UserKey): KeyRef {
    return { scope: this.#scope, mode: this.mode, key: toFullKey(this.name, key) };
  }

  #collection(shape: DataType | undefined, key: UserKey): CollectionHandle {
    return requestHandle(this.#ref(key), shape);
  }

  #scan<Item>(options: ScanOptions, read: ScanDeps<Item>["read"], withTypes = false): Scan<Item> {
    const { pages } = this.#scope;
    checkScanOptions(options);
    if (pages === undefined) throw scanUnsupported();
    const assertOpen = (): void => {
      refuseInCallback(this.name);
      if (this.#scope.isClosed) throw closed();
    };
    const [bucket, hasSiblings] = [this.name, this.#hasSiblings];
    return new Scan({ pages, bucket, hasSiblings, withTypes, read, assertOpen }, options);
  }

  get #hasSiblings(): boolean {
    return this.mode === "siblings" || this.mode === "merge";
  }

  #getLocal(key: UserKey): Promise<V | undefined> | undefined {
    const { backend, isClosed } = this.#scope;
    if (backend.readLocal === undefined || isClosed || isInCallback()) return undefined;
    if (activeTraceparent() !== undefined) return undefined;
    let at: Key;
    try {
      at = toFullKey(this.name, key);
    } catch {
      // The request reports the invalid key.
      return undefined;
    }
    const value = backend.readLocal(at, this.mode);
    if (value === undefined) return undefined;
    return new Promise((resolve) => {
      resolve(value === null ? undefined : decodeWith(this.#codec, value, at));
    });
  }

  #get<T>(
    key: UserKey,
    options: GetOptions | undefined,
    read: (done: SuccessOutcome, request: ClientRequest) => T,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("get", options);
      const at = toFullKey(this.name, key);
      const request = keyRequest(this.mode, at, { operation: "get" }, checked);
      new Call(this.#scope, request, checked, { read, resolve, reject }).start();
    });
  }

  /** Returns the read level of a call or of the bucket, if it excludes other regions. */
  #localLevel({ r, consistency }: Pick<GetOptions, "r" | "consistency">): GetOptions["r"] {
    const layout = this.#scope.backend.layout?.();
    if (layout === undefined || layout.regions.length < 2 || this.mode === "linearizable") {
      return undefined;
    }
    const level = r ?? consistency ?? layout.catalogue.get(this.name)?.r;
    return isLocalLevel(level) ? level : undefined;
  }

  #entryOf<Fields extends object>(
    key: Key,
    options: GetOptions,
    fields: Fields,
  ): Promise<(Fields & { value: V }) | typeof GONE> {
    return this.#listed(key, options, (done, request) => {
      return withValue(fields, () => ({ value: this.#readValue(done, request) as V }));
    });
  }

  /** Reads a key that a listing has returned. `readFound` gets only outcomes that have a value. */
  #listed<T>(
    key: Key,
    options: GetOptions,
    readFound: (done: SuccessOutcome, request: ClientRequest) => T,
  ): Promise<T | typeof GONE> {
    const r = this.#localLevel(options);
    const read = (done: SuccessOutcome, request: ClientRequest): ListedRead<T> => {
      if (done.kind !== "not-found") return readFound(done, request);
      return this.mode !== "linearizable" && isEmptySealedContext(done.context) ? NEVER_SEEN : GONE;
    };
    return readListedValue(r === undefined ? options : { ...options, r }, (getOptions) => {
      return new Promise<ListedRead<T>>((resolve, reject) => {
        const request = keyRequest(this.mode, key, { operation: "get" }, getOptions);
        new Call(this.#scope, request, getOptions, { read, resolve, reject }).start();
      });
    });
  }

  /** The outcome readers are created once per bucket, which avoids a closure per call. */
  readonly #readValue = (done: SuccessOutcome, { key }: ClientRequest): V | undefined => {
    if (done.kind === "not-found") return undefined;
    if (done.kind !== "found") return unexpectedOutcome(done);
    const { siblings } = done;
    if (siblings.length === 1 || this.#merge === undefined) {
      return decodeWith(this.#codec, siblings[0]!.value, key);
    }
    return this.#fold(this.#decodeAll(done.siblings, key), key);
  };

  readonly #readSiblings = (done: SuccessOutcome, { key }: ClientRequest): Siblings<V> => {
    if (done.kind !== "found" && done.kind !== "not-found") return unexpectedOutcome(done);
    const values = done.kind === "found" ? this.#decodeAll(done.siblings, key) : [];
    const [context, receipt] = [new Context(done.context), receiptOf(done.receipt)];
    const fencingToken = fencingTokenOf(done);
    const read = { values, context, version: versionIn(done)!, receipt };
    return fencingToken === undefined ? read : { ...read, fencingToken };
  };

  #decodeAll(siblings: readonly { readonly value: Uint8Array }[], key: Key): V[] {
    return siblings.map(({ value }) => decodeWith(this.#codec, value, key));
  }

  #fold(siblings: readonly V[], key: Key): V | undefined {
    if (siblings.length < 2 || this.#merge === undefined) return siblings[0];
    return resolveWith(this.#merge, siblings, key);
  }
}

function consumerRecords<Value>(scope: StoreScope): ConsumerRecords<Value> {
  return new Bucket<Value>(scope, CONSUMERS_BUCKET, json<Value>(), { mode: "linearizable" });
}

function readStored(outcome: SuccessOutcome): PutResult {
  const done = singleOutcomeOf("put", outcome);
  if (done.kind !== "stored") return unexpectedOutcome(done);
  const [context, receipt] = [new Context(done.context), receiptOf(done.receipt)];
  const version = versionIn(done);
  if (version === undefined) return { context, receipt };
  const fencingToken = fencingTokenOf(done);
  return fencingToken === undefined
    ? { context, receipt, version }
    : { context, receipt, version, fencingToken };
}

function readDeleted(outcome: SuccessOutcome): boolean {
  const done = singleOutcomeOf("delete", outcome);
  return done.kind === "deleted" ? done.existed : unexpectedOutcome(done);
}

function unexpectedOutcome(done: SuccessOutcome): never {
  throw new AssertionFailure(`unexpected outcome ${done.kind} for this request`);
}

function scanUnsupported(): GrammeError {
  const hint = "Use a store from open() or connect() for scans, indexes and change feeds";
  const problem = "a Kademlia client or a simulated store cannot list or watch keys";
  return new GrammeError("INVALID_ARGUMENT", problem, { hint });
}
