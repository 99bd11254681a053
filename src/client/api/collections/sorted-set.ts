/**
 * Members with scores, in the order of these: a leaderboard.
 *
 *     await db.sortedSet("points").add("ada", 3);
 *     await db.sortedSet("points").entries({ limit: 10, reverse: true });       [["ada", 3]]
 *
 * Of scores that are set at the same time the newest counts; what is added to them is added.
 */
import { digitsOf, numberIn } from "../../../core/model/causality/count.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import type { Parts } from "./parts.ts";

export interface OrderOptions {
  /** Highest first. */
  readonly reverse?: boolean;
  readonly limit?: number;
}

export class SortedSet {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  async set(member: string, score: number, options?: ChangeOptions): Promise<void> {
    if (!Number.isFinite(score)) {
      throw new GrammeError("INVALID_ARGUMENT", `a score must be a finite number, got ${score}`);
    }
    const path = this.#parts.path(member);
    const value = digitsOf(score);
    await this.#parts.change([{ kind: "put", path, value, when: "always" }], options);
  }

  /** Answers the score that it has come to, as a counter does. */
  async add(member: string, amount: number, options?: ChangeOptions): Promise<number> {
    const path = this.#parts.path(member);
    const step = { kind: "add", path, amount, isWhole: false } as const;
    const [before] = (await this.#parts.change([step], options)).values();
    return (before === undefined ? 0 : scoreIn(before)) + amount;
  }

  async score(member: string, options?: GetOptions): Promise<number | undefined> {
    const [value] = (await this.#parts.look(options, [member])).values();
    return value === undefined ? undefined : scoreIn(value);
  }

  /** Whether it was there. */
  async delete(member: string, options?: ChangeOptions): Promise<boolean> {
    const step = { kind: "remove", path: this.#parts.path(member) } as const;
    return (await this.#parts.change([step], options)).size > 0;
  }

  /** Lowest first; members with one score in the order of their texts. */
  async entries(
    { reverse = false, limit }: OrderOptions = {},
    options?: GetOptions,
  ): Promise<[member: string, score: number][]> {
    const shown = await this.#parts.look(options);
    const entries = [...shown].map(([member, value]): [string, number] => [member, scoreIn(value)]);
    entries.sort(([name, score], [other, others]) => {
      return score - others || (name < other ? -1 : 1);
    });
    if (reverse) entries.reverse();
    return entries.slice(0, limit);
  }

  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#parts.expire(ttlMs, options);
  }
}

function scoreIn(value: Uint8Array): number {
  return numberIn(value) ?? 0;
}
