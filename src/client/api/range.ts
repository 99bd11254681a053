/** The iterator behind `Bucket.range`. It requests pages on demand and tracks a cursor. */
import { assert } from "../../core/base/assert.ts";
import { type Key, type KeyBounds, keyspace } from "../../core/model/keys/key.ts";
import { partTypeBoundsOf } from "../../core/model/keys/tuple.ts";
import {
  decodeRangeResult,
  RANGE_END,
  RANGE_ROWS_MAX,
  rangeAfter,
  type RangeQuery,
  type RangeResult,
} from "../../core/protocol/range.ts";
import {
  checkNames,
  checkOptions,
  type GetOptions,
  invalidOption,
} from "../request/call-options.ts";
import { type Codec, counterTotalOf, UNTYPED } from "../request/codec.ts";
import { hasNumber, refuseTuplePart, warnOfCounters } from "../request/listing-mistakes.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { outsideCallback } from "../request/running-callback.ts";
import { isTupleKey, toFullPrefix, toUserKey, type UserKey } from "../request/user-key.ts";
import type { KeyPrefix, RangePrefix } from "./type-parameters.ts";
import { formatKeyCursor, parseKeyCursor } from "./key-cursor.ts";
import { type BucketRef, type KeyRef, sendRequest } from "./key-request.ts";
import { withValue } from "./listed-entry.ts";
import { GONE } from "./scan.ts";
import { formatVersion } from "../../core/model/crdt/key-version.ts";

/** Options for {@link Bucket.range}. Read options apply to each page. */
export interface RangeOptions<
  K extends UserKey = UserKey,
  Prefix extends UserKey = RangePrefix<K>,
  Start extends UserKey = KeyPrefix<K>,
  End extends UserKey = KeyPrefix<K>,
> extends Omit<GetOptions, "session"> {
  /**
   * Selects the tuple keys that start with these whole parts, or the plain keys that start with
   * these bytes. For tuples, the default is a single bound without its last part, or the first part
   * that both bounds share. A single bound selects only the keys whose part after the prefix has
   * the same type as its own. In a sharded bucket, the prefix must have a first part.
   */
  readonly prefix?: Prefix | undefined;
  /** The lowest key to include, in either direction. It must start with the prefix. */
  readonly start?: Start | undefined;
  /** The lowest key to exclude, in either direction. It must start with the prefix. */
  readonly end?: End | undefined;
  /** Returns the highest key first. */
  readonly reverse?: boolean | undefined;
  /** The maximum number of entries to return. */
  readonly limit?: number | undefined;
  /** Resumes after the {@link KeyRange.cursor} of an earlier range with the same prefix. */
  readonly cursor?: string | undefined;
  /** Also returns the version of each key. */
  readonly versions?: boolean | undefined;
}

/** A key and its value, as returned by {@link Bucket.range}. */
export interface RangeEntry<V, K extends UserKey = UserKey> {
  /** The whole key, including the prefix. */
  readonly key: K;
  /** The value that `get` returns for the key. Reading it throws if the codec rejects it. */
  readonly value: V;
  /** The version of the key, if `versions` was set. */
  readonly version?: string;
}

/** The part of a range that is in one keyspace: a prefix, and its bounds as suffixes. */
interface RangeSection {
  readonly key: Key;
  readonly bounds: KeyBounds;
}

interface RangeDeps<V> {
  readonly bucket: string;
  readonly codec: Codec<V, never>;
  /** Sends the requests that are not part of the range, nor of its transaction. */
  readonly ref: BucketRef;
  /** `needed` is the number of entries that the caller can use, which may be below the limit. */
  readonly page: (
    prefix: Key,
    query: RangeQuery,
    options: GetOptions,
    needed: number,
  ) => Promise<RangeResult>;
  /** Decodes and resolves the siblings of a key. */
  readonly resolve: (siblings: readonly Uint8Array[], key: Key) => V;
  /** Reads a key that a page lists without values. */
  readonly get: (
    key: Key,
    options: GetOptions,
  ) => Promise<Omit<RangeEntry<V>, "key"> | typeof GONE>;
}

const OPTIONS: ReadonlySet<string> = new Set<keyof RangeOptions>([
  "prefix",
  "start",
  "end",
  "reverse",
  "limit",
  "cursor",
  "versions",
  "r",
  "pr",
  "consistency",
  "timeoutMs",
  "retries",
  "signal",
  "traceparent",
]);
const PAGE_KEYS = 256;
/** More than one, because deleted keys can make a page shorter than its limit. */
const PROBE_KEYS = 16;

/**
 * A lazy, resumable iterator over keys in order. Get one from {@link Bucket.range}.
 *
 * @example
 * ```ts
 * const page = orders.range({ prefix: ["ada"], reverse: true, limit: 20, cursor });
 * const entries = await page.toArray();
 * const nextCursor = page.cursor; // undefined after the last page
 * ```
 */
