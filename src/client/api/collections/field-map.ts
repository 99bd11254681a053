/**
 * Fields with values, each of which is changed without the others: two who set different fields at
 * the same time have both set theirs.
 *
 *     const user = db.map("user:7");
 *     await user.set("name", "Ada");
 *     await user.add("visits", 1);            a field can be counted at
 *     await user.entries();                   Map { "name" => "Ada", "visits" => 1 }
 */
import { parseNumber } from "../../../core/model/causality/counter.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { Codec } from "../../request/codec.ts";
import { decodeWith, encodeWith } from "../../request/codec.ts";
import type { CollectionHandle } from "./collection-handle.ts";

export class FieldMap<V> {
  readonly #collection: CollectionHandle;
  readonly #codec: Codec<V>;

  constructor(collection: CollectionHandle, codec: Codec<V>) {
    this.#collection = collection;
    this.#codec = codec;
  }

  async set(field: string, value: V, options?: ChangeOptions): Promise<void> {
    const encoded = encodeWith(this.#codec, value, field);
    const path = this.#collection.path(field);
    await this.#collection.mutate([{ kind: "put", path, value: encoded, when: "always" }], options);
  }

  async get(field: string, options?: GetOptions): Promise<V | undefined> {
    const [value] = (await this.#collection.query(options, [field])).values();
    return value === undefined ? undefined : decodeWith(this.#codec, value, field);
  }

  /** Answers what it has come to, as a counter does. */
  async add(field: string, amount = 1, options?: ChangeOptions): Promise<number> {
    const path = this.#collection.path(field);
    const step = { kind: "add", path, amount, isInteger: false } as const;
    const [before] = (await this.#collection.mutate([step], options)).values();
    return (before === undefined ? 0 : (parseNumber(before) ?? Number.NaN)) + amount;
  }

  /** Whether it was there. */
  async delete(field: string, options?: ChangeOptions): Promise<boolean> {
    const step = { kind: "remove", path: this.#collection.path(field) } as const;
    return (await this.#collection.mutate([step], options)).size > 0;
  }

  async entries(options?: GetOptions): Promise<Map<string, V>> {
    const visible = await this.#collection.query(options);
    return new Map(
      [...visible].map(([field, value]) => [field, decodeWith(this.#codec, value, field)]),
    );
  }

  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}
