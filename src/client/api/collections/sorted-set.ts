/** The client API of replicated sorted sets. Members are stored unordered and sorted here. */
import { encodeNumber, parseNumber } from "../../../core/model/causality/counter.ts";
import {
  type ChangeOptions,
  checkNames,
  type GetOptions,
  invalidOption,
} from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import type { CollectionHandle } from "./collection-handle.ts";

/** Selects the order and number of results of {@link SortedSet.entries}. */
export interface OrderOptions {
  /** Returns the highest scores first. The default is false. */
  readonly reverse?: boolean;
  /** The number of entries to skip. The default is 0. */
  readonly offset?: number;
  /** The maximum number of entries to return. The default is all. */
  readonly limit?: number;
}

const ORDER_OPTIONS: ReadonlySet<string> = new Set<keyof OrderOptions>([
  "reverse",
  "offset",
  "limit",
]);

/**
 * A set of strings ordered by score, such as a leaderboard. Of concurrently set scores the newest
 * wins, and concurrent increments all count. Get one from {@link Bucket.sortedSet}.
 *
 * @example
 * ```ts
 * await db.sortedSet("points").add("ada", 3);
 * await db.sortedSet("points").entries({ limit: 10, reverse: true }); // [["ada", 3]]
 * ```
 */
export class SortedSet {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /** Sets a member's score, which must be finite, and adds the member if necessary. */
  async set(member: string, score: number, options?: ChangeOptions): Promise<void> {
    if (!Number.isFinite(score)) {
      throw new GrammeError("INVALID_ARGUMENT", `a score must be a finite number, got ${score}`);
    }
    const path = this.#collection.path(member);
    const value = encodeNumber(score);
    await this.#collection.mutate([{ kind: "put", path, value, when: "always" }], options);
  }

  /** Adds to a member's score and returns the new score, like {@link Counter.add}. */
  async add(member: string, amount: number, options?: ChangeOptions): Promise<number> {
    const path = this.#collection.path(member);
    const step = { kind: "add", path, amount, isInteger: false } as const;
    const [before] = (await this.#collection.mutate([step], options)).values();
    return (before === undefined ? 0 : decodeScore(before)) + amount;
  }

  /** Returns a member's score, or undefined if it is not a member. */
  async score(member: string, options?: GetOptions): Promise<number | undefined> {
    const [value] = (await this.#collection.query(options, [member])).values();
    return value === undefined ? undefined : decodeScore(value);
  }

  /** Deletes a member and returns whether it existed. */
  async delete(member: string, options?: ChangeOptions): Promise<boolean> {
    const step = { kind: "remove", path: this.#collection.path(member) } as const;
    return (await this.#collection.mutate([step], options)).size > 0;
  }

  /**
   * Returns members and scores, lowest score first, with ties ordered by member. It reads the whole
   * set, even with a `limit`.
   */
  async entries(
    order: OrderOptions = {},
    options?: GetOptions,
  ): Promise<[member: string, score: number][]> {
    checkOrder(order);
    const { reverse = false, offset = 0, limit = Infinity } = order;
    const visible = await this.#collection.query(options);
    const entries = [...visible].map(([member, value]): [string, number] => [
      member,
      decodeScore(value),
    ]);
    entries.sort(([memberA, scoreA], [memberB, scoreB]) => {
      return scoreA - scoreB || (memberA < memberB ? -1 : 1);
    });
    if (reverse) entries.reverse();
    return entries.slice(offset, offset + limit);
  }

  /** Expires the whole set after `ttlMs` milliseconds. Without `ttlMs`, it removes the expiry. */
  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}

function checkOrder(order: OrderOptions): void {
  checkNames("the order of entries", order, ORDER_OPTIONS);
  const { reverse = false, offset = 0, limit = 0 } = order;
  if (typeof reverse !== "boolean") throw invalidOption("reverse", "true or false", reverse);
  for (const [name, count] of Object.entries({ offset, limit })) {
    if (!Number.isInteger(count) || count < 0) {
      throw invalidOption(name, "an integer from 0", count);
    }
  }
}

function decodeScore(value: Uint8Array): number {
  return parseNumber(value) ?? 0;
}
