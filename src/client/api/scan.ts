/**
 * What is in a bucket, handed out as it is found.
 *
 *     for await (const { key, value } of users.scan({ prefix: "a" })) …
 *     const first = users.keys({ limit: 100 });
 *     await first.toArray();                        100 keys, in no order that means anything
 *     users.keys({ cursor: first.cursor });         the others, now or next week
 *
 * Keys come page by page, and each page is asked for when the one before was taken: who stops
 * taking stops the scan.
 */
import { binaryToBytes, bytesToBinary, fromBinary, toBinary } from "../../core/base/utf8.ts";
import type { Level } from "../../core/protocol/requests.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { userKeyOf } from "../../core/model/ring/key.ts";
import type { KeyPage, KeyPages } from "../scan/key-pages.ts";
import { ScanFailure } from "../scan/scan-failure.ts";
import { aborted } from "../request/call.ts";
import { checkOptions, type ConsistencyLevel } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { UserKey } from "../request/user-key.ts";

export interface ScanOptions {
  /** Only keys that begin so. */
  readonly prefix?: UserKey | undefined;
  /** Ends after so many. */
  readonly limit?: number | undefined;
  /** Goes on where another scan of this bucket has stopped. */
  readonly cursor?: string | undefined;
  readonly signal?: AbortSignal | undefined;
  /**
   * So many owners of each key must tell theirs. By default they must be so many that no key is
   * missing.
   */
  readonly r?: ConsistencyLevel | undefined;
}

/** Where scans find the keys. */
export type ScanPages = Pick<KeyPages, "page" | "cursorAt">;

export interface ScanDeps<Item> {
  readonly pages: ScanPages;
  readonly bucket: string;
  /** Of a `cas` bucket. */
  readonly isCas: boolean;
  /** What is handed out of a key that is listed; `GONE` when it is not there any more. */
  readonly read: (key: Key) => Promise<Item | typeof GONE>;
  /** Throws once the store is closed. */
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
/** Other callers want some of the cluster too, and values are held until they are taken. */
const READ_CONCURRENCY = 16;

/** After this page, or after this key within it. */
interface ScanCheckpoint {
  readonly cursor: number;
  readonly after?: Key;
}

export class Scan<Item> implements AsyncIterable<Item> {
  readonly #deps: ScanDeps<Item>;
  readonly #prefix: string;
  readonly #signal: AbortSignal | undefined;
  readonly #r: Level;
  #remaining: number;
  /** Nothing at the end. */
  #checkpoint: ScanCheckpoint | undefined;

  constructor(deps: ScanDeps<Item>, options: ScanOptions) {
    const { prefix = "", limit = Number.POSITIVE_INFINITY, cursor, signal, r } = options;
    this.#deps = deps;
    this.#prefix = typeof prefix === "string" ? toBinary(prefix) : bytesToBinary(prefix);
    this.#signal = signal;
    this.#r = r ?? "default";
    this.#remaining = limit;
    this.#checkpoint = cursor === undefined ? { cursor: 0 } : parseCursor(cursor, deps.bucket);
  }

  /** Where to go on after what was handed out so far; undefined when that was all. */
  get cursor(): string | undefined {
    if (this.#checkpoint === undefined) return undefined;
    const { cursor, after } = this.#checkpoint;
    if (after === undefined) return String(cursor);
    return `${cursor}.${Buffer.from(userKeyOf(after), "latin1").toString("base64url")}`;
  }

  /** To iterate again is to go on. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Item, void> {
    const { pages, read } = this.#deps;
    while (this.#checkpoint !== undefined && this.#remaining > 0) {
      const { keys, next } = await this.#fetchPage(this.#checkpoint);
      for (let at = 0; at < keys.length; at += READ_CONCURRENCY) {
        const chunk = keys.slice(at, at + READ_CONCURRENCY);
        const items = await Promise.all(chunk.map(read));
        for (const [index, item] of items.entries()) {
          if (this.#remaining === 0) return;
          const after = chunk[index]!;
          this.#checkpoint = { cursor: pages.cursorAt(after), after };
          if (item === GONE) continue;
          this.#remaining--;
          yield item;
        }
      }
      this.#checkpoint = next === 0 ? undefined : { cursor: next };
    }
  }

  async toArray(): Promise<Item[]> {
    const items: Item[] = [];
    for await (const item of this) items.push(item);
    return items;
  }

  async #fetchPage({ cursor, after }: ScanCheckpoint): Promise<KeyPage> {
    const { pages, bucket, isCas, assertOpen } = this.#deps;
    assertOpen();
    if (this.#signal?.aborted === true) throw aborted(this.#signal);
    const count = Math.min(this.#remaining, PAGE_KEYS);
    const request = { bucket, prefix: this.#prefix, r: this.#r, isCas, cursor, count };
    const fetchPage = await pages.page(request).catch((error: unknown) => {
      throw error instanceof ScanFailure ? scanError(error) : error;
    });
    if (after === undefined) return fetchPage;
    // Keys of one hash are at one place, in the order of their bytes.
    const isRemaining = (key: Key): boolean => key > after || pages.cursorAt(key) !== cursor;
    return { ...fetchPage, keys: fetchPage.keys.filter(isRemaining) };
  }
}

/** Text where it is, else the bytes: in both forms it is good for a get. */
export function toUserKey(key: Key): UserKey {
  const binary = userKeyOf(key);
  const text = fromBinary(binary);
  return toBinary(text) === binary ? text : binaryToBytes(binary);
}

export function scanError({ failure }: ScanFailure): GrammeError {
  const { code, detail, needed, got } = failure;
  const problem = `scan failed, needed ${needed}, got ${got}: ${detail}`;
  const hint = "Go on from its cursor when those nodes are back";
  return new GrammeError(code, problem, { hint, retryable: true, needed, got });
}

/** For callers without a compiler. */
export function checkScanOptions(options: ScanOptions): void {
  const unknown = Object.keys(options).find((name) => !OPTIONS.has(name));
  if (unknown !== undefined) {
    const hint = `It knows ${[...OPTIONS].join(", ")}`;
    throw new GrammeError("INVALID_ARGUMENT", `there is no option ${unknown} for it`, { hint });
  }
  const { limit, signal, r } = options;
  checkOptions("get", { signal, r });
  if (limit === undefined || (Number.isSafeInteger(limit) && limit > 0)) return;
  throw new GrammeError("INVALID_ARGUMENT", `limit must be an integer above 0, got ${limit}`);
}

function parseCursor(text: string, bucket: string): ScanCheckpoint {
  const [, number, after] = /^(\d{1,16})(?:\.([A-Za-z0-9_-]+))?$/.exec(text) ?? [];
  const cursor = Number(number);
  if (!Number.isSafeInteger(cursor)) {
    const hint = "Pass the cursor of another scan as it is, or none";
    throw new GrammeError("INVALID_ARGUMENT", "this is no cursor", { hint });
  }
  if (after === undefined) return { cursor };
  return {
    cursor,
    after: `${bucket}/${Buffer.from(after, "base64url").toString("latin1")}` as Key,
  };
}
