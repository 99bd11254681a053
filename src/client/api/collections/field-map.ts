/**
 * Fields with values, each of which is changed without the others: two who set different fields at
 * the same time have both set theirs.
 *
 *     const user = db.map("user:7");
 *     await user.set("name", "Ada");
 *     await user.add("visits", 1);            a field can be counted at
 *     await user.entries();                   Map { "name" => "Ada", "visits" => 1 }
 */
import { numberIn } from "../../../core/model/causality/count.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { Codec } from "../../request/codec.ts";
import { decodeWith, encodeWith } from "../../request/codec.ts";
import type { Parts } from "./parts.ts";

export class FieldMap<V> {
  readonly #parts: Parts;
  readonly #codec: Codec<V>;

  constructor(parts: Parts, codec: Codec<V>) {
    this.#parts = parts;
    this.#codec = codec;
  }

  async set(field: string, value: V, options?: ChangeOptions): Promise<void> {
    const encoded = encodeWith(this.#codec, value, field);
    const path = this.#parts.path(field);
    await this.#parts.change([{ kind: "put", path, value: encoded, when: "always" }], options);
  }

  async get(field: string, options?: GetOptions): Promise<V | undefined> {
    const [value] = (await this.#parts.look(options, [field])).values();
    return value === undefined ? undefined : decodeWith(this.#codec, value, field);
  }

  /** Answers what it has come to, as a counter does. */
  async add(field: string, amount = 1, options?: ChangeOptions): Promise<number> {
    const path = this.#parts.path(field);
    const step = { kind: "add", path, amount, isWhole: false } as const;
    const [before] = (await this.#parts.change([step], options)).values();
    return (before === undefined ? 0 : (numberIn(before) ?? Number.NaN)) + amount;
  }

  /** Whether it was there. */
  async delete(field: string, options?: ChangeOptions): Promise<boolean> {
    const step = { kind: "remove", path: this.#parts.path(field) } as const;
    return (await this.#parts.change([step], options)).size > 0;
  }

  async entries(options?: GetOptions): Promise<Map<string, V>> {
    const shown = await this.#parts.look(options);
    return new Map(
      [...shown].map(([field, value]) => [field, decodeWith(this.#codec, value, field)]),
    );
  }

  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#parts.expire(ttlMs, options);
  }
}
