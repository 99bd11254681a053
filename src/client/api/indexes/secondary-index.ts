/** The handle of a secondary index. The code of its queries loads on first use. */
import { toUserKey, type UserKey } from "../../request/user-key.ts";
import { withValue } from "../listed-entry.ts";
import type { IfLinearizable } from "../type-parameters.ts";
import type { TransactionAttempt } from "../transaction-attempt.ts";
import type {
  IndexMatch,
  IndexRangeOptions,
  IndexReadOptions,
  IndexReadyOptions,
  IndexSelector,
  IndexSource,
  IndexStatus,
  IndexValue,
} from "./index-contract.ts";
import { formatIndexCursor } from "./index-cursor.ts";
import type * as IndexReader from "./index-reader.ts";

/** Even the import of a loaded module takes several microseconds. */
let loaded: Promise<typeof IndexReader> | undefined;
const reader = (): Promise<typeof IndexReader> => (loaded ??= import("./index-reader.ts"));

/**
 * A secondary index of a bucket. `Values` has the types of its fields. Get one from
 * {@link Bucket.index} or {@link Bucket.configureIndexes}.
 *
 * A query fails with `INDEX_NOT_READY` while the index is being built.
 */
export class SecondaryIndex<
  V,
  K extends UserKey = UserKey,
  Values extends readonly unknown[] = readonly IndexValue[],
  Limits = unknown,
> {
  /** The name of the index. */
  readonly name: string;
  readonly #source: IndexSource<V>;

  /** Used by {@link Bucket.index}. Call that method instead. */
  constructor(source: IndexSource<V>, name: string) {
    this.name = name;
    this.#source = source;
  }

  /** Used by {@link Transaction.in}. Call that method instead. */
  "~join"(attempt: IfLinearizable<Limits, TransactionAttempt>): TransactionIndex<V, K, Values> {
    attempt.join(this.#source.ref, this.#source.bucket);
    const decode: IndexSource<V>["decode"] = (siblings, key) =>
      attempt.valueReads(key).decode(this.#source.codec, siblings.slice(0, 1), key)[0]!;
    return new SecondaryIndex<V, K, Values>({ ...this.#source, attempt, decode }, this.name);
  }

  /**
   * Iterates over the keys that match, in the order of the index. The cost depends on the keys
   * returned, not on the size of the bucket.
   *
   * Each key has a value that a `get` with the same `r` could return, and that value matches. The
   * range is not a snapshot: a key whose entry changes meanwhile may be skipped or repeated.
   *
   * @example
   * ```ts
   * const open = await byStatus.range({ prefix: ["open"], reverse: true, limit: 20 }).toArray();
   * ```
   */
  range(options?: IndexRangeOptions<Values> & Limits): IndexRange<V, K> {
    return new IndexRange(this.#source, this.name, (options ?? {}) as IndexRangeOptions);
  }

  /**
   * Returns the first key that has these values, such as the only one in a unique index.
   *
   * @example
   * ```ts
   * const user = await byEmail.find(["ada@example.com"]);
   * ```
   */
  async find(
    values: Values,
    options?: IndexReadOptions & Limits,
  ): Promise<IndexMatch<V, K> | undefined> {
    // Undefined values would select every key.
    const prefix = (values ?? []) as readonly IndexValue[];
    const range = new IndexRange<V, K>(this.#source, this.name, { ...options, prefix, limit: 1 });
    return (await range.toArray())[0];
  }

  /** Counts the keys that `range` returns. The count is exact, and reads each of those keys. */
  async count(options?: IndexSelector<Values> & IndexReadOptions & Limits): Promise<number> {
    return (await reader()).countMatches(
      this.#source,
      this.name,
      (options ?? {}) as IndexRangeOptions,
    );
  }

  /** Returns the definition of the index, and how far the reachable members have built it. */
  async status(): Promise<IndexStatus> {
    return (await reader()).readStatus(this.#source, this.name);
  }

  /** Resolves once the reachable members have built the index. */
  async ready(options: IndexReadyOptions = {}): Promise<void> {
    return (await reader()).awaitReady(this.#source, this.name, options);
  }
}

/**
 * The queries of an index in a transaction. They see its earlier writes, and it conflicts with any
 * change to the matches that it has read.
 */
export type TransactionIndex<
  V,
  K extends UserKey = UserKey,
  Values extends readonly unknown[] = readonly IndexValue[],
> = Pick<SecondaryIndex<V, K, Values>, "range" | "find" | "count">;

/** A lazy, resumable iterator over the matches of a query. See {@link SecondaryIndex.range}. */
export class IndexRange<V, K extends UserKey = UserKey> implements AsyncIterable<IndexMatch<V, K>> {
  readonly #source: IndexSource<V>;
  readonly #name: string;
  readonly #options: IndexRangeOptions;
  /** The position after which the range continues. It is undefined until a page has been read. */
  #position: string | undefined = undefined;
  #hasEnded = false;
  #count = 0;

  /** Used by {@link SecondaryIndex.range}. Call that method instead. */
  constructor(source: IndexSource<V>, name: string, options: IndexRangeOptions) {
    this.#source = source;
    this.#name = name;
    this.#options = options;
  }

  /**
   * The position after the last returned key, or undefined at the end of the range. A cursor does
   * not expire and works with any client. It contains that key and its indexed values, and is not
   * encrypted.
   */
  get cursor(): string | undefined {
    if (this.#hasEnded) return undefined;
    if (this.#position === undefined) return this.#options.cursor ?? "start";
    return formatIndexCursor(this.#position);
  }

  /** Yields the remaining matches. Iterating again continues from the current position. */
  async *[Symbol.asyncIterator](): AsyncGenerator<IndexMatch<V, K>, void> {
    const [source, { cursor }] = [this.#source, this];
    if (cursor === undefined) return;
    const options = { ...this.#options, cursor };
    const pages = (await reader()).readMatches(source, this.#name, options, this.#count);
    for await (const { matches, next } of pages) {
      for (const match of matches) {
        const { position, key, stored } = match;
        this.#position = position;
        this.#hasEnded = next === undefined && match === matches.at(-1);
        this.#count++;
        const fields = { key: toUserKey(key) as K, version: stored.version };
        yield withValue(fields, () => ({ value: source.decode(stored.siblings, key) }));
      }
      this.#position = next;
      this.#hasEnded = next === undefined;
    }
  }

  /** Collects the remaining matches, up to the `limit`, in an array. */
  async toArray(): Promise<IndexMatch<V, K>[]> {
    const matches: IndexMatch<V, K>[] = [];
    for await (const match of this) matches.push(match);
    return matches;
  }
}
