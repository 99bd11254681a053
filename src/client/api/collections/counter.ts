/** The client API of replicated counters. */
import { parseNumber } from "../../../core/model/causality/counter.ts";
import { type ChangeOptions, checkOptions, type GetOptions } from "../../request/call-options.ts";
import type { CollectionHandle } from "./collection-handle.ts";
import { GET_SIGNATURE, GETDEL_SIGNATURE } from "../../../core/commands/signatures.ts";

/** Options for {@link Counter.add}. */
export interface CounterAddOptions extends ChangeOptions {
  /**
   * Makes the counter expire after this many milliseconds, unless it has an expiry already. Later
   * additions therefore do not extend it. The amount and the expiry are one atomic write.
   */
  readonly ttlMs?: number | undefined;
}

/**
 * A number that many clients can add to concurrently without losing increments. Get one from
 * {@link Bucket.counter}.
 *
 * @example
 * ```ts
 * await db.counter("visits").add(); // 1
 * await db.counter("visits").add(10); // 11
 * const isAllowed = (await db.counter(["ada", "logins"]).add(1, { ttlMs: 60_000 })) <= 5;
 * ```
 */
export class Counter<Limits = unknown> {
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
  async add(amount = 1, options?: CounterAddOptions & Limits): Promise<number> {
    const { ttlMs, ...rest } = checkOptions("add", options);
    return this.#collection.add("", amount, rest, ttlMs);
  }

  /** Returns the current total, or 0 if the key does not exist. */
  async value(options?: GetOptions & Limits): Promise<number> {
    const digits = await this.#collection.query(GET_SIGNATURE, [], options);
    return digits === null ? 0 : (parseNumber(digits) ?? Number.NaN);
  }

  /** Resets the counter to 0. Concurrent increments are preserved. */
  async reset(options?: ChangeOptions & Limits): Promise<void> {
    await this.#collection.mutate(GETDEL_SIGNATURE, [], options);
  }
}