export class KeyRange<V, K extends UserKey = UserKey> implements AsyncIterable<RangeEntry<V, K>> {
  readonly #deps: RangeDeps<V>;
  readonly #hasVersions: boolean;
  /** The sections that are not complete, in the direction of the range. */
  readonly #sections: RangeSection[];
  readonly #reverse: boolean;
  readonly #getOptions: GetOptions;
  /** The prefix, unless the range also has bounds. */
  readonly #onlyPrefix: UserKey | undefined;
  #remaining: number;
  /** The last key that was returned or skipped. */
  #after: Key | undefined;

  /** Used by {@link Bucket.range}. Call that method instead. */
  constructor(deps: RangeDeps<V>, options: RangeOptions = {}) {
    checkRangeOptions(options);
    const { prefix, start, end, reverse = false, limit = Infinity, cursor, ...rest } = options;
    const { versions = false, ...others } = rest;
    const isWholeBucket = [prefix, start, end].every((each) => each === undefined);
    const selections = isWholeBucket ? [{ prefix: [] }, { prefix: "" }] : [{ prefix, start, end }];
    const sections = selections.map((selection) => rangeBoundsOf(deps.bucket, selection));
    if (reverse) sections.reverse();
    const resumed = parseKeyCursor(deps.bucket, cursor);
    const first = sections.findIndex(({ key }) => resumed?.after?.startsWith(key) !== false);
    if (resumed === undefined || first < 0) {
      const remedy = "Pass the unmodified cursor of a range with the same prefix, or omit it";
      throw new GrammeError("INVALID_ARGUMENT", "cursor is not a cursor of this range", { remedy });
    }
    this.#deps = deps;
    this.#getOptions = checkOptions("get", others);
    this.#hasVersions = versions;
    this.#sections = sections.slice(first);
    this.#reverse = reverse;
    this.#onlyPrefix = (start ?? end) === undefined ? prefix : undefined;
    this.#remaining = limit;
    this.#after = resumed.after;
  }

  /**
   * The position after the last returned entry, or undefined at the end of the range. A cursor does
   * not expire and works with any client. It contains the last key, and is not encrypted.
   */
  get cursor(): string | undefined {
    return this.#sections.length === 0 ? undefined : formatKeyCursor({ after: this.#after });
  }

