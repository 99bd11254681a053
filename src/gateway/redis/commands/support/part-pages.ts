/**
 * Reads and pops any number of parts of a collection, with one request for each page. Other
 * work can run after each request, so a command on a million members does not delay other clients.
 *
 * One page is a snapshot, but several pages are not.
 */
import { randomInt } from "node:crypto";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import { BTree } from "../../../../core/base/b-tree.ts";
import type { Part } from "../../../../core/model/crdt/part.ts";
import type { DataType } from "../../../../core/model/crdt/data-type.ts";
import { PAGE_PARTS_MAX } from "../../../../core/model/crdt/part-pages.ts";
import type { PartRange } from "../../../../core/model/crdt/part-range.ts";
import type { Key } from "../../../../core/model/keys/key.ts";
import { CommandFailure } from "../../../../core/commands/command-failure.ts";
import { REPLY_BYTES_MAX } from "../../resp/reply-size.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { restOfRange } from "../../../../client/api/collections/range-pages.ts";
import { pause, type Task } from "../../tasks/task.ts";
import type { DataSession } from "../../session/data-session.ts";
import type { FoundParts } from "../../../../core/commands/fields.ts";
import type {
  FoundRange,
  FoundRows,
  PartsWrite,
  Picked,
  StoredParts,
} from "../../../../core/commands/signatures.ts";
import {
  PEEK,
  POP,
  READ_PARTS,
  READ_RANGE,
  READ_ROWS,
  REMOVE_PARTS,
  STORE_PARTS,
} from "../../../../core/commands/parts.ts";
import type { RespReply } from "../../../../core/commands/reply.ts";
import type { StoreCall } from "../../session/command-spec.ts";
import { redisKey } from "../../session/redis-key.ts";

/** Between its pages, it yields the promises for which its reader must wait, as a `Task` does. */
export type Pages<Item = Part> = Generator<readonly Item[] | Promise<void>, void, void>;

type PagingSession = Pick<DataSession, "bucket" | "keyspace" | "notify">;
type PopFrom = "first" | "last" | "random";

/** A pop stops at this size, which leaves room in the reply for its last page. */
const POPPED_BYTES_MAX = REPLY_BYTES_MAX * 0.75;
/** The most that a part adds to a reply besides its name and value. */
const PART_OVERHEAD_BYTES = 64;
const SEARCH_PARTS_FIRST = 4;
const REPEATS_MAX = 1_000_000;
/** Above this share of a collection, repeated samples would mostly return known parts. */
const SAMPLED_SHARE_MAX = 0.25;

export class PartPages {
  readonly key: Key;
  readonly #session: PagingSession;
  readonly #keyspace: Keyspace;
  readonly #dataType: DataType;

  constructor(session: PagingSession, key: Key | Uint8Array, dataType: DataType) {
    this.key = typeof key === "string" ? key : redisKey(session.bucket, key);
    this.#session = session;
    this.#keyspace = session.keyspace;
    this.#dataType = dataType;
  }

  /** Reads the named parts. Without names, it only checks the type and reads the summary. */
  named(names: readonly string[] = []): Task<FoundParts> {
    return this.#keyspace.send(this.key, READ_PARTS, { dataType: this.#dataType, names });
  }

  store(write: Omit<PartsWrite, "dataType">): Task<StoredParts> {
    return this.#keyspace.send(this.key, STORE_PARTS, { dataType: this.#dataType, ...write });
  }

