/**
 * The iterator behind `Bucket.scan` and `Bucket.keys`. It fetches pages of keys from `KeyPages` on
 * demand and tracks a resumable cursor.
 */
import type { Level } from "../../core/protocol/requests.ts";
import type { KeyType } from "../../core/model/crdt/data-type.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { formatKeyCursor, parseKeyCursor } from "./key-cursor.ts";
import type { KeyPage, KeyPageQuery, KeyPages, LastKeys } from "../scan/key-pages.ts";
import { ScanFailure } from "../scan/scan-failure.ts";
import type { RequestBackend } from "../request/backend.ts";
import { aborted } from "../request/call.ts";
import { checkNames, checkOptions, type ConsistencyLevel } from "../request/call-options.ts";
import { hasNumber, refuseTuplePart, warnOfCounters } from "../request/listing-mistakes.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { isTupleKey, toFullPrefix, type UserKey } from "../request/user-key.ts";
import type { KeyPrefix } from "./type-parameters.ts";

/** Options for {@link Bucket.scan} and {@link Bucket.keys}. */
export interface ScanOptions<K extends UserKey = UserKey> {
  /** Selects some keys. See {@link KeyPrefix}. An array needs only one partition. */
  readonly prefix?: KeyPrefix<K> | undefined;
  /** The maximum number of items to return. */
  readonly limit?: number | undefined;
  /** Resumes from the {@link Scan.cursor} of an earlier scan of this bucket. */
  readonly cursor?: string | undefined;
  /** Aborts the scan, which then fails with `ABORTED`. */
  readonly signal?: AbortSignal | undefined;
  /**
   * The number of replicas per partition that must list their keys. By default the scan queries
   * enough nodes to guarantee that no key is missing. An explicit level gives up that guarantee.
   */
  readonly r?: ConsistencyLevel | undefined;
}

/** The source of a scan's keys. */
export type ScanPages = Pick<KeyPages, "page">;

export interface ScanDeps<Item> {
  readonly pages: ScanPages;
  readonly bucket: string;
  /** Tells what the token may read. */
  readonly backend?: RequestBackend;
  /** Returns what a page must wait for, such as the declaration of the bucket. */
  readonly ready?: () => Promise<void> | undefined;
  /** What `read` needs from the listing, apart from the keys. */
  readonly listed?: Pick<KeyPageQuery, "withTypes" | "withValues">;
  /** Omits the counters. It needs `withTypes`. */
  readonly skipsCounters?: boolean | undefined;
  /** Returns the item for a listed key, or `GONE` if the key no longer exists. */
  readonly read: (
    key: Key,
    value: Uint8Array | undefined,
    type: KeyType | undefined,
  ) => Item | typeof GONE | Promise<Item | typeof GONE>;
  /** Throws `CLOSED` if the store is closed. */
  readonly assertOpen: () => void;
}

export const GONE: unique symbol = Symbol("gone");

const OPTIONS: ReadonlySet<string> = new Set<keyof ScanOptions>([
  "prefix",
  "limit",
  "cursor",
  "signal",
  "r",
]);
const PAGE_KEYS = 512;
/** Kept low, because other callers share the cluster and values stay in memory until consumed. */
const READ_CONCURRENCY = 16;

/**
 * A lazy, resumable iterator over a bucket. It fetches the next page only when you have consumed
 * the previous one, so you stop a scan by no longer iterating.
 *
 * @example
 * ```ts
 * const page = users.keys({ limit: 100 });
 * const keys = await page.toArray();
 * if (page.cursor) await users.keys({ cursor: page.cursor }).toArray();
 * ```
 */
export class Scan<Item> implements AsyncIterable<Item> {
  readonly #deps: ScanDeps<Item>;
  readonly #userPrefix: UserKey | undefined;
  readonly #prefix: string;
  readonly #withTuples: boolean;
  readonly #signal: AbortSignal | undefined;
  readonly #r: Level;
  #remaining: number;
  #cursor: LastKeys | undefined;

  constructor(deps: ScanDeps<Item>, options: ScanOptions) {
    const { prefix, limit = Number.POSITIVE_INFINITY, cursor, signal, r } = options;
    this.#deps = deps;
    this.#userPrefix = prefix;
    this.#prefix = toFullPrefix(deps.bucket, prefix);
    this.#withTuples = prefix === undefined || isTupleKey(prefix);
    this.#signal = signal;
    this.#r = r ?? "default";
    this.#remaining = limit;
    this.#cursor = parseCursor(cursor, deps.bucket);
  }

  /**
   * The position after the last returned item, or undefined at the end of the scan. A cursor does
   * not expire and works with any client of the same cluster.
   */
  get cursor(): string | undefined {
    return this.#cursor && formatCursor(this.#cursor);
  }

