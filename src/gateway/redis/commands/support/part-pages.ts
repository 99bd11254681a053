/**
 * Reads and pops any number of parts of a collection, with one request for each page. The event
 * loop runs between pages, so a command on a million members does not delay other clients.
 *
 * One page is a snapshot, but several pages are not.
 */
import { randomInt } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { readRange } from "../../../../client/api/collections/read-pages.ts";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import { BTree } from "../../../../core/base/b-tree.ts";
import { PAGE_PARTS_MAX } from "../../../../core/model/crdt/answer-query.ts";
import { type DataType, partPath } from "../../../../core/model/crdt/data-type.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import type { PartRange, Selection } from "../../../../core/model/crdt/selection.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { clientRequest } from "../../../../core/protocol/requests.ts";
import { RedisError } from "../../resp/redis-error.ts";
import { REPLY_BYTES_MAX } from "../../resp/reply-size.ts";
import {
  KeySnapshot,
  mutationRequest,
  type Part,
  selectionRequest,
} from "../../session/key-snapshot.ts";
import type { Keyspace } from "../../session/keyspace.ts";

export type Pages<Item = Part> = AsyncIterable<readonly Item[]>;

/** A pop stops at this size, which leaves room in the reply for its last page. */
const POPPED_BYTES_MAX = REPLY_BYTES_MAX * 0.75;
/** The most that a part adds to a reply besides its name and value. */
const PART_OVERHEAD_BYTES = 64;
const REPEATS_MAX = 1_000_000;
/** Above this share of a collection, repeated samples would mostly return known parts. */
const SAMPLED_SHARE_MAX = 0.25;

export class PartPages {
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  readonly #dataType: DataType;

  constructor(keyspace: Keyspace, key: Key, dataType: DataType) {
    this.#keyspace = keyspace;
    this.#key = key;
    this.#dataType = dataType;
  }

