/**
 * The `Bucket` class, which has the operations that both kinds of bucket share. Each method
 * validates its options, builds a request, runs it as a `Call`, and decodes the outcome.
 */
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import {
  type BucketSettings,
  type BucketSettingsChange,
  CONSUMERS_BUCKET,
  removalOf,
  type BucketKind,
} from "../../../core/model/buckets/catalogue.ts";
import { declaredSettings } from "../../request/declared-settings.ts";
import {
  type AtomicBatchItem,
  type AtomicBatchResult,
  type AtomicBatchOptions,
  sendAtomicBatch,
  toAtomicBatch,
  readAtomicResults,
} from "../atomic-batch.ts";
import type {
  NoConditions,
  NoLevels,
  IndexLimits,
  KeyPrefix,
  SelectedKey,
  RangeKey,
  RangePrefix,
  WithPrefix,
} from "../type-parameters.ts";
import { type BatchItem, type BatchResult, runBatch } from "../batch.ts";
import type { SuccessOutcome } from "../../request/call.ts";
import { clockOf, closed } from "../../request/call.ts";
import type {
  BatchOptions,
  ReadWriteOptions,
  DeleteOptions,
  GetOptions,
  PutOptions,
} from "../../request/call-options.ts";
import { checkNames, checkOptions, invalidOption } from "../../request/call-options.ts";
import { counterTotalOf, decodeWith, UNTYPED } from "../../request/codec.ts";
import { Counter } from "../collections/counter.ts";
import { FieldMap } from "../collections/field-map.ts";
import { MemberSet } from "../collections/member-set.ts";
import { type CollectionHandle, requestHandle } from "../collections/collection-handle.ts";
import { CollectionReader } from "../collections/collection-reader.ts";
import { ValueList } from "../collections/value-list.ts";
import { Stream } from "../collections/stream.ts";
import { SortedSet } from "../collections/sorted-set.ts";
import { Context } from "../../request/context.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { RUN_COMMANDS_MAX } from "../../../core/protocol/run.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import { withValue } from "../listed-entry.ts";
import { fencingTokenOf, receiptOf } from "../../request/receipt.ts";
import { GONE, type Scan, type ScanOptions } from "../scan.ts";
import type { PutResult } from "../single-key.ts";
import { TimeBudget } from "../../request/time-budget.ts";
import { readExpiry, readTtl, touchCall } from "../key-ttl.ts";
import { keyRequest, sendCommand, startCall } from "../key-request.ts";
import type { UserKey } from "../../request/user-key.ts";
import { readRangePage, KeyRange, type RangeOptions } from "../range.ts";
import { toFullKey, toFullPrefix, toUserKey } from "../../request/user-key.ts";
import type {
  IndexDefinitionsOf,
  IndexReadyOptions,
  IndexValue,
  IndexValues,
} from "../indexes/index-contract.ts";
import { SecondaryIndex } from "../indexes/secondary-index.ts";
import type { Changes } from "../changes.ts";
import type { ChangesOptions, WatchOptions } from "../feed-contract.ts";
import { WATCH_LEASE_MS } from "../../../core/journal/reads.ts";
import { singleOutcomeOf, versionIn, withCondition } from "../../request/key-version.ts";
import { runAudited } from "../audited-operation.ts";
import { BucketAccess, unexpectedOutcome } from "./bucket-access.ts";
import { BucketFeeds } from "./bucket-feeds.ts";
import { isQueue } from "../../../core/model/buckets/index-definition.ts";
import { json } from "../../request/json-codec.ts";
import { queueNameOf } from "../handlers/handler-contract.ts";
import { type ConsumerState, NamedConsumer } from "../named-consumer.ts";

/** A key and its value, as returned by {@link Bucket.scan}. */
export interface ScanEntry<V, K extends UserKey = UserKey> {
  /** A tuple, a string, or a `Uint8Array` if the key is not valid UTF-8. */
  readonly key: K;
  /** The value that `get` returns for the key. Reading it throws if the codec rejects it. */
  readonly value: V;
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

/**
 * A named set of keys of type `K`, whose values have type `V`. Writes take values of type `Input`,
 * which differs from `V` if a schema has defaults. Get one from {@link Buckets.bucket}.
 *
 * This type has what a {@link DynamoBucket} and a {@link LinearizableBucket} share. `Limits` names
 * the options that the bucket's kind refuses, and by default those that either kind refuses.
 *
 * Every program that uses a bucket must open it with the same codec. Methods fail with a
 * {@link GrammeError}.
 *
 * @example
 * ```ts
 * const users = db.bucket("users", json<{ name: string }>());
 * await users.put("ada", { name: "Ada" });
 * const ada = await users.get("ada"); // { name: "Ada" }
 * ```
 */
export class Bucket<V, K extends UserKey = UserKey, Input = V, Limits = NoLevels & NoConditions> {
  /** The name of the bucket. */
  readonly name: string;
  readonly #access: BucketAccess<V>;

