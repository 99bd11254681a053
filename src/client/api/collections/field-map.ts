/** The client API of replicated maps, which correspond to Redis hashes. */
import { fromBinary } from "../../../core/base/utf8.ts";
import type { Part } from "../../../core/model/crdt/part.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import { type Codec, decodeWith, encodeWith } from "../../request/codec.ts";
import type { ValueReads } from "../../request/unknown-fields.ts";
import { type CollectionHandle, operandOf } from "./collection-handle.ts";
import type { CollectionPage, OrderOptions, PageOptions } from "./page-options.ts";
import {
  HSET_SIGNATURE,
  HGET_SIGNATURE,
  HDEL_SIGNATURE,
} from "../../../core/commands/signatures.ts";

/**
 * A map from string fields to values. Each field is written independently, so concurrent writes to
 * different fields all take effect. Get one from {@link Bucket.fieldMap}.
 *
 * @example
 * ```ts
 * const user = db.fieldMap("user:7");
 * await user.set("name", "Ada");
 * await user.add("visits", 1);
 * await user.entries(); // Map { "name" => "Ada", "visits" => 1 }
 * ```
 */
export class FieldMap<V, Input = V, Limits = unknown> {
  readonly #collection: CollectionHandle;
  readonly #codec: Codec<V, Input>;
  /** Set in a transaction. */
  readonly #reads: ValueReads | undefined;

  constructor(collection: CollectionHandle, codec: Codec<V, Input>, reads?: ValueReads) {
    this.#collection = collection;
    this.#codec = codec;
    this.#reads = reads;
  }

  /** Sets a field. Of concurrent writes to one field, the newest by the nodes' clocks wins. */
  async set(field: string, value: Input, options?: ChangeOptions & Limits): Promise<void> {
    const encoded =
      this.#reads?.encode(this.#codec, value, field, field) ??
      encodeWith(this.#codec, value, field);
    await this.#collection.mutate(HSET_SIGNATURE, [operandOf(field), encoded.slice()], options);
  }

  /** Returns the value of a field, or undefined if it does not exist. */
  async get(field: string, options?: GetOptions & Limits): Promise<V | undefined> {
    const value = await this.#collection.query(HGET_SIGNATURE, [operandOf(field)], options);
    return value === null ? undefined : this.#decode(field, value);
  }

  /** Adds to a numeric field and returns the new total, like {@link Counter.add}. */
  add(field: string, amount = 1, options?: ChangeOptions & Limits): Promise<number> {
    return this.#collection.add(field, amount, options);
  }

  /** Deletes a field and returns whether it existed. */
  async delete(field: string, options?: ChangeOptions & Limits): Promise<boolean> {
    this.#reads?.unknown.delete(field);
    return (await this.#collection.mutate(HDEL_SIGNATURE, [operandOf(field)], options)) > 0;
  }

  /** Returns all fields and their values. */
  async entries(options?: GetOptions & Limits): Promise<Map<string, V>> {
    return new Map(await this.#collection.collect({}, options, (part) => this.#entry(part)));
  }

  /** Returns the number of fields, which is 0 if the key does not exist. */
  size(options?: GetOptions & Limits): Promise<number> {
    return this.#collection.size(options);
  }

  /** Iterates over the selected fields in order, and reads them a page at a time. */
  scan(
    order: OrderOptions = {},
    options?: GetOptions & Limits,
  ): AsyncGenerator<[field: string, value: V], undefined> {
    return this.#collection.scan(order, options, (part) => this.#entry(part));
  }

  /** Returns one page of fields, and a cursor for the next one. */
  page(
    selector: PageOptions = {},
    options?: GetOptions & Limits,
  ): Promise<CollectionPage<[field: string, value: V]>> {
    return this.#collection.pageOf(selector, options, (part) => this.#entry(part));
  }

  #entry([name, value]: Part): [field: string, value: V] {
    const field = fromBinary(name);
    return [field, this.#decode(field, value)];
  }

  #decode(field: string, value: Uint8Array): V {
    if (this.#reads === undefined) return decodeWith(this.#codec, value, field);
    return this.#reads.decode(this.#codec, [value], field, field)[0]!;
  }
}
