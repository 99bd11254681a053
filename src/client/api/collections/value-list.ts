/** The client API of replicated lists. */
import type { Part } from "../../../core/model/crdt/part.ts";
import { type ChangeOptions, type GetOptions, invalidOption } from "../../request/call-options.ts";
import { type Codec, decodeWith, encodeWith } from "../../request/codec.ts";
import { type CollectionHandle, operandOf } from "./collection-handle.ts";
import type { CollectionPage, OrderOptions, PageOptions } from "./page-options.ts";
import type { RedisSignature } from "../../../core/commands/command.ts";
import {
  POP_SIGNATURE,
  LPUSH_SIGNATURE,
  RPUSH_SIGNATURE,
  LINDEX_SIGNATURE,
  LTRIM_SIGNATURE,
} from "../../../core/commands/signatures.ts";

/** Names the value in the errors of a codec. */
const ELEMENT = "list element";

/**
 * A list of values, such as a queue or a feed. Concurrent pushes all take effect, in the same order
 * on every replica. Get one from {@link Bucket.valueList}.
 *
 * @example
 * ```ts
 * await db.valueList("jobs").push("resize"); // 1
 * await db.valueList("jobs").shift(); // "resize"
 * ```
 */
export class ValueList<V, Input = V, Limits = unknown> {
  readonly #collection: CollectionHandle;
  readonly #codec: Codec<V, Input>;

  constructor(collection: CollectionHandle, codec: Codec<V, Input>) {
    this.#collection = collection;
    this.#codec = codec;
  }

  /** Appends a value and returns the new size. */
  push(value: Input, options?: ChangeOptions & Limits): Promise<number> {
    return this.#push(RPUSH_SIGNATURE, [value], options);
  }

  /** Appends several values in one write and returns the new size. */
  async pushAll(values: readonly Input[], options?: ChangeOptions & Limits): Promise<number> {
    if (!Array.isArray(values)) throw invalidOption("values", "an array", values);
    return this.#push(RPUSH_SIGNATURE, values, options);
  }

  /** Prepends a value and returns the new size. */
  unshift(value: Input, options?: ChangeOptions & Limits): Promise<number> {
    return this.#push(LPUSH_SIGNATURE, [value], options);
  }

  /**
   * Removes and returns the last value, or undefined if the list is empty. During a network
   * partition or a failover, two callers may get the same value.
   */
  pop(options?: ChangeOptions & Limits): Promise<V | undefined> {
    return this.#take("last", options);
  }

  /** Like {@link ValueList.pop}, for the first value. */
  shift(options?: ChangeOptions & Limits): Promise<V | undefined> {
    return this.#take("first", options);
  }

  /** Returns the value at an index. A negative index counts from the end. */
  async at(index: number, options?: GetOptions & Limits): Promise<V | undefined> {
    checkIndex("index", index);
    const value = await this.#collection.query(LINDEX_SIGNATURE, [operandOf(`${index}`)], options);
    return value === null ? undefined : decodeWith(this.#codec, value, ELEMENT);
  }

  /**
   * Keeps only the values that `Array.prototype.slice(start, end)` would return. `trim(-100)` keeps
   * the last 100.
   */
  async trim(start: number, end?: number, options?: ChangeOptions & Limits): Promise<void> {
    checkIndex("start", start);
    if (end !== undefined) checkIndex("end", end);
    // The last index of LTRIM is inclusive, so -1 would keep the rest of the list.
    const kept = end === 0 ? [1, 0] : [start, (end ?? 0) - 1];
    await this.#collection.mutate(LTRIM_SIGNATURE, kept.map(String).map(operandOf), options);
  }

  /** Returns the number of values, which is 0 if the key does not exist. */
  size(options?: GetOptions & Limits): Promise<number> {
    return this.#collection.size(options);
  }

  /** Returns the selected values in order, or all of them. */
  values(order: OrderOptions = {}, options?: GetOptions & Limits): Promise<V[]> {
    return this.#collection.collect(order, options, (part) => this.#decode(part));
  }

  /** Iterates over the selected values, and reads them a page at a time. */
  scan(order: OrderOptions = {}, options?: GetOptions & Limits): AsyncGenerator<V, undefined> {
    return this.#collection.scan(order, options, (part) => this.#decode(part));
  }

  /** Returns one page of values, and a cursor for the next one. */
  page(selector: PageOptions = {}, options?: GetOptions & Limits): Promise<CollectionPage<V>> {
    return this.#collection.pageOf(selector, options, (part) => this.#decode(part));
  }

  async #push(
    command: RedisSignature<number>,
    values: readonly Input[],
    options: ChangeOptions | undefined,
  ): Promise<number> {
    if (values.length === 0) return this.#collection.writeNothing(options);
    const encoded = Array.from(values, (value) => encodeWith(this.#codec, value, ELEMENT).slice());
    return this.#collection.mutate(command, encoded, options);
  }

  async #take(from: "first" | "last", options: ChangeOptions | undefined): Promise<V | undefined> {
    const found = await this.#collection.mutate(
      POP_SIGNATURE,
      { dataType: "list", from, count: 1 },
      options,
    );
    const part = found?.parts[0];
    return part && this.#decode(part);
  }

  #decode([, value]: Part): V {
    return decodeWith(this.#codec, value, ELEMENT);
  }
}

function checkIndex(name: string, index: number): void {
  if (!Number.isSafeInteger(index)) throw invalidOption(name, "an integer", index);
}
