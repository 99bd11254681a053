/** The `gramme/unstorage` entry point: a driver for unstorage. See docs/how-to/use-adapters.md. */
import type { Bucket } from "../client/api/buckets/bucket.ts";
import type { Buckets } from "../client/api/buckets.ts";
import { checkNames, invalidOption } from "../client/request/call-options.ts";
import { bytes, encodeWith, text } from "../client/request/codec.ts";
import { toFullKey } from "../client/request/user-key.ts";
import { getPlainValue, putWithTtl, selectBucket } from "./adapter-bucket.ts";

/** Options of the driver, and of a single write, which takes precedence. */
export interface GrammeDriverOptions {
  /** The time to live in seconds, or 0 for no expiry, which is the default. */
  readonly ttl?: number | undefined;
}

/** The methods of unstorage's `Driver` that this driver implements. */
export interface GrammeDriver {
  readonly name: string;
  readonly flags: { readonly ttl: boolean };
  readonly options: GrammeDriverOptions;
  getInstance(): Bucket<Uint8Array>;
  hasItem(key: string): Promise<boolean>;
  getItem(key: string): Promise<string | null>;
  getItemRaw(key: string): Promise<Uint8Array | null>;
  setItem(key: string, value: string, options?: GrammeDriverOptions): Promise<void>;
  setItemRaw(key: string, value: unknown, options?: GrammeDriverOptions): Promise<void>;
  removeItem(key: string): Promise<void>;
  /** Returns the remaining `ttl` in seconds if the item expires, or null if it does not exist. */
  getMeta(key: string): Promise<{ ttl?: number } | null>;
  getKeys(base?: string): Promise<string[]>;
  clear(base?: string): Promise<void>;
}

const OPTION_NAMES: ReadonlySet<string> = new Set<keyof GrammeDriverOptions>(["ttl"]);
const SECOND_MS = 1_000;
/** It accepts invalid UTF-8, because unstorage's `snapshot` also reads raw items as text. */
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Returns an unstorage driver. It takes a bucket with the codec `bytes`, or a store, in which case
 * it uses the bucket `unstorage`. It never closes the store.
 *
 * @example
 * ```ts
 * const storage = createStorage({ driver: grammeDriver(db, { ttl: 3600 }) });
 * ```
 */
export function grammeDriver(
  target: Buckets | Bucket<Uint8Array>,
  options: GrammeDriverOptions = {},
): GrammeDriver {
  checkNames("grammeDriver", options, OPTION_NAMES);
  if (toTtlMs(options.ttl) < 0) throw invalidOption("ttl", "at least 0", options.ttl);
  const bucket = selectBucket(target, (store) => store.bucket("unstorage", bytes));
  const set = async (key: string, value: unknown, write?: GrammeDriverOptions): Promise<void> => {
    const ttlMs = toTtlMs(write?.ttl ?? options.ttl);
    await putWithTtl(bucket, key, toBytes(value, toFullKey(bucket.name, key)), ttlMs);
  };
  return {
    name: "gramme",
    flags: { ttl: true },
    options,
    getInstance: () => bucket,
    hasItem: (key) => bucket.has(key),
    getItem: async (key) => {
      const value = await getPlainValue(bucket, key);
      return value === undefined ? null : DECODER.decode(value);
    },
    getItemRaw: async (key) => (await getPlainValue(bucket, key)) ?? null,
    setItem: set,
    setItemRaw: set,
    removeItem: async (key) => {
      await bucket.delete(key);
    },
    getMeta: async (key) => {
      const ttlMs = await bucket.ttl(key);
      if (ttlMs === undefined) return null;
      return ttlMs === Infinity ? {} : { ttl: Math.ceil(ttlMs / SECOND_MS) };
    },
    getKeys: async (prefix) => {
      const keys = await bucket.keys({ prefix }).toArray();
      return keys.filter((key) => typeof key === "string");
    },
    clear: async (prefix) => {
      await bucket.clear(prefix ? { prefix } : { all: true });
    },
  };
}

function toBytes(value: unknown, key: string): Uint8Array {
  if (typeof value === "string") return encodeWith(text, value, key);
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  if (!ArrayBuffer.isView(value)) return encodeWith(bytes, value as Uint8Array, key);
  return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
}

/** Converts a TTL of unstorage to milliseconds. Both 0 and undefined mean no expiry. */
function toTtlMs(ttl: unknown): number {
  if (ttl === undefined || ttl === 0) return Infinity;
  if (typeof ttl !== "number" || Number.isNaN(ttl)) throw invalidOption("ttl", "a number", ttl);
  return ttl * SECOND_MS;
}
