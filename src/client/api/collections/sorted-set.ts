/** The client API of replicated sorted sets. */
import { fromBinary } from "../../../core/base/utf8.ts";
import { encodeNumber } from "../../../core/model/causality/counter.ts";
import type { Part } from "../../../core/model/crdt/part.ts";
import { scoreOf } from "../../../core/model/crdt/score.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { type CollectionHandle, binaryName, operandOf } from "./collection-handle.ts";
import {
  type CollectionPage,
  ORDER_OPTIONS,
  type OrderOptions,
  type PageOptions,
  rangeOf,
  SCORE_OPTIONS,
  type ScoreRange,
} from "./page-options.ts";
import {
  READ_RANK_SIGNATURE,
  REMOVE_RANGE_SIGNATURE,
  ZADD_SIGNATURE,
  ZREM_SIGNATURE,
  ZSCORE_SIGNATURE,
} from "../../../core/commands/signatures.ts";

type Entry = [member: string, score: number];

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
export class SortedSet<Limits = unknown> {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /** Sets a member's score, which must be finite, and adds the member if necessary. */
  async set(member: string, score: number, options?: ChangeOptions & Limits): Promise<void> {
    if (!Number.isFinite(score)) {
      throw new GrammeError("INVALID_ARGUMENT", `a score must be a finite number, got ${score}`);
    }
    await this.#collection.mutate(
      ZADD_SIGNATURE,
      [encodeNumber(score), operandOf(member)],
      options,
    );
  }

  /** Adds to a member's score and returns the new score, like {@link Counter.add}. */
  add(member: string, amount: number, options?: ChangeOptions & Limits): Promise<number> {
    return this.#collection.add(member, amount, options);
  }

  /** Returns a member's score, or undefined if it is not a member. */
  async score(member: string, options?: GetOptions & Limits): Promise<number | undefined> {
    return (await this.#collection.query(ZSCORE_SIGNATURE, [operandOf(member)], options))?.value;
  }

  /** Deletes a member and returns whether it existed. */
  async delete(member: string, options?: ChangeOptions & Limits): Promise<boolean> {
    return (await this.#collection.mutate(ZREM_SIGNATURE, [operandOf(member)], options)) > 0;
  }

  /** Deletes the members that `entries` would return for a selection, and returns their number. */
  async deleteRange(
    order: OrderOptions & ScoreRange,
    options?: ChangeOptions & Limits,
  ): Promise<number> {
    const range = rangeOf(order, [...ORDER_OPTIONS, ...SCORE_OPTIONS]);
    return this.#collection.mutate(
      REMOVE_RANGE_SIGNATURE,
      { dataType: "sorted-set", range },
      options,
    );
  }

  /**
   * Returns the number of members before this one, or undefined if it is not a member. With
   * `reverse`, the highest score has rank 0.
   */
  async rank(
    member: string,
    order: Pick<OrderOptions, "reverse"> = {},
    options?: GetOptions & Limits,
  ): Promise<number | undefined> {
    const { reverse } = rangeOf(order, ["reverse"]);
    const input = { dataType: "sorted-set", name: binaryName(member) } as const;
    const { rank, summary } = await this.#collection.query(READ_RANK_SIGNATURE, input, options);
    return rank !== undefined && reverse === true ? summary.size - 1 - rank : rank;
  }

  /** Returns the number of members whose score is in a range. */
  async count(scores: ScoreRange, options?: GetOptions & Limits): Promise<number> {
    return this.#collection.count(rangeOf(scores, SCORE_OPTIONS), options);
  }

  /** Returns the selected members and scores, lowest score first, with ties ordered by member. */
  entries(order: OrderOptions & ScoreRange = {}, options?: GetOptions & Limits): Promise<Entry[]> {
    return this.#collection.collect(order, options, entryOf);
  }

  /** Returns the number of members, which is 0 if the key does not exist. */
  size(options?: GetOptions & Limits): Promise<number> {
    return this.#collection.size(options);
  }

  /** Iterates over the selected members in order, and reads them a page at a time. */
  scan(
    order: OrderOptions & ScoreRange = {},
    options?: GetOptions & Limits,
  ): AsyncGenerator<Entry, undefined> {
    return this.#collection.scan(order, options, entryOf);
  }

  /** Returns one page of members, and a cursor for the next one. */
  page(
    selector: PageOptions & ScoreRange = {},
    options?: GetOptions & Limits,
  ): Promise<CollectionPage<Entry>> {
    return this.#collection.pageOf(selector, options, entryOf);
  }
}

function entryOf([name, value]: Part): Entry {
  return [fromBinary(name), scoreOf(value)];
}
