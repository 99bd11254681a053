/**
 * A number that many add to at the same time, and none of it is lost.
 *
 *     await db.counter("visits").add();            1
 *     await db.counter("visits").add(10);          11
 *
 * `add` answers what its coordinator has come to. As long as the home of the key is there that is a
 * number which nobody else gets; while owners cannot reach each other two may get the same one.
 */
import { parseNumber } from "../../../core/model/causality/counter.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { CollectionHandle } from "./collection-handle.ts";

export class Counter {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /** Also what is below zero, and what is no integer. */
  async add(amount = 1, options?: ChangeOptions): Promise<number> {
    const step = { kind: "add", path: "", amount, isInteger: false } as const;
    return counterValue(await this.#collection.mutate([step], options)) + amount;
  }

  /** 0 where nobody has counted. */
  async value(options?: GetOptions): Promise<number> {
    return counterValue(await this.#collection.query(options));
  }

  /** Back to 0: what others add at the same time stays. */
  async reset(options?: ChangeOptions): Promise<void> {
    await this.#collection.mutate([{ kind: "clear" }], options);
  }

  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}

function counterValue(visible: ReadonlyMap<string, Uint8Array>): number {
  const digits = visible.get("");
  return digits === undefined ? 0 : (parseNumber(digits) ?? Number.NaN);
}
