/**
 * One run of a transaction's callback. It records the version of everything that the callback
 * reads, collects its writes, and makes both into one atomic batch.
 *
 *     a value        a get, unless the attempt has read or replaced the key before
 *     a collection   a batch with a preview, which applies the attempt's writes of the key first
 *     an index       one check for each page
 *     a range        one check for each page
 *
 * The gets of the first run are unconfirmed, so a former leader can answer them with old values.
 */
import { assert } from "../../core/base/assert.ts";
import { copyTransient } from "../../core/base/bytes.ts";
import { valuesOf } from "../../core/model/crdt/part.ts";
import {
  ABSENT_VERSION,
  addVersions,
  formatVersion,
  isSameVersion,
  type KeyVersion,
} from "../../core/model/crdt/key-version.ts";
import { PARTITION_KEY_PATH } from "../../core/model/buckets/index-definition.ts";
import { boundAfter, bucketOf, type Key, keyOf } from "../../core/model/keys/key.ts";
import {
  type AtomicBatch,
  type AtomicItem,
  type AtomicCheck,
  decodePreviewResult,
  commandItem,
} from "../../core/protocol/atomic-batch.ts";
import type { IndexSelection } from "../../core/protocol/index-page.ts";
import type { RangeQuery, RangeResult, RangeResultEntry } from "../../core/protocol/range.ts";
import { callOf, type CommandCall } from "../../core/commands/command.ts";
import type { DataType } from "../../core/model/crdt/data-type.ts";
import type { GetOptions, ReadWriteOptions } from "../request/call-options.ts";
import { GrammeError, kindMismatch } from "../request/gramme-error.ts";
import { parseVersion } from "../request/key-version.ts";
import { mapConcurrent } from "../request/map-concurrent.ts";
import { outsideCallback, runCallback } from "../request/running-callback.ts";
import type { TimeBudget } from "../request/time-budget.ts";
import { ValueReads } from "../request/unknown-fields.ts";
import { sendAtomicBatch } from "./atomic-batch.ts";
import type { IndexPageRequest, MatchPage } from "./indexes/index-contract.ts";
import { type BucketRef, readLocally, readyFor, sendRequest } from "./key-request.ts";
import { readRangePage } from "./range.ts";
import {
  REPLACE_SIGNATURE,
  CLEAR_SIGNATURE,
  READ_PARTS_SIGNATURE,
} from "../../core/commands/signatures.ts";
import { DEFAULT_BUCKET } from "../../core/model/buckets/catalogue.ts";

/** A stored value, as a get or a conflict has returned it. */
export interface KeyRead {
  /** The encoded siblings, newest first. */
  readonly values: readonly Uint8Array[];
  readonly version: KeyVersion;
}

/** The current values of the keys whose checks have failed, as far as the response has them. */
export type Conflict = ReadonlyMap<Key, KeyRead>;

interface KeyWrites {
  readonly items: readonly AtomicItem[];
  /** The values of the key, if the last item is a put or a delete. */
  readonly values?: readonly Uint8Array[];
  /** The type of the key, if the last item is any other write. */
  readonly dataType?: DataType;
  /** Only the expiry has changed, so ranges and indexes list the key as it is stored. */
  readonly isTouchOnly?: true;
}

const TEXT_QUERY = callOf(READ_PARTS_SIGNATURE, { dataType: "text", names: [""] });

export class TransactionAttempt {
  readonly bucket: BucketRef;
  /** The checks and declarations of the joined buckets, which must precede all requests. */
  readonly #declarations: Promise<void>[] = [];
  readonly #joined: Map<string, BucketRef> = new Map();
  readonly #options: ReadWriteOptions;
  readonly #budget: TimeBudget;
  readonly #known: Conflict | undefined;
  readonly #reads: Map<Key, KeyRead | Promise<KeyRead>> = new Map();
  /** The versions that unconfirmed gets have returned. */
  readonly #unconfirmed: Map<Key, KeyVersion> = new Map();
  /** A key that was read in two versions has two checks, of which one must fail. */
  readonly #checks: Map<string, AtomicCheck> = new Map();
  readonly #valueChecks: AtomicCheck[] = [];
  readonly #writes: Map<Key, KeyWrites> = new Map();
  readonly #appended: (readonly AtomicItem[])[] = [];
  readonly #valueReads: Map<Key, ValueReads> = new Map();
  readonly #deferred: Promise<unknown>[] = [];
  #failure: { readonly error: unknown } | undefined = undefined;
  #hasEnded = false;

  /** `known` is the conflict that has just ended the previous attempt. It saves reads. */
  constructor(
    bucket: BucketRef,
    options: ReadWriteOptions,
    budget: TimeBudget,
    known: Conflict | undefined,
  ) {
    this.bucket = bucket;
    this.#options = options;
    this.#budget = budget;
    this.#known = known;
  }