  /** Yields the remaining entries. Iterating again continues from the current position. */
  async *[Symbol.asyncIterator](): AsyncGenerator<RangeEntry<V, K>, void> {
    const { resolve, codec, bucket, ref } = this.#deps;
    let isEmpty = this.#after === undefined;
    // A later page may have only the counters that follow the records.
    let [hasCounters, hasRecords] = [false, !isEmpty];
    // After a short page, request more than is missing, because a stale replica may have a long
    // run of keys that were deleted.
    for (let atLeast = 1; this.#sections.length > 0 && this.#remaining > 0; atLeast *= 4) {
      const wanted = Math.max(Math.min(this.#remaining, PAGE_KEYS), atLeast);
      const section = this.#sections[0]!;
      const { entries, next } = await this.#fetchPage(section, Math.min(wanted, RANGE_ROWS_MAX));
      isEmpty &&= entries.length === 0;
      for (const entry of entries) {
        if (this.#remaining === 0) return;
        const { suffix, values } = entry;
        const key = (section.key + suffix) as Key;
        const isSkipped = entry.isCounter === true && UNTYPED.has(codec);
        hasCounters ||= isSkipped;
        const read = isSkipped
          ? GONE
          : values.length > 0
            ? this.#entryOf(key, this.#hasVersions ? formatVersion(entry.version) : "", () =>
                resolve(values, key),
              )
            : await this.#getEntry(key);
        this.#after = key;
        if (next === undefined && entry === entries.at(-1)) this.#sections.shift();
        if (read === GONE || counterTotalOf(read) !== undefined) continue;
        this.#remaining--;
        hasRecords ||= !hasNumber(read);
        yield read;
      }
      if (next === undefined && entries.length === 0) this.#sections.shift();
      if (next !== undefined && this.#remaining > 0) this.#after = (section.key + next) as Key;
    }
    if (hasCounters && !hasRecords) warnOfCounters(bucket);
    if (!isEmpty) return;
    await refuseTuplePart(ref.scope.backend, bucket, this.#onlyPrefix, async (prefix) => {
      const { key, bounds } = rangeBoundsOf(bucket, { prefix });
      const query = { ...bounds, reverse: false, limit: PROBE_KEYS };
      const page = outsideCallback(() => readRangePage({ ...ref, key }, query, this.#getOptions));
      return (await page).entries.length > 0;
    });
  }

  /** Collects the remaining entries, up to the `limit`, in an array. */
  async toArray(): Promise<RangeEntry<V, K>[]> {
    const entries: RangeEntry<V, K>[] = [];
    for await (const entry of this) entries.push(entry);
    return entries;
  }

  #entryOf(key: Key, version: string, decode: () => V): RangeEntry<V, K> {
    const own = toUserKey(key) as K;
    const fields = this.#hasVersions ? { key: own, version } : { key: own };
    return withValue(fields, () => ({ value: decode() }));
  }

  async #getEntry(key: Key): Promise<RangeEntry<V, K> | typeof GONE> {
    const read = await this.#deps.get(key, this.#getOptions);
    return read === GONE ? GONE : this.#entryOf(key, read.version!, () => read.value);
  }

  #fetchPage({ key, bounds }: RangeSection, limit: number): Promise<RangeResult> {
    const whole = { ...bounds, reverse: this.#reverse, limit };
    const after = this.#after;
    const rest =
      after?.startsWith(key) === true ? rangeAfter(whole, after.slice(key.length)) : whole;
    return this.#deps.page(key, rest, this.#getOptions, this.#remaining);
  }
}

/** Requests one page of the range whose prefix is the key of `ref`. */
export function readRangePage(
  ref: KeyRef,
  query: RangeQuery,
  options: GetOptions,
): Promise<RangeResult> {
  return sendRequest(ref, { operation: "range", body: query }, options, (done) => {
    const result = done.kind === "result" ? decodeRangeResult(done.result) : undefined;
    assert(result !== undefined, "the response to a range cannot be decoded");
    return result;
  });
}

/** Validates the options that select keys of one kind. */
export function rangeBoundsOf(
  bucket: string,
  { prefix, start, end }: Pick<RangeOptions, "prefix" | "start" | "end">,
): RangeSection {
  for (const [name, each] of Object.entries({ prefix, start, end })) {
    const isPlain = typeof each === "string" || each instanceof Uint8Array;
    if (each === undefined || isPlain || isTupleKey(each)) continue;
    throw invalidOption(name, 'a string, bytes or an array such as ["ada"]', each);
  }
  const bounds = [start, end].filter((bound) => bound !== undefined);
  const key = storedPrefix(bucket, prefix ?? defaultPrefix(bucket, bounds));
  const suffixOf = (name: string, bound: UserKey): string => {
    const whole = storedPrefix(bucket, bound);
    if (whole.startsWith(key)) return whole.slice(key.length);
    const remedy = "Pass whole keys, and do not mix plain keys with tuple keys";
    throw new GrammeError("INVALID_ARGUMENT", `${name} must start with the prefix`, { remedy });
  };
  const single = bounds.length === 1 ? bounds.find(isTupleKey) : undefined;
  const rest = single && suffixOf(start ? "start" : "end", single);
  const open = rest ? partTypeBoundsOf(rest) : { from: "", to: RANGE_END };
  const from = start === undefined ? open.from : suffixOf("start", start);
  const to = end === undefined ? open.to : suffixOf("end", end);
  if (from <= to) return { key, bounds: { from, to } };
  const remedy = "Swap them. To list keys in descending order, set reverse";
  throw new GrammeError("INVALID_ARGUMENT", "start must not be above end", { remedy });
}

function defaultPrefix(bucket: string, bounds: readonly UserKey[]): UserKey {
  if (bounds.length === 0) {
    const remedy = 'In a grouped bucket, [] selects all tuple keys, and "" all plain keys';
    throw new GrammeError("INVALID_ARGUMENT", "the check of a range needs a prefix", { remedy });
  }
  if (!bounds.every(isTupleKey)) return "";
  if (bounds.length === 1) return bounds[0]!.slice(0, -1);
  const firsts = new Set(bounds.map((bound) => storedPrefix(bucket, bound.slice(0, 1))));
  return firsts.size === 1 ? bounds[0]!.slice(0, 1) : [];
}

function storedPrefix(bucket: string, prefix: UserKey): Key {
  const isAllTuples = isTupleKey(prefix) && prefix.length === 0;
  return (isAllTuples ? keyspace(bucket, "tuple") : toFullPrefix(bucket, prefix)) as Key;
}

/** Validates options at run time, for JavaScript callers. */
function checkRangeOptions(options: RangeOptions): void {
  checkNames("a range", options, OPTIONS);
  const { reverse = false, versions = false, limit = 1, cursor = "" } = options;
  if (typeof versions !== "boolean") throw invalidOption("versions", "true or false", versions);
  if (typeof reverse !== "boolean") throw invalidOption("reverse", "true or false", reverse);
  if (typeof cursor !== "string") throw invalidOption("cursor", "a string", cursor);
  if (!Number.isSafeInteger(limit) || limit < 1) {
    throw invalidOption("limit", "an integer above 0", limit);
  }
}