  /** Used by {@link Buckets.bucket}. Call that method instead. */
  constructor(access: BucketAccess<V>) {
    this.name = access.name;
    this.#access = access;
  }

  /** The kind with which the bucket was opened. */
  get kind(): BucketKind {
    return this.#access.kind;
  }

  /** Used by the adapters, which need a put to replace the old value. */
  get "~keepsSiblings"(): boolean {
    return this.#access.keepsSiblings;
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
  withKeys<Keys extends UserKey>(): Bucket<V, Keys, Input, Limits> {
    return this as unknown as Bucket<V, Keys, Input, Limits>;
  }

  /** This bucket, for calls with keys and options that the caller's types have already covered. */
  get #untyped(): Bucket<V, UserKey, unknown, unknown> {
    return this as unknown as Bucket<V, UserKey, unknown, unknown>;
  }

  /** Returns the bucket's settings, without a request. */
  settings(): BucketSettings {
    toFullKey(this.name, "any");
    return { ...declaredSettings(this.#access.scope.backend, this.name) };
  }

  /**
   * Changes the bucket's settings for all clients, and returns the new settings. Omitted settings
   * are kept, and `null` removes one. It needs a majority of the layout voters, and the `admin`
   * grant unless the bucket has these settings already. A change of `kind` or `group` moves the
   * bucket's keys, which needs every member unless it is empty, and the call waits for that.
   * `indexes` adds to the existing ones, and `null` removes an index. A new index is built in the
   * background, but the call waits for a unique one. Like `settings` and `drop`, it also works if
   * the bucket has another kind.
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
    // Other settings may depend on the kind and the group that this handle declares.
    if (change?.kind === undefined && change?.group === undefined) {
      try {
        await this.#access.declare();
      } catch (error) {
        // The bucket exists with other settings, which this call may be about to change.
        if (!GrammeError.is(error, "KIND_MISMATCH")) throw error;
      }
    }
    return this.#configure(change, options, onProgress);
  }

  async #configure(
    change: BucketSettingsChange,
    options: IndexReadyOptions,
    onMoveProgress?: (progress: number) => void,
  ): Promise<BucketSettings> {
    const scope = this.#access.scope;
    if (scope.isClosed) throw closed();
    if (scope.catalogue === undefined) {
      const problem = "a Kademlia client or a simulated store cannot change bucket settings";
      const remedy = "Use a store from open() or connect()";
      throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
    }
    const { catalogue, client } = scope;
    const apply = (each: BucketSettingsChange): Promise<BucketSettings> =>
      catalogue.change(this.name, each, client, onMoveProgress);
    if (!change?.indexes) return apply(change);
    const { configureIndexes } = await import("../indexes/configure-indexes.ts");
    return configureIndexes(this.#access, change, apply, options);
  }

  /**
   * Adds these secondary indexes to the bucket. It resolves once they are built, with a handle for
   * each one whose queries know the types of its fields. Call it when your program starts. If the
   * indexes exist already, it changes nothing and needs no `declare` grant.
   *
   * It never removes an index, changes its paths or turns `unique` off. Only a linearizable bucket
   * can have a unique index. If stored values prevent one, the call fails with `UNIQUE_VIOLATION`,
   * and {@link GrammeError.duplicates} lists them.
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
    indexes: Indexes & IndexLimits<Limits>,
    options: IndexReadyOptions = {},
  ): Promise<{
    readonly [Name in keyof Indexes]: SecondaryIndex<
      V,
      K,
      IndexValues<V, K, Indexes[Name]["paths"]>,
      Limits
    >;
  }> {
    if (!indexes) throw invalidOption("indexes", "an object", indexes);
    await this.#access.ready(options);
    const { hasIndexes } = await import("../indexes/configure-indexes.ts");
    const source = { ...this.#access.indexSource(), declared: indexes };
    if (!hasIndexes(source)) await this.#configure({ indexes }, options);
    const handles = Object.keys(indexes).map(
      (name) => [name, new SecondaryIndex(source, name)] as const,
    );
    for (const [, handle] of handles) await handle.ready(options);
    return Object.fromEntries(handles) as never;
  }

  /**
   * Returns a handle to a secondary index that the bucket's settings declare. It sends no request.
   *
   * @example
   * ```ts
   * const count = await orders.index("byStatus").count({ prefix: ["open"] });
   * ```
   */
  index(name: string): SecondaryIndex<V, K, readonly IndexValue[], Limits> {
    return new SecondaryIndex(this.#access.indexSource(), name);
  }

  /**
   * Returns the value of a key, or undefined if it has none. If the key has several siblings, it
   * returns the result of the bucket's resolver, or else the newest.
   *
   * @example
   * ```ts
   * const user = await users.get("ada", { timeoutMs: 200 });
   * ```
   */
  get(key: K, options?: GetOptions & Limits): Promise<V | undefined> {
    const access = this.#access;
    const local = options === undefined ? access.getLocal(key) : undefined;
    return local ?? access.get(key, options, access.readValue);
  }

  /**
   * Stores a value. In a Dynamo bucket, it resolves when `w` nodes have stored it, and the conflict
   * rule and the `context` option determine which existing values it replaces.
   *
   * If it fails with `OUTCOME_UNKNOWN` or `ABORTED`, the value may still have been stored.
   *
   * @example
   * ```ts
   * await users.put("ada", { name: "Ada" }, { ttlMs: 60_000 });
   * ```
   */
  put(key: K, value: Input, options?: PutOptions & Limits): Promise<PutResult> {
    const result = new Promise<PutResult>((resolve, reject) => {
      const checked = checkOptions("put", options);
      const at = toFullKey(this.name, key);
      this.#access.checkPut(checked.context, checked.asSibling);
      const send = (encoded: Uint8Array, sent: PutOptions, hasWaited?: boolean): void => {
        const request = keyRequest(at, { operation: "put", value: encoded }, sent);
        const caller = { read: readStored, resolve, reject };
        startCall(this.#access.bucket, withCondition(request, sent), sent, caller, hasWaited);
      };
      const encoded = this.#access.encodePut(at, value, checked);
      if (encoded instanceof Uint8Array) return send(encoded, checked);
      const budget = new TimeBudget(checked.timeoutMs, clockOf(this.#access.scope));
      const started = encoded.then((bytes) => send(bytes, budget.withRemaining(checked), true));
      // The later calls of the key, and `close`, must not overtake the put while it reads.
      const settled = started.catch(reject);
      const { holds } = this.#access.scope;
      holds?.add(at, settled);
      // A listing does not see a write in flight, so calls for several keys wait for its end.
      holds?.add(
        `${this.name}/`,
        settled
          .then(() => result)
          .then(
            () => {},
            () => {},
          ),
      );
    });
    return result;
  }

  /**
   * Deletes a key and returns whether it had a value. The result can also be false after a retry,
   * if the first attempt deleted the key and its response was lost.
   */
  delete(key: K, options?: DeleteOptions & Limits): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("delete", options);
      const at = toFullKey(this.name, key);
      const request = keyRequest(at, { operation: "delete" }, checked);
      startCall(this.#access.bucket, withCondition(request, checked), checked, {
        read: readDeleted,
        resolve,
        reject,
      });
    });
  }

  /** Returns whether the key holds a value or a collection. */
  async has(key: K, options?: GetOptions & Limits): Promise<boolean> {
    return (await readExpiry(this.#access.ref(key), checkOptions("get", options))) !== undefined;
  }

  /**
   * Returns the milliseconds until the key expires, `Infinity` if it has no expiry, or undefined if
   * it does not exist. The result is at least 1.
   */
  async ttl(key: K, options?: GetOptions & Limits): Promise<number | undefined> {
    return readTtl(this.#access.ref(key), checkOptions("get", options));
  }

  /**
   * Makes the key expire after `ttlMs` milliseconds, or never for `Infinity`, without changing its
   * value or collection. Returns false if the key does not exist.
   *
   * @example
   * ```ts
   * const isLoggedIn = await sessions.touch(token, 30 * 60_000);
   * ```
   */
  async touch(key: K, ttlMs: number, options?: ReadWriteOptions & Limits): Promise<boolean> {
    return sendCommand(this.#access.ref(key), touchCall(ttlMs), checkOptions("touch", options));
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
    options?: GetOptions & Limits,
  ): Promise<{ -readonly [Index in keyof Keys]: V | undefined }> {
    const checked = checkOptions("get", options);
    if (!Array.isArray(keys)) throw invalidOption("keys", "an array", keys);
    const budget = new TimeBudget(checked.timeoutMs, clockOf(this.#access.scope));
    const get = async (key: UserKey) => this.#untyped.get(key, budget.withRemaining(checked));
    // The gets of a linearizable bucket share their requests and their confirmations.
    const concurrency = this.#access.isLinearizable ? RUN_COMMANDS_MAX : undefined;
    const values = await mapConcurrent<UserKey, V | undefined>(keys, get, concurrency);
    return values as { -readonly [Index in keyof Keys]: V | undefined };
  }

  /**
   * Runs several puts and deletes concurrently, and returns one result per item, in the order of
   * `items`. A key may appear only once. If items fail, the others are still written, and the call
   * then fails with the first error. To write keys together, see {@link Bucket.atomicBatch}.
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
    items: readonly (BatchItem<Input, K> & Limits)[],
    options?: BatchOptions & Limits,
  ): Promise<BatchResult[]> {
    return (await runBatch(this.#untyped, this.#access, items, options)).map((result) => {
      if (result instanceof GrammeError) throw result;
      return result;
    });
  }

  /**
   * Writes up to 1,000 keys, all or none, and returns one result per item. If the call fails with
   * `OUTCOME_UNKNOWN` or `ABORTED`, the whole batch may still have been stored. In a sharded Dynamo
   * bucket, the keys must have the same first part or hash tag.
   *
   * With `checks`, it is the commit of a {@link LinearizableBucket.transaction} whose reads you
   * have made yourself.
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
    items: readonly (AtomicBatchItem<Input, K> & Limits)[],
    options?: AtomicBatchOptions<K> & Limits,
  ): Promise<AtomicBatchResult[]> {
    const checked = checkOptions("atomicBatch", options);
    const batch = toAtomicBatch(this.#access, items, options);
    const types = items.map(({ type }) => type);
    const { bucket } = this.#access;
    return sendAtomicBatch(bucket, batch, checked, (done) => readAtomicResults(types, done));
  }

  /** Returns a handle to the counter at this key. It sends no request. */
  counter(key: K): Counter<Limits> {
    return new Counter(this.#collection("text", key));
  }

  /** Returns a handle to the set of strings at this key. It sends no request. */
  memberSet(key: K): MemberSet<Limits> {
    return new MemberSet(this.#collection("set", key));
  }

  /** Returns a handle to the map at this key. Field values use the bucket's codec. */
  fieldMap(key: K): FieldMap<V, Input, Limits> {
    return new FieldMap<V, Input, Limits>(this.#collection("hash", key), this.#access.codec);
  }

  /** Returns a handle to the sorted set at this key. It sends no request. */
  sortedSet(key: K): SortedSet<Limits> {
    return new SortedSet(this.#collection("sorted-set", key));
  }

  /** Returns a handle to the list at this key. Its values use the bucket's codec. */
  valueList(key: K): ValueList<V, Input, Limits> {
    return new ValueList<V, Input, Limits>(this.#collection("list", key), this.#access.codec);
  }

  /** Returns a handle to the stream at this key. Field values use the bucket's codec. */
  stream(key: K): Stream<V, Input, Limits> {
    return new Stream<V, Input, Limits>(this.#collection("stream", key), this.#access.codec);
  }

  /** Returns a handle that reads a collection of any type at this key, as bytes. */
  collection(key: K): CollectionReader<Limits> {
    return new CollectionReader(this.#collection(undefined, key));
  }

  /**
   * Iterates over keys in order: the tuple keys that have the same first part, or any keys of a
   * bucket in a group. The cost depends on the keys returned, not on the size of the bucket.
   *
   * Each key is returned at most once, with a value that a `get` with the same `r` could return.
   * The range is not a snapshot: keys that are written or deleted meanwhile may or may not appear.
   * Like `scan`, it skips collections, and counters unless the codec is known to accept them.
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
    options?: RangeOptions<K, Prefix, Start, End> & Limits,
  ): KeyRange<V, RangeKey<K, Prefix, Start, End>> {
    return new KeyRange(
      {
        bucket: this.name,
        codec: this.#access.codec,
        ref: this.#access.bucket,
        page: (key, query, getOptions) => {
          return readRangePage({ ...this.#access.bucket, key }, query, getOptions);
        },
        resolve: (siblings, key) => this.#access.resolve(siblings, key),
        get: (key, getOptions) => {
          return this.#access.listed(key, getOptions, (done, request) => {
            const version = versionIn(done)!;
            return withValue({ version }, () => ({
              value: this.#access.readValue(done, request) as V,
            }));
          });
        },
      },
      options,
    );
  }

  /**
   * Iterates over the keys and values of the bucket, in no particular order.
   *
   * A key that exists during the whole scan is returned exactly once, with a value that `get` could
   * have returned during the scan. Keys that are added or deleted meanwhile may or may not appear.
   * Sets, maps and sorted sets have no such value and appear only in `keys`. Read options apply to
   * each read, and `r` also sets how many replicas must list their keys.
   *
   * @example
   * ```ts
   * for await (const { key, value } of users.scan({ prefix: "a" })) console.log(key, value);
   * ```
   */
  scan<const Prefix extends UserKey | undefined = undefined>(
    options?: ScanOptions<K> & WithPrefix<Prefix> & GetOptions & Limits,
  ): Scan<ScanEntry<V, SelectedKey<K, Prefix>>> {
    const { prefix, limit, cursor, ...readOptions }: ScanOptions & GetOptions = options ?? {};
    const getOptions = checkOptions("get", readOptions);
    const { signal, r = readOptions.consistency } = getOptions;
    type Entry = ScanEntry<V, SelectedKey<K, Prefix>> | typeof GONE;
    const skipCounter = (entry: Entry): Entry =>
      entry === GONE || counterTotalOf(entry) !== undefined ? GONE : entry;
    const read = (key: Key, value: Uint8Array | undefined): Entry | Promise<Entry> => {
      const fields = { key: toUserKey(key) as SelectedKey<K, Prefix> };
      const { codec, readValue } = this.#access;
      if (value !== undefined) {
        return skipCounter(withValue(fields, () => ({ value: decodeWith(codec, value, key) })));
      }
      return this.#access.listed(key, getOptions, (done, request) => {
        return skipCounter(withValue(fields, () => ({ value: readValue(done, request) as V })));
      });
    };
    // A listing has only the values that a get without a level or a session would return.
    const withValues = (r ?? getOptions.pr) === undefined && getOptions.session !== true;
    const skipsCounters = UNTYPED.has(this.#access.codec);
    const listed = { withValues, withTypes: skipsCounters };
    return this.#access.scan({ prefix, limit, cursor, signal, r }, read, listed, skipsCounters);
  }

  /** Iterates over the keys of the bucket, including collections, with the guarantees of `scan`. */
  keys<const Prefix extends UserKey | undefined = undefined>(
    options?: ScanOptions<K> & WithPrefix<Prefix> & Limits,
  ): Scan<SelectedKey<K, Prefix>> {
    return this.#access.scan(options ?? {}, (key) => toUserKey(key) as SelectedKey<K, Prefix>);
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
  async clear(options: ClearOptions<K> & Limits): Promise<number> {
    const { all, ...checked } = checkOptions("clear", options) as ClearOptions;
    const hasPrefix = toFullPrefix(this.name, checked.prefix) !== `${this.name}/`;
    if (all === true ? checked.prefix !== undefined : all !== undefined || !hasPrefix) {
      const problem =
        "clear needs either a prefix that is not empty or all: true; nothing was deleted";
      const remedy = "To delete every key of the bucket, pass only { all: true }";
      throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
    }
    return this.#audited("clear", hasPrefix, () => this.#clear(checked));
  }

  async #clear({
    prefix,
    ...deleteOptions
  }: ReadWriteOptions & Pick<ScanOptions, "prefix">): Promise<number> {
    const { signal } = deleteOptions;
    let count = 0;
    const r = this.#access.localLevel(deleteOptions);
    const cleared = this.#access.scan({ prefix, signal, r }, async (key) => {
      return (await this.#untyped.delete(toUserKey(key), deleteOptions)) ? key : GONE;
    });
    for await (const _key of cleared) count++;
    return count;
  }

  /**
   * Counts the keys that `keys` returns. The count is exact, and its cost grows with their number.
   */
  async count(given?: CountOptions<K> & Limits): Promise<number> {
    const options: CountOptions = given === undefined ? {} : given;
    checkNames("count", options, COUNT_OPTIONS);
    let count = 0;
    for await (const _key of this.#untyped.keys(options)) count++;
    return count;
  }

  /**
   * Deletes all keys like `clear`, removes the settings except those that a handle can declare, and
   * returns the number of keys deleted. A bucket with settings needs the `admin` grant. Stop its
   * writers first, and repeat the call if it fails. In a Dynamo bucket, the deletes use
   * `each-quorum`, whatever levels are declared.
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
    const { admin, client } = this.#access.scope;
    const operation = { action, bucket: this.name, hasPrefix, client };
    return runAudited(admin, { ...operation, outcomeOf: (keys) => ({ keys }) }, run);
  }

  async #drop(options: DropOptions): Promise<number> {
    const { backend } = this.#access.scope;
    await backend.refreshLayout?.();
    const access = this.#access.withoutDeclaration();
    const bucket = new Bucket<V, UserKey, V, unknown>(access);
    const isDeclared = declaredSettings(backend, this.name) !== undefined;
    // An empty change checks the grant before any key is deleted.
    if (isDeclared) await bucket.configure({});
    // With a declared R of 1, a delete would miss a value that its coordinator lacks.
    const levels = { r: "each-quorum", w: "each-quorum" } as const;
    const deleted = await bucket.#clear(
      access.isLinearizable ? options : { ...options, ...levels },
    );
    if (!isDeclared) return deleted;
    await bucket.configure(removalOf(this.name, this.settings()));
    // `settings` must not show the removed settings.
    await backend.refreshLayout?.();
    return deleted;
  }

  /**
   * Follows the changes of a bucket that has the setting `journal`. A linearizable bucket delivers
   * each write once, in commit order. A Dynamo bucket delivers each acknowledged write at least
   * once, in no promised order. A consumer that applies the changes ends with the state of the
   * store. If it stores the cursor of each change, it can resume from there within the journal's
   * retention.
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
        remedy: "Pass either cursor or consumer",
      });
    }
    const named = consumer === undefined ? undefined : consumerOf(this.#access, consumer);
    return new BucketFeeds(this.#access).changes(options, 0, named);
  }

  /**
   * Stores the cursor of a named consumer whose feed has `autoCommit: false`. `lease` is that of
   * the batch with the cursor. It fails with `CONFLICT` if another feed has taken over since.
   */
  async commitCursor(consumer: string, lease: string, cursor: string): Promise<void> {
    if (typeof cursor !== "string") throw invalidOption("cursor", "a string", cursor);
    (await import("../change-reader.ts")).timeOfCursor(cursor, this.name);
    return consumerOf(this.#access, consumer).commit(lease, cursor);
  }

  /**
   * Removes a named consumer with its cursor, its lag and its queue, and returns whether it
   * existed. It fails with `CONFLICT` while the consumer is running.
   */
  async removeConsumer(consumer: string): Promise<boolean> {
    const { scope, codec } = this.#access;
    return consumerOf(this.#access, consumer).remove(async () => {
      const name = queueNameOf(this.name, consumer);
      await scope.backend.refreshLayout?.();
      if (name === undefined || !isQueue(declaredSettings(scope.backend, name))) return;
      const queue = new Bucket(new BucketAccess({ scope, name, codec }));
      await queue.drop();
      if (queue.settings()?.group !== undefined) await queue.configure({ group: null });
    });
  }

  /**
   * Returns a change feed that has every write that begins after the promise resolves, or in this
   * store after the call. The bucket needs no setting: its journal is on while the feed is read,
   * with a retention of a minute.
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
    const feed = new BucketFeeds(this.#access).changes<SelectedKey<K, Prefix>>(
      options,
      WATCH_LEASE_MS,
    );
    await feed.start();
    return feed;
  }

  /** Returns the IDs of the key's replicas, starting with the preferred coordinator. */
  ownersOf(key: K): readonly string[] {
    return this.#access.scope.ownersOf(toFullKey(this.name, key));
  }

  #collection(shape: DataType | undefined, key: UserKey): CollectionHandle {
    return requestHandle(this.#access.ref(key), shape);
  }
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

export function consumerOf<V>(bucket: BucketAccess<V>, name: string): NamedConsumer {
  const { rows } = bucket.journals();
  // A store that is closing still commits the cursors of its consumers. A feed that
  // holds the calls of `_consumers` must not hold its own.
  const scope = { ...bucket.scope, isClosed: false, holds: undefined };
  const access = new BucketAccess({ scope, name: CONSUMERS_BUCKET, codec: json<ConsumerState>() });
  const states = Object.assign(new Bucket<ConsumerState, UserKey, ConsumerState, unknown>(access), {
    getVersioned: (key: string) => access.getVersioned(key),
  });
  return new NamedConsumer({ states, rows, clock: clockOf(scope) }, bucket.name, name);
}