  get hasWrites(): boolean {
    return this.#writes.size > 0 || this.#appended.some((items) => items.length > 0);
  }

  /** Whether the check is that of a get which has found a value. */
  isOfValue(check: AtomicCheck): boolean {
    return this.#valueChecks.includes(check);
  }

  /** Runs the application's callback, and refuses the calls that it makes without the attempt. */
  run<Result>(callback: () => Result | PromiseLike<Result>): Promise<Result> {
    return runCallback(callback, (error) => (this.#failure ??= { error }));
  }

  /** Adds a bucket to the attempt. Throws unless it belongs to the same store. */
  join({ scope, declaration }: BucketRef, bucket: string): void {
    if (scope.backend !== this.bucket.scope.backend) {
      const remedy = "Open all buckets of a transaction from the result of one open() or connect()";
      throw new GrammeError("INVALID_ARGUMENT", `bucket ${bucket} is of another store`, { remedy });
    }
    if (declaration?.kind === "dynamo") this.refuse(bucket);
    this.#joined.set(bucket, { scope: this.bucket.scope, declaration });
    // The commit is a call of only one bucket, so it does not wait for the others by itself.
    const held = scope.holds?.waitOf(bucket);
    const ready = readyFor({ scope, declaration }, held, this.#budget.withRemaining(this.#options));
    if (ready === undefined) return;
    this.#declarations.push(ready);
    this.#deferred.push(ready.catch((error: unknown) => (this.#failure ??= { error })));
  }

  /** Returns the handle that checks the responses for a key. */
  refOf(key: Key): BucketRef {
    return this.#joined.get(bucketOf(key)) ?? this.bucket;
  }

  /** Must precede each read or write, because the `tx` of a store has the bucket `default`. */
  use(bucket: string): void {
    if (bucket === DEFAULT_BUCKET) this.refuse(bucket);
  }

  /** Fails the attempt, which has reached a Dynamo bucket. */
  refuse(bucket: string): never {
    const error = kindMismatch(bucket, "a transaction");
    this.#failure ??= { error };
    throw error;
  }

  /** Returns the values of a key, after the writes of this attempt. */
  async values(key: Key): Promise<readonly Uint8Array[]> {
    this.#assertRunning();
    const writes = this.#writes.get(key);
    if (writes === undefined) return (await this.#read(key)).values;
    if (writes.values !== undefined) return writes.values;
    const values = valuesOf((await this.query(key, TEXT_QUERY, {})).parts[0]);
    return values.slice(0, 1);
  }

  /** Returns what decodes and encodes the values of a key, so that unknown fields are kept. */
  valueReads(key: Key): ValueReads {
    if (!this.#valueReads.has(key)) this.#valueReads.set(key, new ValueReads());
    return this.#valueReads.get(key)!;
  }

  /** Runs a command that only reads, after the writes that this attempt has made so far. */
  query<Reply>(key: Key, query: CommandCall<Reply>, options: GetOptions): Promise<Reply> {
    const batch = { checks: [], items: this.#itemsOf(key), preview: { key, query } };
    return this.#request(options, async (merged) => {
      const preview = await sendAtomicBatch(this.refOf(key), batch, merged, ({ result }) => {
        return decodePreviewResult(query, result.slice());
      });
      assert(preview !== undefined, "the response to a preview cannot be decoded");
      this.addCheck({ key, version: preview.version });
      return preview.reply;
    });
  }

  /**
   * Reads a page of a range. The keys that this attempt has written are listed without values,
   * unless they are collections.
   */
  page(prefix: Key, query: RangeQuery, options: GetOptions, needed: number): Promise<RangeResult> {
    return this.#request(options, async (merged) => {
      const read = await readRangePage({ ...this.refOf(prefix), key: prefix }, query, merged);
      // A check of entries that the callback never sees would only cause conflicts.
      const entries = read.entries.slice(0, needed);
      const next = read.entries.length > needed ? entries.at(-1)!.suffix : read.next;
      const from = next !== undefined && query.reverse ? next : query.from;
      const to = next !== undefined && !query.reverse ? boundAfter(next) : query.to;
      let version = ABSENT_VERSION;
      const bySuffix = new Map<string, RangeResultEntry>();
      for (const entry of entries) {
        const key = (prefix + entry.suffix) as Key;
        const stored =
          entry.values.length > 0 ? entry : await this.#get(key, merged).catch(ignoreCollection);
        if (stored === undefined) continue;
        version = addVersions(version, stored.version);
        bySuffix.set(entry.suffix, entry);
      }
      this.addCheck({ key: prefix, bounds: { from, to }, version });
      for (const [key, { dataType, isTouchOnly }] of this.#writes) {
        if (isTouchOnly || key < prefix + from || key >= prefix + to) continue;
        const suffix = key.slice(prefix.length);
        // Only the handle of a counter writes the type text.
        const isCounter = dataType === "text";
        if (dataType !== undefined && !isCounter) bySuffix.delete(suffix);
        else bySuffix.set(suffix, { suffix, values: [], version: ABSENT_VERSION, isCounter });
      }
      const ascending = [...bySuffix.keys()].sort().map((suffix) => bySuffix.get(suffix)!);
      return { entries: query.reverse ? ascending.reverse() : ascending, next };
    });
  }

  /** Returns the needed matches of an index page, after the writes of this attempt. */
  indexPage(request: IndexPageRequest): Promise<MatchPage> {
    const { name, selection, needed } = request;
    const { bucket, isLinearizable, partitionOf } = selection;
    return this.#request(request.options, async (options) => {
      if (!isLinearizable) this.refuse(bucket);
      const isSharded = this.bucket.scope.backend.layout!()!.catalogue.isSharded(bucket);
      if (isSharded && partitionOf === undefined) throw indexOutOfScope(name, selection);
      const written = new Map(
        [...this.#writes].filter(
          ([key, { isTouchOnly }]) => !isTouchOnly && bucketOf(key) === bucket,
        ),
      );
      const { page, matches: stored, next } = await request.read(options);
      const matches = stored.filter(({ key }) => !written.has(key));
      for (const [key, { values: [value] = [] }] of written) {
        // Only a put can leave a key with a JSON object.
        if (value === undefined) continue;
        const position = page.positionOf(key, value, next);
        const own = { siblings: [value], version: formatVersion(ABSENT_VERSION) };
        if (position !== undefined) matches.push({ key, position, stored: own });
      }
      matches.sort((one, other) => page.compare(one.position, other.position));
      const end = matches.length >= needed ? matches[needed - 1]!.position : next;
      const version = stored
        .filter(({ position }) => end === undefined || page.compare(position, end) <= 0)
        .map((match) => parseVersion(match.stored.version))
        .reduce((sum, each) => addVersions(sum, each), ABSENT_VERSION);
      const key = partitionOf ?? keyOf(bucket, name);
      this.addCheck({ key, index: page.spanUpTo(end), version });
      return { page, matches: matches.slice(0, needed), next: end };
    });
  }

