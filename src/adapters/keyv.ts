/** The `gramme/keyv` entry point: a storage adapter for Keyv. See docs/how-to/use-adapters.md. */
import { EventEmitter } from "node:events";
import type { Bucket } from "../client/api/buckets/bucket.ts";
import type { Buckets } from "../client/api/buckets.ts";
import { text } from "../client/request/codec.ts";
import { mapConcurrent } from "../client/request/map-concurrent.ts";
import { getPlainValue, putWithTtl, selectBucket, toTtlMs } from "./adapter-bucket.ts";

/**
 * Stores the entries of one Keyv instance in Gramme. It never closes the store.
 *
 * @example
 * ```ts
 * const cache = new Keyv({ store: new KeyvGramme(db), namespace: "users" });
 * ```
 */
export class KeyvGramme extends EventEmitter {
  /** Keyv 5 offers `iterator()` only for the dialects in a fixed list, which includes Redis. */
  readonly opts: Record<string, unknown> = { dialect: "redis" };
  /** Keyv sets this to its own namespace. */
  namespace: string | undefined = undefined;
  readonly #bucket: Bucket<string>;

  /** Takes a bucket of strings, or a store, in which case it uses the bucket `keyv`. */
  constructor(target: Buckets | Bucket<string>) {
    super();
    this.#bucket = selectBucket(target, (store) => store.bucket("keyv", text));
  }

  /** Returns the serialized entry. Keyv chooses the type parameter. */
  async get<Value = string>(key: string): Promise<Value | undefined> {
    return (await getPlainValue(this.#bucket, this.#prefix + key)) as Value | undefined;
  }

  async getMany<Value = string>(keys: string[]): Promise<(Value | undefined)[]> {
    return mapConcurrent(keys, (key) => this.get<Value>(key));
  }

  /** `ttl` is in milliseconds. */
  async set(key: string, value: string, ttl?: number): Promise<void> {
    await putWithTtl(this.#bucket, this.#prefix + key, value, toTtlMs(ttl, 1));
  }

  async has(key: string): Promise<boolean> {
    return this.#bucket.has(this.#prefix + key);
  }

  async delete(key: string): Promise<boolean> {
    return this.#bucket.delete(this.#prefix + key);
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

  /**
   * Keyv's own prefix cannot separate namespaces: it can be turned off, and that of the namespace
   * `a` also matches the keys of `a:b`.
   */
  get #prefix(): string {
    return `${encodeURIComponent(this.namespace ?? "")}/`;
  }
}
