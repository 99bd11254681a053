/** The iterator behind `Bucket.range`. It requests pages on demand and tracks a cursor. */
import { assert } from "../../core/base/assert.ts";
import { type Key, type KeyBounds, keyspaceOf, userKeyOf } from "../../core/model/ring/key.ts";
import { isValidKey, partTypeBoundsOf, tupleOf } from "../../core/model/ring/tuple.ts";
import {
  decodeRangeResult,
  encodeRangeQuery,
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
import { GrammeError } from "../request/gramme-error.ts";
import { isTupleKey, toFullKey, type TupleKey, type UserKey } from "../request/user-key.ts";
import type { TuplePrefix } from "./type-parameters.ts";
import { type KeyRef, sendRequest } from "./key-request.ts";
import { withValue } from "./listed-entry.ts";
import { GONE } from "./scan.ts";
import { formatVersion } from "../../core/model/crdt/key-version.ts";

/** Options for {@link Bucket.range}. Read options apply to each page. */
export interface RangeOptions<
  K extends UserKey = UserKey,
  Prefix extends TupleKey = TuplePrefix<K>,
> extends Omit<GetOptions, "session"> {
  /**
   * Selects the keys that start with these whole parts, including this key itself. The default is
   * a single bound without its last part, or the first part of both bounds. A single bound selects
   * only the keys whose part after the prefix has the same type as its own.
   */
  readonly prefix?: Prefix | undefined;
  /** The lowest key to include, in either direction. It must start with the prefix. */
  readonly start?: TuplePrefix<K> | undefined;
  /** The lowest key to exclude, in either direction. It must start with the prefix. */
  readonly end?: TuplePrefix<K> | undefined;
  /** Returns the highest key first. */
  readonly reverse?: boolean | undefined;
  /** The maximum number of entries to return. */
  readonly limit?: number | undefined;
  /** Resumes after the {@link TupleRange.cursor} of an earlier range with the same prefix. */
  readonly cursor?: string | undefined;
  /** Also returns the version of each key. */
  readonly versions?: boolean | undefined;
}

/** A key and its value, as returned by {@link Bucket.range}. */
export interface RangeEntry<V, K extends UserKey = TupleKey> {
  /** All parts of the key, including the prefix. */
  readonly key: K;
  /** The value that `get` returns for the key. Reading it throws if the codec rejects it. */
  readonly value: V;
  /** The version of the key, if `versions` was set. */
  readonly version?: string;
}

interface RangeDeps<V> {
  readonly bucket: string;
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
const START_CURSOR = "start";
const END_CURSOR = "end";
const PAGE_KEYS = 256;

/**
 * A lazy, resumable iterator over tuple keys in order. Get one from {@link Bucket.range}.
 *
 * @example
 * ```ts
 * const page = orders.range({ prefix: ["ada"], reverse: true, limit: 20, cursor });
 * const entries = await page.toArray();
 * const nextCursor = page.isDone ? undefined : page.cursor;
 * ```
 */
export class TupleRange<V, K extends UserKey = TupleKey> implements AsyncIterable<
  RangeEntry<V, K>
> {
  readonly #deps: RangeDeps<V>;
  readonly #hasVersions: boolean;
  readonly #prefixKey: Key;
  readonly #query: RangeQuery;
  readonly #getOptions: GetOptions;
  #remaining: number;
  /** The suffix of the last key that was returned or skipped. */
  #after: string | undefined;
  #isDone: boolean;

  /** Used by {@link Bucket.range}. Call that method instead. */
  constructor(deps: RangeDeps<V>, options: RangeOptions) {
    checkRangeOptions(options);
    const { prefix, start, end, reverse = false, limit = Infinity, cursor, ...rest } = options;
    const { versions = false, ...others } = rest;
    const { key, bounds } = rangeBoundsOf(deps.bucket, { prefix, start, end });
    this.#deps = deps;
    this.#getOptions = checkOptions("get", others);
    this.#hasVersions = versions;
    this.#prefixKey = key;
    this.#query = { ...bounds, reverse, limit: PAGE_KEYS };
    this.#remaining = limit;
    this.#isDone = cursor === END_CURSOR;
    const isAtStart = cursor === undefined || cursor === START_CURSOR;
    this.#after = isAtStart || this.#isDone ? undefined : this.#parseCursor(cursor);
  }

  /**
   * Whether the range has reached its end. If it is false after `limit` entries, the rest can still
   * turn out to be empty, because deleted keys may follow.
   */
  get isDone(): boolean {
    return this.#isDone;
  }

  /**
   * The position after the last returned entry. A cursor does not expire and works with any client.
   * It contains the last key, and is not encrypted.
   */
  get cursor(): string {
    if (this.#isDone) return END_CURSOR;
    if (this.#after === undefined) return START_CURSOR;
    return Buffer.from(userKeyOf(this.#prefixKey) + this.#after, "latin1").toString("base64url");
  }

  /** Yields the remaining entries. Iterating again continues from the current position. */
  async *[Symbol.asyncIterator](): AsyncGenerator<RangeEntry<V, K>, void> {
    const { resolve, get } = this.#deps;
    // After a short page, request more than is missing, because a stale replica may have a long
    // run of keys that were deleted.
    for (let atLeast = 1; !this.#isDone && this.#remaining > 0; atLeast *= 4) {
      const wanted = Math.max(Math.min(this.#remaining, PAGE_KEYS), atLeast);
      const { entries, next } = await this.#fetchPage(Math.min(wanted, RANGE_ROWS_MAX));
      for (const entry of entries) {
        if (this.#remaining === 0) return;
        const { suffix, values } = entry;
        const key = (this.#prefixKey + suffix) as Key;
        const version = formatVersion(entry.version);
        const read =
          values.length > 0
            ? withValue({ version }, () => ({ value: resolve(values, key) }))
            : await get(key, this.#getOptions);
        this.#after = suffix;
        this.#isDone = next === undefined && entry === entries.at(-1);
        if (read === GONE) continue;
        this.#remaining--;
        const tuple = tupleOf(key) as UserKey as K;
        const fields = this.#hasVersions ? { key: tuple, version: read.version! } : { key: tuple };
        yield withValue(fields, () => ({ value: read.value }));
      }
      this.#isDone = next === undefined;
      if (this.#remaining > 0) this.#after = next;
    }
  }

  /** Collects the remaining entries, up to the `limit`, in an array. */
  async toArray(): Promise<RangeEntry<V, K>[]> {
    const entries: RangeEntry<V, K>[] = [];
    for await (const entry of this) entries.push(entry);
    return entries;
  }

  #fetchPage(limit: number): Promise<RangeResult> {
    const rest = this.#after === undefined ? this.#query : rangeAfter(this.#query, this.#after);
    return this.#deps.page(this.#prefixKey, { ...rest, limit }, this.#getOptions, this.#remaining);
  }

  #parseCursor(cursor: string): string {
    const bytes = Buffer.from(cursor, "base64url");
    const key = keyspaceOf(this.#prefixKey) + bytes.toString("latin1");
    const isIntact = bytes.toString("base64url") === cursor && isValidKey(key);
    if (isIntact && key.startsWith(this.#prefixKey)) return key.slice(this.#prefixKey.length);
    const hint = "Pass the unmodified cursor of a range with the same prefix, or omit it";
    throw new GrammeError("INVALID_ARGUMENT", "cursor is not a cursor of this range", { hint });
  }
}

/** Requests one page of the range whose prefix is the key of `ref`. */
export function readRangePage(
  ref: KeyRef,
  query: RangeQuery,
  options: GetOptions,
): Promise<RangeResult> {
  return sendRequest(
    ref,
    { operation: "range", value: encodeRangeQuery(query) },
    options,
    (done) => {
      const result = done.kind === "result" ? decodeRangeResult(done.result) : undefined;
      assert(result !== undefined, "the response to a range cannot be decoded");
      return result;
    },
  );
}

/** Validates the tuples that select a range. Returns its prefix, and its bounds as suffixes. */
export function rangeBoundsOf(
  bucket: string,
  { prefix, start, end }: Pick<RangeOptions, "prefix" | "start" | "end">,
): { readonly key: Key; readonly bounds: KeyBounds } {
  for (const [name, tuple] of Object.entries({ prefix, start, end })) {
    if (tuple === undefined || isTupleKey(tuple)) continue;
    throw invalidOption(name, 'an array such as ["ada"]', tuple);
  }
  if ((prefix ?? start ?? end) === undefined) {
    const hint = "Pass the first part of the keys. To list a whole bucket, use a scan";
    throw new GrammeError("INVALID_ARGUMENT", "a range needs a prefix", { hint });
  }
  const single = start && end ? undefined : (start ?? end);
  const fixedParts = Math.max(1, (single?.length ?? 0) - 1);
  const key = toFullKey(bucket, prefix ?? (start ?? end)!.slice(0, fixedParts));
  const suffixOf = (name: string, bound: TupleKey): string => {
    const whole = toFullKey(bucket, bound);
    if (whole.startsWith(key)) return whole.slice(key.length);
    const hint = "Pass a whole key. All keys of a range have the same first part";
    throw new GrammeError("INVALID_ARGUMENT", `${name} must start with the prefix`, { hint });
  };
  const rest = single && suffixOf(start ? "start" : "end", single);
  const open = rest ? partTypeBoundsOf(rest) : { from: "", to: RANGE_END };
  const from = start === undefined ? open.from : suffixOf("start", start);
  const to = end === undefined ? open.to : suffixOf("end", end);
  if (from <= to) return { key, bounds: { from, to } };
  const hint = "Swap them. To list keys in descending order, set reverse";
  throw new GrammeError("INVALID_ARGUMENT", "start must not be above end", { hint });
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