  /** It supersedes the earlier writes of the key, unless an undefined `ttlMs` keeps their TTL. */
  put(key: Key, encoded: Uint8Array, ttlMs: number | undefined): void {
    // The callback may reuse its bytes before the commit.
    const value = copyTransient(encoded);
    const earlier = ttlMs === undefined ? this.#itemsOf(key) : [];
    const items = [...earlier, commandItem(key, callOf(REPLACE_SIGNATURE, { value, ttlMs }))];
    this.#write(key, { items, values: [value] });
  }

  delete(key: Key): void {
    this.#valueReads.get(key)?.unknown.clear();
    this.#write(key, { items: [commandItem(key, callOf(CLEAR_SIGNATURE, undefined))], values: [] });
  }

  mutate(key: Key, call: CommandCall, dataType: DataType): void {
    this.#write(key, { items: [...this.#itemsOf(key), commandItem(key, call)], dataType });
  }

  touch(key: Key, call: CommandCall): void {
    const items = [...this.#itemsOf(key), commandItem(key, call)];
    this.#write(key, { ...(this.#writes.get(key) ?? { isTouchOnly: true }), items });
  }

  /** Calls the method of a collection that adds a write. If it rejects, the attempt fails. */
  defer(write: () => Promise<unknown>): void {
    this.#assertRunning();
    this.#deferred.push(write().catch((error: unknown) => (this.#failure ??= { error })));
  }

  addCheck(check: AtomicCheck): void {
    const { key, bounds, index, version } = check;
    const first = this.#checks.get(key);
    // Most checks are the only one of their key, and `JSON.stringify` is slow.
    const isOfKey = !bounds && !index && (!first || isSameVersion(first.version, version));
    const id = isOfKey ? key : JSON.stringify([key, version, bounds, index]);
    this.#checks.set(id, check);
  }

  /** Adds writes that the attempt never reads, and that may take time to prepare. */
  append(prepare: () => Promise<readonly AtomicItem[]>): void {
    const at = this.#appended.push([]) - 1;
    this.defer(async () => (this.#appended[at] = await prepare()));
  }

  /**
   * Rejects further reads and writes. Returns the first failure of a read or a deferred write,
   * which counts even if the callback has caught it, because no check stands for a read that has
   * failed.
   */
  async end(): Promise<{ readonly error: unknown } | undefined> {
    this.#hasEnded = true;
    if (this.#deferred.length > 0) await Promise.all(this.#deferred);
    return this.#failure;
  }

  /** Repeats the unconfirmed gets with a confirmation. Returns undefined if no result differs. */
  async confirmReads(): Promise<Conflict | undefined> {
    const current = new Map<Key, KeyRead>();
    const areSame = await mapConcurrent([...this.#unconfirmed], async ([key, version]) => {
      const options = this.#budget.withRemaining(this.#options);
      const read = await this.#get(key, options).catch(ignoreCollection);
      if (read !== undefined) current.set(key, read);
      return read !== undefined && isSameVersion(read.version, version);
    });
    return areSame.includes(false) ? current : undefined;
  }

  /** The checks of everything that the attempt has read, and its writes. */
  get batch(): AtomicBatch {
    const items: AtomicItem[] = [];
    for (const writes of this.#writes.values()) for (const item of writes.items) items.push(item);
    for (const appended of this.#appended) for (const item of appended) items.push(item);
    return { checks: [...this.#checks.values()], items };
  }

  #itemsOf(key: Key): readonly AtomicItem[] {
    return this.#writes.get(key)?.items ?? [];
  }

  #write(key: Key, writes: KeyWrites): void {
    this.#assertRunning();
    this.#writes.set(key, writes);
  }

  #read(key: Key): KeyRead | Promise<KeyRead> {
    let read = this.#reads.get(key);
    if (read !== undefined) return read;
    const { scope, declaration } = this.refOf(key);
    // Such a get cannot fail, so it needs none of the promises of a request.
    const isReady =
      !this.#known && this.#declarations.length === 0 && declaration?.isVerified !== false;
    const found =
      isReady && outsideCallback(() => readLocally({ scope, declaration, key }, this.#options));
    read = found
      ? this.#checked(key, { values: [found.value], version: found.version })
      : this.#request({}, async (options) => {
          let current =
            this.#known?.get(key) ?? (await this.#get(key, options, this.#skipsConfirmations));
          // Rule L48: No check covers a get that the callback has not awaited.
          if (this.#hasEnded && this.#unconfirmed.delete(key)) {
            current = await this.#get(key, options);
          }
          return this.#checked(key, current);
        });
    this.#reads.set(key, read);
    return read;
  }

  #checked(key: Key, read: KeyRead): KeyRead {
    const check = { key, version: read.version };
    if (read.values.length > 0) this.#valueChecks.push(check);
    this.addCheck(check);
    return read;
  }

  /** Stale reads may cost one retry, if there is one. A sole replica needs no confirmation. */
  get #skipsConfirmations(): boolean {
    const isFirstOfSeveral = this.#known === undefined && this.#options.retries !== 0;
    return isFirstOfSeveral && this.bucket.scope.backend.layout?.()?.ownersEach !== 1;
  }

  async #get(key: Key, options: ReadWriteOptions, isUnconfirmed = false): Promise<KeyRead> {
    // A run could contain a write of this store that waits for the turn of this very transaction.
    const ref = { ...this.refOf(key), key, goesAlone: this.#known !== undefined };
    const found = readLocally(ref, options);
    if (found) return { values: [found.value], version: found.version };
    const get = { operation: "get", isUnconfirmed } as const;
    const done = await sendRequest(ref, get, options, (outcome) => outcome);
    const { siblings = [], version = ABSENT_VERSION } = done.kind === "found" ? done : {};
    if (isUnconfirmed) this.#unconfirmed.set(key, version);
    return { values: siblings.map(({ value }) => value), version };
  }

  async #request<T>(own: GetOptions, send: (options: ReadWriteOptions) => Promise<T>): Promise<T> {
    this.#assertRunning();
    try {
      if (this.#declarations.length > 0) await Promise.all(this.#declarations);
      const options = { ...this.#budget.withRemaining(this.#options), ...own };
      return await outsideCallback(() => send(options));
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }

  #assertRunning(): void {
    if (!this.#hasEnded) return;
    const remedy = "Await every read in the callback, and do not keep tx after it returns";
    throw new GrammeError("INVALID_ARGUMENT", "the transaction has already ended", { remedy });
  }
}

function indexOutOfScope(name: string, { bucket, paths }: IndexSelection): GrammeError {
  const problem = `the query of index ${name} covers all partitions of bucket ${bucket}`;
  const scoped = JSON.stringify([...new Set([PARTITION_KEY_PATH, ...paths])]);
  const remedy =
    `Use an index with { paths: ${scoped} } and a prefix that starts with the first part of the ` +
    'keys, or open the bucket in a group, as in db.group("main").bucket(…)';
  return new GrammeError("CROSS_PARTITION", problem, { remedy });
}

function ignoreCollection(error: unknown): undefined {
  if (!GrammeError.is(error) || error.code !== "WRONG_TYPE") throw error;
}