  /** Yields each part once, in the order of the rows, which is the cheapest order to read. */
  async *all(): Pages {
    // A part can be in two rows, or be removed from one and added to another between two pages.
    const seen = new BTree<undefined>();
    for (let cursor = 0; ; await this.#keyspace.pause()) {
      const page = await this.select({ kind: "page", cursor, count: PAGE_PARTS_MAX });
      const parts = [...page.parts(this.#dataType)];
      const isOnlyPage = cursor === 0 && page.summary.cursor === 0;
      yield isOnlyPage ? parts : parts.filter(([name]) => seen.set(name, undefined));
      cursor = page.summary.cursor;
      if (cursor === 0) return;
    }
  }

  async *range(range: PartRange): Pages {
    for await (const { parts } of this.rangeWithSummary(range)) yield parts;
  }

  rangeWithSummary(range: PartRange): ReturnType<typeof readRange> {
    let isFirst = true;
    const send: Parameters<typeof readRange>[0] = async (value) => {
      if (!isFirst) await this.#keyspace.pause();
      isFirst = false;
      return this.#keyspace.send(clientRequest({ operation: "query", key: this.#key, value }));
    };
    return readRange(send, this.#dataType, range);
  }

  /**
   * Yields random parts. A positive count yields up to that many distinct parts. A negative count
   * yields exactly `-count` parts, which may repeat.
   */
  random(count: number): Pages {
    // Redis's text. A negative count allows repeats, so only this limit bounds the reply's length.
    if (count < -REPEATS_MAX) throw new RedisError("ERR value is out of range");
    return count < 0 ? this.#withRepeats(-count) : this.#distinct(count);
  }

  /**
   * Removes and yields up to `count` parts. It yields no page if the collection is empty, and stops
   * early if a later page fails or might not fit in the reply.
   *
   * An error reply would lose the parts of earlier pages. Later pages are therefore read before
   * they are removed, so that they can be returned even if the outcome of the removal is unknown.
   */
  async *pop(from: "first" | "last" | "random", count: number): Pages {
    const reverse = from === "last";
    const popped = new BTree<undefined>();
    let bytes = 0;
    let size = 0;
    for (let left = count; ; await this.#keyspace.pause()) {
      const range: PartRange = { by: "rank", start: 0, stop: -1, reverse, limit: left };
      const select: Selection = from === "random" ? sampleOf(left) : { kind: "range", range };
      const isFirst = left === count;
      let selected: readonly Part[] = [];
      let before: KeySnapshot;
      try {
        if (!isFirst) selected = (await this.select(select)).ordered(this.#dataType, range);
        if (!isFirst && selected.length === 0) return;
        before = await this.#mutate(
          isFirst
            ? [{ kind: "pop", select }]
            : selected.map(([name]) => ({ kind: "remove", path: partPath(this.#dataType, name) })),
        );
      } catch (error) {
        if (isFirst || !GrammeError.is(error)) throw error;
        // A stale replica may have selected parts of earlier pages.
        if (error.code === "OUTCOME_UNKNOWN") yield selected.filter(([name]) => !popped.has(name));
        return;
      }
      if (before.summary.size === 0) return;
      const parts = before.ordered(this.#dataType, range);
      // Nobody else has taken the selected parts, so a stale replica has returned them.
      if (parts.length === 0 && before.summary.size === size) return;
      size = before.summary.size;
      yield parts;
      left -= parts.length;
      if (left === 0 || parts.length >= before.summary.size) return;
      for (const [name, value] of parts) {
        popped.set(name, undefined);
        bytes += name.length + value.length + PART_OVERHEAD_BYTES;
      }
      if (bytes >= POPPED_BYTES_MAX) return;
    }
  }

  async select(selection: Selection): Promise<KeySnapshot> {
    const request = selectionRequest(this.#key, this.#dataType, selection);
    return new KeySnapshot(await this.#keyspace.send(request));
  }

  async #mutate(steps: readonly MutationStep[]): Promise<KeySnapshot> {
    const request = mutationRequest(this.#key, this.#dataType, steps);
    return new KeySnapshot(await this.#keyspace.send(request));
  }

  async *#distinct(count: number): Pages {
    const seen = new BTree<undefined>();
    for (; ; await this.#keyspace.pause()) {
      const { pool, size } = await this.#sample(count - seen.size);
      const wanted = Math.min(count, size);
      if (seen.size === 0 && pool.length < wanted && count > SAMPLED_SHARE_MAX * size) {
        return yield* this.#shareOf(wanted, size);
      }
      yield pool.filter(([name]) => seen.set(name, undefined));
      if (seen.size >= wanted) return;
    }
  }

  /** Reads all `size` parts, and keeps each with the probability that results in `count`. */
  async *#shareOf(count: number, size: number): Pages {
    let [wanted, left] = [count, size];
    for await (const page of this.all()) {
      const kept: Part[] = [];
      for (const part of page) {
        if (Math.random() * Math.max(1, left--) < wanted - kept.length) kept.push(part);
      }
      yield kept;
      wanted -= kept.length;
    }
  }

  /** A draw repeats each earlier one with probability 1 / size, or else takes a new part. */
  async *#withRepeats(count: number): Pages {
    for (let left = count; left > 0; await this.#keyspace.pause()) {
      const { pool, size } = await this.#sample(left);
      if (pool.length === 0) return;
      const length = Math.min(left, pool.length < size ? pool.length : PAGE_PARTS_MAX);
      let used = 0;
      yield Array.from({ length }, () => {
        const at = randomInt(size);
        return pool[at < used ? at : used++]!;
      });
      left -= length;
    }
  }

  /** Returns up to `count` distinct parts in random order, and the size of the collection. */
  async #sample(count: number): Promise<{ pool: readonly Part[]; size: number }> {
    const sample = await this.select(sampleOf(count));
    const pool = [...sample.parts(this.#dataType)];
    for (let at = pool.length - 1; at > 0; at--) {
      const other = randomInt(at + 1);
      [pool[at], pool[other]] = [pool[other]!, pool[at]!];
    }
    return { pool, size: sample.summary.size };
  }
}

function sampleOf(count: number): Selection {
  return { kind: "sample", count, seed: randomInt(2 ** 31) };
}

/** Yields items that are already in memory, and lets the event loop run between pages. */
export async function* inPages<Item>(items: Iterable<Item>): Pages<Item> {
  let page: Item[] = [];
  for (const item of items) {
    if (page.length === PAGE_PARTS_MAX) {
      yield page;
      page = [];
      await nextTurn();
    }
    page.push(item);
  }
  yield page;
}

export async function* mapPages<From, To>(
  pages: Pages<From>,
  convert: (item: From) => To,
): Pages<To> {
  for await (const page of pages) yield page.map(convert);
}

export async function firstOf<Item>(pages: Pages<Item>): Promise<Item | undefined> {
  for await (const page of pages) if (page.length > 0) return page[0];
  return undefined;
}

export async function allOf<Item>(pages: Pages<Item>): Promise<readonly Item[]> {
  const items: Item[] = [];
  for await (const page of pages) items.push(...page);
  return items;
}
