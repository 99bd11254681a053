/** The client API of replicated counters. */
import { parseNumber } from "../../../core/model/causality/counter.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { CollectionHandle } from "./collection-handle.ts";

/**
 * A number that many clients can add to concurrently without losing increments. Get one from
 * {@link Bucket.counter}.
 *
 * @example
 * ```ts
 * await db.counter("visits").add(); // 1
 * await db.counter("visits").add(10); // 11
 * ```
 */
export class Counter {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /**
   * Adds `amount`, which may be negative or fractional, and returns the new total as seen by the
   * coordinator.
   *
   * Concurrent increments return distinct totals while one coordinator serves the key. During a
   * network partition or a failover, two callers may get the same total. A total beyond 2^53 is
   * stored exactly, but returned as the nearest number.
   */
  async add(amount = 1, options?: ChangeOptions): Promise<number> {
    const step = { kind: "add", path: "", amount, arithmetic: "double" } as const;
    return counterValue(await this.#collection.mutate([step], options)) + amount;
  }

  /** Returns the current total, or 0 if the key does not exist. */
  async value(options?: GetOptions): Promise<number> {
    return counterValue(await this.#collection.query(options));
  }

  /** Resets the counter to 0. Concurrent increments are preserved. */
  async reset(options?: ChangeOptions): Promise<void> {
    await this.#collection.mutate([{ kind: "clear" }], options);
  }

  /** Expires the counter after `ttlMs` milliseconds. Without `ttlMs`, it removes the expiry. */
  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}

function counterValue(visible: ReadonlyMap<string, Uint8Array>): number {
  const digits = visible.get("");
  return digits === undefined ? 0 : (parseNumber(digits) ?? Number.NaN);
}
