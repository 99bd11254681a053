/**
 * A named set of keys whose values are of one type, and the calls on them.
 *
 * A bucket is a view, not a thing that is created: its name, its codec, and its rule for concurrent
 * values.
 *
 *     overwrite   a put replaces what there is; of concurrent puts get shows the newest (default)
 *     siblings    puts without a context are concurrent; all stay until one with a context comes
 *     lww         of concurrent values only the newest is ever shown
 *     merge       as siblings, and every read folds them with the resolver
 *     cas         there is one value, and one order of changes: a put may demand what it replaces
 *
 * Whatever the rule, a put with a context replaces exactly what its read saw. What it did not see
 * stays beside it as a sibling, and nothing is lost silently; `lww` alone lets go of the older
 * ones, which is what it is for.
 */
import { AssertionFailure } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { DataType } from "../../core/model/crdt/data-type.ts";
import { isEmptySealedContext } from "../../core/model/causality/sealed-context.ts";
import type { BucketMode, ClientRequest, OperationKind } from "../../core/protocol/requests.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { BatchItem, BatchResult } from "./batch.ts";
import { runBatch } from "./batch.ts";
import type { SuccessOutcome, CallScope } from "../request/call.ts";
import { Call, closed } from "../request/call.ts";
import type {
  AnyOptions,
  DeleteOptions,
  GetOptions,
  PutOptions,
  UpdateOptions,
} from "../request/call-options.ts";
import { checkOptions, readLevel, requestTimeoutMs, writeLevel } from "../request/call-options.ts";
import { RETRIES_DEFAULT } from "../request/call-options.ts";
import type { Codec } from "../request/codec.ts";
import { decodeWith, encodeWith } from "../request/codec.ts";
import { Counter } from "./collections/counter.ts";
import { FieldMap } from "./collections/field-map.ts";
import { MemberSet } from "./collections/member-set.ts";
import { CollectionHandle } from "./collections/collection-handle.ts";
import { SortedSet } from "./collections/sorted-set.ts";
import { Context } from "../request/context.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { KeyQueue } from "./key-queue.ts";
import { mapConcurrent } from "../request/map-concurrent.ts";
import { readListedValue, type ListedRead, NEVER_SEEN } from "./listed-value.ts";
import { receiptOf } from "../request/receipt.ts";
import type { Resolver } from "../request/resolver.ts";
import { resolveWith } from "../request/resolver.ts";
import {
  checkScanOptions,
  GONE,
  Scan,
  type ScanOptions,
  type ScanPages,
  toUserKey,
} from "./scan.ts";
import type { Siblings, SingleKeyOps, PutResult, Versioned } from "./single-key.ts";
import { TimeBudget } from "../request/time-budget.ts";
import type { Updater } from "./update.ts";
import { runUpdate } from "./update.ts";
import type { UserKey } from "../request/user-key.ts";
import { toFullKey } from "../request/user-key.ts";
import { requestContext, versionOf } from "../request/version.ts";
import type { ChangeFeedSource } from "./change-feed.ts";
import { Watch, type WatchOptions } from "./watch.ts";

/** A resolver means `merge`, and `merge` needs one. */
export type BucketOptions<V> =
  | {
      readonly mode?: Exclude<BucketMode, "merge"> | undefined;
      readonly merge?: undefined;
    }
  | { readonly mode?: "merge" | undefined; readonly merge: Resolver<V> };

/** How often an update starts over, by default: of those that meet each other, one wins. */
const CAS_ATTEMPTS_DEFAULT = 100;

/** What a scan hands out. */
export interface ScanEntry<V> {
  readonly key: UserKey;
  readonly value: V;
}

/** What the buckets of a store share. */
export interface StoreScope extends CallScope {
  readonly updates: KeyQueue;
  /** Nothing where nobody can say which keys there are. */
  readonly pages: ScanPages | undefined;
  readonly changeFeed: ChangeFeedSource | undefined;
  ownersOf(key: Key): readonly string[];
}

