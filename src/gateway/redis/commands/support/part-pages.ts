/**
 * Reads and pops any number of parts of a collection, with one request for each page. The event
 * loop runs between pages, so a command on a million members does not delay other clients.
 *
 * One page is a snapshot, but several pages are not.
 */
import { randomInt } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import { BTree } from "../../../../core/base/b-tree.ts";
import type { Part } from "../../../../core/model/crdt/answer.ts";
import { type DataType, partPath } from "../../../../core/model/crdt/data-type.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { PAGE_PARTS_MAX } from "../../../../core/model/crdt/run-query.ts";
import type { PartRange, Selection } from "../../../../core/model/crdt/selection.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { RedisError } from "../../resp/redis-error.ts";
import { REPLY_BYTES_MAX } from "../../resp/reply-size.ts";
import { KeySnapshot, mutationRequest, selectionRequest } from "../../session/key-snapshot.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { restOfRange } from "../../../../client/api/collections/range-pages.ts";
import type { Task } from "../../session/task.ts";

/** Between its pages, it yields the promises for which its reader must wait, as a `Task` does. */
export type Pages<Item = Part> = Generator<readonly Item[] | Promise<void>, void, void>;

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
  *all(): Pages {
    // A part can be in two rows, or be removed from one and added to another between two pages.
    const seen = new BTree<undefined>();
    for (let cursor = 0; ; yield* this.#keyspace.pause()) {
      const page = yield* this.select({ kind: "page", cursor, count: PAGE_PARTS_MAX });
      const parts = [...page.parts(this.#dataType)];
      const isOnlyPage = cursor === 0 && page.summary.cursor === 0;
      yield isOnlyPage ? parts : parts.filter(([name]) => seen.set(name, undefined));
      cursor = page.summary.cursor;
      if (cursor === 0) return;
    }
  }

  range(range: PartRange): Pages {
    return this.mapRange(range, (parts) => parts);
  }

  /** Yields at least one page. `convert` also receives the size of the collection. */
  *mapRange<Item>(
    first: PartRange,
    convert: (parts: readonly Part[], size: number) => readonly Item[],
  ): Pages<Item> {
    for (let range: PartRange | undefined = first; ; yield* this.#keyspace.pause()) {
      const page: KeySnapshot = yield* this.select({ kind: "range", range });
      const parts = page.ordered;
      yield convert(parts, page.summary.size);
      range = restOfRange(range, parts, page.summary);
      if (range === undefined) return;
    }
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
  *pop(from: "first" | "last" | "random", count: number): Pages {
    const reverse = from === "last";
    const popped = new BTree<undefined>();
    let bytes = 0;
    let size = 0;
    for (let left = count; ; yield* this.#keyspace.pause()) {
      const range: PartRange = { by: "rank", start: 0, stop: -1, reverse, limit: left };
      const select: Selection = from === "random" ? sampleOf(left) : { kind: "range", range };
      const isFirst = left === count;
      let selected: readonly Part[] = [];
      let before: KeySnapshot;
      try {
        if (!isFirst) selected = (yield* this.select(select)).ordered;
        if (!isFirst && selected.length === 0) return;
        before = yield* this.#mutate(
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
      const parts = before.ordered;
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

  *select(selection: Selection): Task<KeySnapshot> {
    const request = selectionRequest(this.#key, this.#dataType, selection);
    return new KeySnapshot(yield* this.#keyspace.send(request));
  }

  *#mutate(steps: readonly MutationStep[]): Task<KeySnapshot> {
    const request = mutationRequest(this.#key, this.#dataType, steps);
    return new KeySnapshot(yield* this.#keyspace.send(request));
  }

  *#distinct(count: number): Pages {
    const seen = new BTree<undefined>();
    for (; ; yield* this.#keyspace.pause()) {
      const { pool, size } = yield* this.#sample(count - seen.size);
      const wanted = Math.min(count, size);
      if (seen.size === 0 && pool.length < wanted && count > SAMPLED_SHARE_MAX * size) {
        return yield* this.#shareOf(wanted, size);
      }
      yield pool.filter(([name]) => seen.set(name, undefined));
      if (seen.size >= wanted) return;
    }
  }

  /** Reads all `size` parts, and keeps each with the probability that results in `count`. */
  *#shareOf(count: number, size: number): Pages {
    let [wanted, left] = [count, size];
    for (const next of this.all()) {
      const page = yield* loaded(next);
      const kept: Part[] = [];
      for (const part of page) {
        if (Math.random() * Math.max(1, left--) < wanted - kept.length) kept.push(part);
      }
      yield kept;
      wanted -= kept.length;
    }
  }

  /** A draw repeats each earlier one with probability 1 / size, or else takes a new part. */
  *#withRepeats(count: number): Pages {
    for (let left = count; left > 0; yield* this.#keyspace.pause()) {
      const { pool, size } = yield* this.#sample(left);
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
  *#sample(count: number): Task<{ pool: readonly Part[]; size: number }> {
    const sample = yield* this.select(sampleOf(count));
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
export function* inPages<Item>(items: Iterable<Item>): Pages<Item> {
  let page: Item[] = [];
  for (const item of items) {
    if (page.length === PAGE_PARTS_MAX) {
      yield page;
      page = [];
      yield nextTurn();
    }
    page.push(item);
  }
  yield page;
}

export function* mapPages<From, To>(pages: Pages<From>, convert: (item: From) => To): Pages<To> {
  for (const page of pages) yield page instanceof Promise ? page : page.map(convert);
}

/** Returns an element of `Pages` if it is a page. Otherwise it waits, and returns no items. */
export function* loaded<Item>(next: readonly Item[] | Promise<void>): Task<readonly Item[]> {
  if (!(next instanceof Promise)) return next;
  yield next;
  return [];
}

export function* firstOf<Item>(pages: Pages<Item>): Task<Item | undefined> {
  for (const page of pages) {
    if (page instanceof Promise) yield page;
    else if (page.length > 0) return page[0];
  }
  return undefined;
}

export function* allOf<Item>(pages: Pages<Item>): Task<readonly Item[]> {
  const items: Item[] = [];
  for (const next of pages) items.push(...(yield* loaded(next)));
  return items;
}
