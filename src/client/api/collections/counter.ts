/**
 * A number that many add to at the same time, and none of it is lost.
 *
 *     await db.counter("visits").add();            1
 *     await db.counter("visits").add(10);          11
 *
 * `add` answers what its coordinator has come to. As long as the home of the key is there that is a
 * number which nobody else gets; while owners cannot reach each other two may get the same one.
 */
import { numberIn } from "../../../core/model/causality/count.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { Parts } from "./parts.ts";

export class Counter {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Also what is below zero, and what is no integer. */
  async add(amount = 1, options?: ChangeOptions): Promise<number> {
    const step = { kind: "add", path: "", amount, isWhole: false } as const;
    return shownIn(await this.#parts.change([step], options)) + amount;
  }

  /** 0 where nobody has counted. */
  async value(options?: GetOptions): Promise<number> {
    return shownIn(await this.#parts.look(options));
  }

  /** Back to 0: what others add at the same time stays. */
  async reset(options?: ChangeOptions): Promise<void> {
    await this.#parts.change([{ kind: "clear" }], options);
  }

  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#parts.expire(ttlMs, options);
  }
}

function shownIn(shown: ReadonlyMap<string, Uint8Array>): number {
  const digits = shown.get("");
  return digits === undefined ? 0 : (numberIn(digits) ?? Number.NaN);
}
