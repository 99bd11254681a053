/** The client API of replicated maps, which correspond to Redis hashes. */
import { parseNumber } from "../../../core/model/causality/counter.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { Codec } from "../../request/codec.ts";
import { decodeWith, encodeWith } from "../../request/codec.ts";
import type { CollectionHandle } from "./collection-handle.ts";

/**
 * A map from string fields to values. Each field is written independently, so concurrent writes to
 * different fields all take effect. Get one from {@link Bucket.map}.
 *
 * @example
 * ```ts
 * const user = db.map("user:7");
 * await user.set("name", "Ada");
 * await user.add("visits", 1);
 * await user.entries(); // Map { "name" => "Ada", "visits" => 1 }
 * ```
 */
export class FieldMap<V> {
  readonly #collection: CollectionHandle;
  readonly #codec: Codec<V>;

  constructor(collection: CollectionHandle, codec: Codec<V>) {
    this.#collection = collection;
    this.#codec = codec;
  }

  /** Sets a field. Of concurrent writes to one field, the newest by the nodes' clocks wins. */
  async set(field: string, value: V, options?: ChangeOptions): Promise<void> {
    const encoded = encodeWith(this.#codec, value, field);
    const path = this.#collection.path(field);
    await this.#collection.mutate([{ kind: "put", path, value: encoded, when: "always" }], options);
  }

  /** Returns the value of a field, or undefined if it does not exist. */
  async get(field: string, options?: GetOptions): Promise<V | undefined> {
    const [value] = (await this.#collection.query(options, [field])).values();
    return value === undefined ? undefined : decodeWith(this.#codec, value, field);
  }

  /** Adds to a numeric field and returns the new total, like {@link Counter.add}. */
  async add(field: string, amount = 1, options?: ChangeOptions): Promise<number> {
    const path = this.#collection.path(field);
    const step = { kind: "add", path, amount, isInteger: false } as const;
    const [before] = (await this.#collection.mutate([step], options)).values();
    return (before === undefined ? 0 : (parseNumber(before) ?? Number.NaN)) + amount;
  }

  /** Deletes a field and returns whether it existed. */
  async delete(field: string, options?: ChangeOptions): Promise<boolean> {
    const step = { kind: "remove", path: this.#collection.path(field) } as const;
    return (await this.#collection.mutate([step], options)).size > 0;
  }

  /** Returns all fields and their values. */
  async entries(options?: GetOptions): Promise<Map<string, V>> {
    const visible = await this.#collection.query(options);
    return new Map(
      [...visible].map(([field, value]) => [field, decodeWith(this.#codec, value, field)]),
    );
  }

  /** Expires the whole map after `ttlMs` milliseconds. Without `ttlMs`, it removes the expiry. */
  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}
