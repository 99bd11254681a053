/**
 * Members with scores, in the order of these: a leaderboard.
 *
 *     await db.sortedSet("points").add("ada", 3);
 *     await db.sortedSet("points").entries({ limit: 10, reverse: true });       [["ada", 3]]
 *
 * Of scores that are set at the same time the newest counts; what is added to them is added.
 */
import { encodeNumber, parseNumber } from "../../../core/model/causality/counter.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import type { CollectionHandle } from "./collection-handle.ts";

export interface OrderOptions {
  /** Highest first. */
  readonly reverse?: boolean;
  readonly limit?: number;
}

export class SortedSet {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  async set(member: string, score: number, options?: ChangeOptions): Promise<void> {
    if (!Number.isFinite(score)) {
      throw new GrammeError("INVALID_ARGUMENT", `a score must be a finite number, got ${score}`);
    }
    const path = this.#collection.path(member);
    const value = encodeNumber(score);
    await this.#collection.mutate([{ kind: "put", path, value, when: "always" }], options);
  }

  /** Answers the score that it has come to, as a counter does. */
  async add(member: string, amount: number, options?: ChangeOptions): Promise<number> {
    const path = this.#collection.path(member);
    const step = { kind: "add", path, amount, isInteger: false } as const;
    const [before] = (await this.#collection.mutate([step], options)).values();
    return (before === undefined ? 0 : decodeScore(before)) + amount;
  }

  async score(member: string, options?: GetOptions): Promise<number | undefined> {
    const [value] = (await this.#collection.query(options, [member])).values();
    return value === undefined ? undefined : decodeScore(value);
  }

  /** Whether it was there. */
  async delete(member: string, options?: ChangeOptions): Promise<boolean> {
    const step = { kind: "remove", path: this.#collection.path(member) } as const;
    return (await this.#collection.mutate([step], options)).size > 0;
  }

  /** Lowest first; members with one score in the order of their texts. */
  async entries(
    { reverse = false, limit }: OrderOptions = {},
    options?: GetOptions,
  ): Promise<[member: string, score: number][]> {
    const visible = await this.#collection.query(options);
    const entries = [...visible].map(([member, value]): [string, number] => [
      member,
      decodeScore(value),
    ]);
    entries.sort(([name, score], [other, others]) => {
      return score - others || (name < other ? -1 : 1);
    });
    if (reverse) entries.reverse();
    return entries.slice(0, limit);
  }

  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}

function decodeScore(value: Uint8Array): number {
  return parseNumber(value) ?? 0;
}
