/** The `gramme/keyv` entry point: a storage adapter for Keyv. See docs/how-to/use-adapters.md. */
import { EventEmitter } from "node:events";
import type { Bucket } from "../client/api/buckets/bucket.ts";
import type { Buckets } from "../client/api/buckets.ts";
import { text } from "../client/request/codec.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { mapConcurrent } from "../client/request/map-concurrent.ts";
import { getPlainValue, putWithTtl, selectBucket } from "./adapter-bucket.ts";

const ASYNC = { exists: true, methodType: "async" } as const;

/**
 * Stores the entries of one Keyv instance in Gramme. It never closes the store.
 *
 * @example
 * ```ts
 * const cache = new Keyv({ store: new KeyvGramme(db), namespace: "users" });
 * ```
 */
export class KeyvGramme extends EventEmitter {
  /**
   * `expires` makes Keyv pass expiry times instead of TTLs. Keyv's `keyvStorageCapability` returns
   * the same object, but Gramme does not depend on Keyv.
   */
  readonly capabilities = {
    compatible: true,
    store: "keyvStorage",
    expires: true,
    methods: {
      get: ASYNC,
      getMany: ASYNC,
      has: ASYNC,
      hasMany: ASYNC,
      set: ASYNC,
      setMany: ASYNC,
      delete: ASYNC,
      deleteMany: ASYNC,
      clear: ASYNC,
      disconnect: { exists: false, methodType: "none" },
      // Keyv classifies an async generator as synchronous.
      iterator: { exists: true, methodType: "sync" },
    },
  } as const;
  /** Keyv sets this to its own namespace. */
  namespace: string | undefined = undefined;
  readonly #bucket: Bucket<string>;

  /** Takes a bucket of strings, or a store, in which case it uses the bucket `keyv`. */
  constructor(target: Buckets | Bucket<string>) {
    super();
    this.#bucket = selectBucket(target, (store) => store.bucket("keyv", text));
  }

  /**
   * Rejects Keyv 5, whose constructor reads this property. It passes TTLs to `set`, which would
   * take them for expiry times in 1970 and store nothing.
   */
  get opts(): never {
    const remedy = "Run npm install keyv@6";
    throw new GrammeError("INVALID_ARGUMENT", "the adapter needs Keyv 6 or later", { remedy });
  }

  /** Returns the serialized entry. */
  async get(key: string): Promise<string | undefined> {
    return getPlainValue(this.#bucket, this.#prefix + key);
  }

  async getMany(keys: string[]): Promise<(string | undefined)[]> {
    return mapConcurrent(keys, (key) => this.get(key));
  }

  /** `value` is the serialized entry, and `expires` is a Unix time in milliseconds. */
  async set(key: string, value: unknown, expires: number = Infinity): Promise<boolean> {
    // The bucket's codec rejects a value that is not a string.
    await putWithTtl(this.#bucket, this.#prefix + key, value as string, expires - Date.now());
    return true;
  }

  /** The writes are not atomic. If a key is repeated, its last entry is stored. */
  async setMany(entries: { key: string; value: unknown; expires?: number }[]): Promise<boolean[]> {
    const lastByKey = new Map(entries.map((entry) => [entry.key, entry]));
    await mapConcurrent([...lastByKey.values()], ({ key, value, expires }) =>
      this.set(key, value, expires),
    );
    return entries.map(() => true);
  }

  async has(key: string): Promise<boolean> {
    return this.#bucket.has(this.#prefix + key);
  }

  async hasMany(keys: string[]): Promise<boolean[]> {
    return mapConcurrent(keys, (key) => this.has(key));
  }

  async delete(key: string): Promise<boolean> {
    return this.#bucket.delete(this.#prefix + key);
  }

  async deleteMany(keys: string[]): Promise<boolean[]> {
    return mapConcurrent(keys, (key) => this.delete(key));
  }

  /** Deletes the entries of this namespace only. */
  async clear(): Promise<void> {
    await this.#bucket.clear({ prefix: this.#prefix });
  }

  /** Yields the keys and serialized entries of this namespace. */
  async *iterator<Value = string>(): AsyncGenerator<[string, Awaited<Value>], void> {
    const prefix = this.#prefix;
    for await (const { key, value } of this.#bucket.scan({ prefix })) {
      if (typeof key === "string") yield [key.slice(prefix.length), value as Awaited<Value>];
    }
  }

  /** The namespace is escaped, so that the prefix of `a` does not match the keys of `a/b`. */
  get #prefix(): string {
    return `${encodeURIComponent(this.namespace ?? "")}/`;
  }
}