  /** It emits no keyspace event. */
  remove(parts: readonly Part[], ifValue?: Uint8Array): Task<FoundParts> {
    const names = parts.map(([name]) => name);
    return this.#keyspace.send(this.key, REMOVE_PARTS, {
      dataType: this.#dataType,
      names,
      ifValue,
    });
  }

  /** Answers a command that pops one part. */
  popOne(from: PopFrom, format: (part: Part | undefined) => RespReply): RespReply | StoreCall {
    return this.#keyspace.answer(this.key, POP, this.#picked(from, 1), ({ parts }) =>
      format(parts[0]),
    );
  }

  /** Yields each part once, in the order of the rows, which is the cheapest order to read. */
  *all(): Pages {
    // A part can be in two rows, or be removed from one and added to another between two pages.
    const seen = new BTree<undefined>();
    for (let cursor = 0; ;) {
      const page: FoundRows = yield* this.#keyspace.send(this.key, READ_ROWS, {
        dataType: this.#dataType,
        cursor,
      });
      const { parts } = page;
      const isOnlyPage = cursor === 0 && page.cursor === 0;
      yield isOnlyPage ? parts : parts.filter(([name]) => seen.set(name, undefined));
      cursor = page.cursor;
      if (cursor === 0) return;
    }
  }

  range(range: PartRange): Pages {
    return this.mapRange(range, (parts) => parts);
  }

  /** Like `range`, for a reader that stops at a match. Queues have theirs near an end. */
  search(range: PartRange): Pages {
    return this.mapRange(range, (parts) => parts, SEARCH_PARTS_FIRST);
  }

  /** Yields at least one page. `convert` also receives the size of the collection. */
  *mapRange<Item>(
    first: PartRange,
    convert: (parts: readonly Part[], size: number) => readonly Item[],
    firstLimit?: number,
  ): Pages<Item> {
    for (let range: PartRange | undefined = first; ;) {
      const page: FoundRange = yield* this.#keyspace.send(this.key, READ_RANGE, {
        dataType: this.#dataType,
        range:
          range === first && firstLimit !== undefined ? { limit: firstLimit, ...range } : range,
      });
      yield convert(page.parts, page.summary.size);
      range = restOfRange(range, page);
      if (range === undefined) return;
    }
  }

  /**
   * Yields random parts. A positive count yields up to that many distinct parts. A negative count
   * yields exactly `-count` parts, which may repeat.
   */
  random(count: number): Pages {
    // Redis's text. A negative count allows repeats, so only this limit bounds the reply's length.
    if (count < -REPEATS_MAX) throw new CommandFailure("ERR value is out of range");
    return count < 0 ? this.#withRepeats(-count) : this.#distinct(count);
  }

  /**
   * Removes and yields up to `count` parts. It yields no page if the collection is empty, and stops
   * early if a later page fails or might not fit in the reply.
   *
   * An error reply would lose the parts of earlier pages. Later pages are therefore read before
   * they are removed, so that they can be returned even if the outcome of the removal is unknown.
   */
  *pop(from: PopFrom, count: number): Pages {
    const popped = new BTree<undefined>();
    let bytes = 0;
    let size = 0;
    for (let left = count; ;) {
      const picked = this.#picked(from, left);
      const isFirst = left === count;
      let selected: readonly Part[] = [];
      let before: FoundParts;
      try {
        if (!isFirst) selected = (yield* this.#keyspace.send(this.key, PEEK, picked)).parts;
        if (!isFirst && selected.length === 0) return;
        before = yield* isFirst
          ? this.#keyspace.send(this.key, POP, picked)
          : this.remove(selected);
      } catch (error) {
        if (isFirst || !GrammeError.is(error)) throw error;
        // A stale replica may have selected parts of earlier pages.
        if (error.code === "OUTCOME_UNKNOWN") yield selected.filter(([name]) => !popped.has(name));
        return;
      }
      if (before.summary.size === 0) return;
      const { parts } = before;
      // Nobody else has taken the selected parts, so a stale replica has returned them.
      if (parts.length === 0 && before.summary.size === size) return;
      size = before.summary.size;
      if (!isFirst && parts.length >= size) this.#session.notify("g", "del", this.key);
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

  #picked(from: PopFrom, count: number): Picked {
    return { dataType: this.#dataType, from: from === "random" ? randomInt(2 ** 31) : from, count };
  }

  *#distinct(count: number): Pages {
    const seen = new BTree<undefined>();
    for (;;) {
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
    for (let left = count; left > 0;) {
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
    const { parts, summary } = yield* this.#keyspace.send(
      this.key,
      PEEK,
      this.#picked("random", count),
    );
    return { pool: parts, size: summary.size };
  }
}

/** Yields items that are already in memory, and lets other work run between pages. */
export function* inPages<Item>(items: Iterable<Item>): Pages<Item> {
  let page: Item[] = [];
  for (const item of items) {
    if (page.length === PAGE_PARTS_MAX) {
      yield page;
      page = [];
      yield* pause();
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