  /** Yields the remaining items. Iterating again continues from the current position. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Item, void> {
    const { read, skipsCounters, bucket, pages } = this.#deps;
    let isEmpty =
      this.#cursor !== undefined && (this.#cursor.sharded ?? this.#cursor.grouped) === undefined;
    // A later page may have only the counters that follow the records.
    let [hasCounters, hasRecords] = [false, !isEmpty];
    while (this.#cursor !== undefined && this.#remaining > 0) {
      const page = await this.#fetchPage(this.#cursor);
      const { keys, order, types, values } = page;
      isEmpty &&= keys.length === 0;
      for (let at = 0; at < keys.length; at += READ_CONCURRENCY) {
        this.#assertRunning();
        const chunk = keys.slice(at, at + READ_CONCURRENCY);
        const reads = chunk.map((key, index) => {
          const type = types?.[at + index];
          if (type !== "counter" || !skipsCounters) return read(key, values?.[at + index], type);
          hasCounters = true;
          return GONE;
        });
        const isPending = reads.some((each) => each instanceof Promise);
        const items = isPending
          ? await Promise.all(reads.map((each) => Promise.resolve(each)))
          : reads;
        for (let index = 0; index < items.length; index++) {
          if (this.#remaining === 0) return;
          const item = items[index] as Item | typeof GONE;
          this.#cursor = cursorAfter(this.#cursor, order, chunk[index]!);
          if (item === GONE) continue;
          this.#remaining--;
          hasRecords ||= !hasNumber(item);
          yield item;
        }
      }
      if (page.next === undefined) this.#cursor = undefined;
    }
    if (hasCounters && !hasRecords) warnOfCounters(bucket);
    if (!isEmpty) return;
    await refuseTuplePart(this.#deps.backend, bucket, this.#userPrefix, async (tuple) => {
      const query = { bucket, prefix: toFullPrefix(bucket, tuple), withTuples: true, count: 1 };
      const page = await pages.page({ ...query, r: this.#r, signal: this.#signal }).catch(rethrow);
      return page.keys.length > 0;
    });
  }

  /** Collects the remaining items, up to the `limit`, in an array. */
  async toArray(): Promise<Item[]> {
    const items: Item[] = [];
    for await (const item of this) items.push(item);
    return items;
  }

  #assertRunning(): void {
    this.#deps.assertOpen();
    if (this.#signal?.aborted === true) throw aborted(this.#signal);
  }

  async #fetchPage(after: LastKeys): Promise<KeyPage> {
    const { pages, bucket, listed, ready } = this.#deps;
    this.#assertRunning();
    await ready?.();
    const count = Math.min(this.#remaining, PAGE_KEYS);
    const request = {
      bucket,
      prefix: this.#prefix,
      r: this.#r,
      withTuples: this.#withTuples,
      after,
      count,
      signal: this.#signal,
    };
    return pages.page({ ...request, ...listed }).catch(rethrow);
  }
}

function rethrow(error: unknown): never {
  throw error instanceof ScanFailure ? scanError(error) : error;
}

function cursorAfter({ sharded, grouped }: LastKeys, order: KeyPage["order"], key: Key): LastKeys {
  return order === "sharded" ? { sharded: key, grouped } : { sharded, grouped: key };
}

function scanError({ failure }: ScanFailure): GrammeError {
  const { code, detail, needed, got } = failure;
  const problem = `scan failed, needed ${needed}, got ${got}: ${detail}`;
  const remedy = "Resume from the scan's cursor when those nodes are available";
  return new GrammeError(code, problem, { remedy, retryable: true, needed, got });
}

/** Validates options at run time, for JavaScript callers. */
export function checkScanOptions(options: ScanOptions): void {
  checkNames("a scan", options, OPTIONS);
  const { limit, signal, r } = options;
  checkOptions("get", { signal, r });
  if (limit === undefined || (Number.isSafeInteger(limit) && limit > 0)) return;
  throw new GrammeError("INVALID_ARGUMENT", `limit must be an integer above 0, got ${limit}`);
}

/** The text is the key cursor of the sharded order, then any of the grouped one after a dot. */
function formatCursor({ sharded, grouped }: LastKeys): string {
  const keys = grouped === undefined ? [sharded] : [sharded, grouped];
  return keys.map((after) => formatKeyCursor({ after })).join(".");
}

function parseCursor(text: string | undefined, bucket: string): LastKeys {
  const parts = typeof text === "string" ? text.split(".", 2) : [];
  const [sharded, grouped] = parts.map((part) => parseKeyCursor(bucket, part));
  const cursor = { sharded: sharded?.after, grouped: grouped?.after };
  if (text === undefined || text === formatCursor(cursor)) return cursor;
  const remedy = "Pass the unmodified cursor of an earlier scan, or omit it";
  throw new GrammeError("INVALID_ARGUMENT", "cursor is not a valid scan cursor", { remedy });
}