export class Bucket<V> implements SingleKeyOps<V> {
  readonly name: string;
  readonly mode: BucketMode;
  readonly #scope: StoreScope;
  readonly #codec: Codec<V>;
  readonly #merge: Resolver<V> | undefined;

  constructor(scope: StoreScope, name: string, codec: Codec<V>, options: BucketOptions<V>) {
    this.name = name;
    this.mode = options.mode ?? (options.merge === undefined ? "overwrite" : "merge");
    this.#scope = scope;
    this.#codec = codec;
    this.#merge = options.merge;
  }

  /**
   * The value, or undefined when there is none. Of several siblings: in a merge bucket what the
   * resolver makes of them, in the others the newest.
   */
  get(key: UserKey, options?: GetOptions): Promise<V | undefined> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("get", options);
      const request = this.#request("get", toFullKey(this.name, key), EMPTY_BYTES, checked);
      const caller = { read: this.#readValue, resolve, reject };
      new Call(this.#scope, request, checked, caller).start();
    });
  }

  /**
   * All siblings as they are stored, and the context to replace them with. No values: there is
   * nothing.
   */
  getSiblings(key: UserKey, options?: GetOptions): Promise<Siblings<V>> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("get", options);
      const request = this.#request("get", toFullKey(this.name, key), EMPTY_BYTES, checked);
      const caller = { read: this.#readSiblings, resolve, reject };
      new Call(this.#scope, request, checked, caller).start();
    });
  }

  /**
   * Of a `cas` bucket: the value, undefined when there is none, and its version, to be replaced by
   * a put with `ifVersion`.
   */
  async getVersioned(key: UserKey, options?: GetOptions): Promise<Versioned<V>> {
    if (this.mode !== "cas") {
      const hint = "Use getSiblings, whose context does the same there";
      const problem = `a bucket of mode ${this.mode} has no versions`;
      throw new GrammeError("INVALID_ARGUMENT", problem, { hint });
    }
    const { values, context } = await this.getSiblings(key, options);
    return { value: values[0], version: context.toString() };
  }

  put(key: UserKey, value: V, options?: PutOptions): Promise<PutResult> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("put", options);
      const at = toFullKey(this.name, key);
      const request = this.#request("put", at, encodeWith(this.#codec, value, at), checked);
      new Call(this.#scope, request, checked, { read: readStored, resolve, reject }).start();
    });
  }

  /**
   * Whether there was something to delete. When a first try got lost and was repeated, it may be
   * the one that deleted, and the answer is false.
   */
  delete(key: UserKey, options?: DeleteOptions): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("delete", options);
      const request = this.#request("delete", toFullKey(this.name, key), EMPTY_BYTES, checked);
      new Call(this.#scope, request, checked, { read: readDeleted, resolve, reject }).start();
    });
  }

  /**
   * Reads, lets `change` make a new value, and puts it with the context of the read. Undefined
   * deletes.
   *
   * Updates of one key through this store run one after the other; in a `cas` bucket all updates
   * of it do, of whichever store. In the others it is no compare-and-set between stores: of two
   * updates at the same time both are kept, as siblings, and the next update is given both. So a
   * value that several processes update belongs into a merge bucket, or `change` looks at all
   * siblings.
   */
  update(key: UserKey, change: Updater<V>, options?: UpdateOptions): Promise<V | undefined> {
    const { updates } = this.#scope;
    const fold = (siblings: readonly V[]): V | undefined =>
      this.#fold(siblings, toFullKey(this.name, key));
    const rounds = this.mode === "cas" ? CAS_ATTEMPTS_DEFAULT : RETRIES_DEFAULT;
    return runUpdate({ bucket: this, queue: updates, fold, change, rounds }, key, options);
  }

  /**
   * As many values as keys, in their order. Each is read for itself: together they are no snapshot.
   */
  async getMany<const Keys extends readonly UserKey[]>(
    keys: Keys,
    options?: GetOptions,
  ): Promise<{ -readonly [Index in keyof Keys]: V | undefined }> {
    const checked = checkOptions("get", options);
    const budget = new TimeBudget(checked.timeoutMs);
    const values = await mapConcurrent<UserKey, V | undefined>(keys, async (key) =>
      this.get(key, budget.withRemaining(checked)),
    );
    return values as { -readonly [Index in keyof Keys]: V | undefined };
  }

  /**
   * Many puts and deletes, each for itself, in no order: some may fail and others not, so every
   * item has its own result. It saves round trips; it is no transaction.
   */
  batch(items: readonly BatchItem<V>[], options?: UpdateOptions): Promise<BatchResult[]> {
    return runBatch(this, items, options);
  }

  /** A number that many add to. */
  counter(key: UserKey): Counter {
    return new Counter(this.#collection("text", key));
  }

  /** Texts, each once. */
  set(key: UserKey): MemberSet {
    return new MemberSet(this.#collection("set", key));
  }

  /** Fields, whose values are of the type of this bucket. */
  map(key: UserKey): FieldMap<V> {
    return new FieldMap(this.#collection("hash", key), this.#codec);
  }

  /** Members in the order of their scores. */
  sortedSet(key: UserKey): SortedSet {
    return new SortedSet(this.#collection("sorted-set", key));
  }

  /**
   * Everything in the bucket, in no order that means anything. What is there from before the scan
   * until its end comes exactly once, as a get shows it; what comes or goes meanwhile may come, and
   * what a get does not show, as sets and maps, does not. The options of a get are those of each
   * read; with `r` so many owners are enough to say which keys there are.
   */
  scan(options: ScanOptions & GetOptions = {}): Scan<ScanEntry<V>> {
    const { prefix, limit, cursor, ...readOptions } = options;
    const getOptions = checkOptions("get", readOptions);
    const { signal, r = readOptions.consistency } = getOptions;
    return this.#scan({ prefix, limit, cursor, signal, r }, async (key) => {
      const value = await this.#valueOf(key, getOptions);
      return value === GONE ? GONE : { key: toUserKey(key), value };
    });
  }

  /** The keys of everything in the bucket, as `scan` finds them. */
  keys(options: ScanOptions = {}): Scan<UserKey> {
    const { signal } = options;
    return this.#scan(options, async (key) => {
      const isGone = this.mode === "cas" && (await this.#valueOf(key, { signal })) === GONE;
      return isGone ? GONE : toUserKey(key);
    });
  }

  /**
   * Deletes what is there, key by key, and answers how many it were. What is written meanwhile may
   * stay.
   */
  async clear(options: UpdateOptions = {}): Promise<number> {
    const { ttlMs: _, ...deleteOptions } = checkOptions("update", options);
    const { signal } = options;
    let count = 0;
    const cleared = this.#scan({ signal }, async (key) => {
      return (await this.delete(toUserKey(key), deleteOptions)) ? key : GONE;
    });
    for await (const _key of cleared) count++;
    return count;
  }

  /** Tells of keys that are written after it has resolved, through whichever node or door. */
  async watch({ prefix, ...getOptions }: WatchOptions = {}): Promise<Watch<V>> {
    const { changeFeed } = this.#scope;
    checkOptions("get", getOptions);
    if (changeFeed === undefined) throw scanUnsupported();
    return Watch.start(changeFeed, this, { prefix, ...getOptions });
  }

  /** How errors and facts call this key: "bucket/key", with its bytes as characters 0 to 255. */
  fullKey(key: UserKey): string {
    return toFullKey(this.name, key);
  }

  /** The names of the nodes that own this key, home first. */
  ownersOf(key: UserKey): readonly string[] {
    return this.#scope.ownersOf(toFullKey(this.name, key));
  }

  #collection(shape: DataType, key: UserKey): CollectionHandle {
    return new CollectionHandle({
      scope: this.#scope,
      mode: this.mode,
      key: toFullKey(this.name, key),
      shape,
    });
  }

  #scan<Item>(options: ScanOptions, read: (key: Key) => Promise<Item | typeof GONE>): Scan<Item> {
    const { pages } = this.#scope;
    checkScanOptions(options);
    if (pages === undefined) throw scanUnsupported();
    const assertOpen = (): void => {
      if (this.#scope.isClosed) throw closed();
    };
    const isCas = this.mode === "cas";
    return new Scan({ pages, bucket: this.name, isCas, read, assertOpen }, options);
  }

  #valueOf(key: Key, options: GetOptions): Promise<V | typeof GONE> {
    return readListedValue(options, (getOptions) => {
      return new Promise<ListedRead<V>>((resolve, reject) => {
        const request = this.#request("get", key, EMPTY_BYTES, getOptions);
        new Call(this.#scope, request, getOptions, {
          read: this.#readListed,
          resolve,
          reject,
        }).start();
      });
    });
  }

  #request(
    operation: OperationKind,
    key: Key,
    value: Uint8Array,
    options: AnyOptions,
  ): ClientRequest {
    return clientRequest({
      operation,
      key,
      value,
      mode: this.mode,
      context: requestContext(this.mode, operation, options),
      r: readLevel(options),
      w: writeLevel(options),
      pr: options.pr ?? "default",
      pw: options.pw ?? "default",
      session: options.session ?? false,
      timeoutMs: requestTimeoutMs(options),
      ttlMs: options.ttlMs ?? 0,
    });
  }

  /** One function for all calls, made once. */
  readonly #readValue = (done: SuccessOutcome, { key }: ClientRequest): V | undefined => {
    if (done.kind === "not-found") return undefined;
    if (done.kind !== "found") return unexpectedOutcome(done);
    const { siblings } = done;
    if (siblings.length === 1 || this.#merge === undefined) {
      return decodeWith(this.#codec, siblings[0]!.value, key);
    }
    return this.#fold(this.#decodeAll(done.siblings, key), key);
  };

  readonly #readListed = (done: SuccessOutcome, request: ClientRequest): ListedRead<V> => {
    if (done.kind !== "not-found") return this.#readValue(done, request) as V;
    return this.mode !== "cas" && isEmptySealedContext(done.context) ? NEVER_SEEN : GONE;
  };

  readonly #readSiblings = (done: SuccessOutcome, { key }: ClientRequest): Siblings<V> => {
    if (done.kind !== "found" && done.kind !== "not-found") return unexpectedOutcome(done);
    const values = done.kind === "found" ? this.#decodeAll(done.siblings, key) : [];
    return { values, context: new Context(done.context), receipt: receiptOf(done.receipt) };
  };

  #decodeAll(siblings: readonly { readonly value: Uint8Array }[], key: Key): V[] {
    return siblings.map(({ value }) => decodeWith(this.#codec, value, key));
  }

  #fold(siblings: readonly V[], key: Key): V | undefined {
    if (siblings.length < 2 || this.#merge === undefined) return siblings[0];
    return resolveWith(this.#merge, siblings, key);
  }
}

function readStored(done: SuccessOutcome, { mode }: ClientRequest): PutResult {
  if (done.kind !== "stored") return unexpectedOutcome(done);
  const stored = { context: new Context(done.context), receipt: receiptOf(done.receipt) };
  return mode === "cas" ? { ...stored, version: versionOf(done.context) } : stored;
}

function readDeleted(done: SuccessOutcome): boolean {
  return done.kind === "deleted" ? done.existed : unexpectedOutcome(done);
}

function unexpectedOutcome(done: SuccessOutcome): never {
  throw new AssertionFailure(`${done.kind} is no answer to what was asked`);
}

function scanUnsupported(): GrammeError {
  const hint = "Open a cluster, a member or a directory: there owners list what they have";
  return new GrammeError("INVALID_ARGUMENT", "nobody here knows all keys", { hint });
}
