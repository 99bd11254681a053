/**
 * The cursors of `SCAN`. A listing continues at a key, but Redis clients need a number, which some
 * of them store as a double.
 *
 *     cursor = hash of the key · (partition count + 1) + section
 *     section = partition of the key, or the partition count if the bucket is grouped
 *
 * The key is the first one of the next page, so a client that deletes the keys that it gets does
 * not affect it. A gateway remembers the keys of its recent cursors, and searches the partition for
 * the key of any other. If that key is gone, the partition is listed again, because Redis allows a
 * scan to repeat keys. A cursor therefore never expires, and works at every gateway. If a
 * bucket move has changed the order of the keys, the scan starts again.
 */
import { createHash } from "node:crypto";
import type { KeyPages, KeyQuery } from "../../../client/scan/key-pages.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { Layout } from "../../../core/model/ring/layout.ts";

/** A cursor, the latest cursor of a listing, or the position of `RANDOMKEY`. */
type StartName = number | "latest" | "random";

interface RememberedStart {
  readonly key: Key;
  /** The number of scans that have got this cursor, and have not used it yet. */
  scans: number;
}

const REMEMBERED_MAX = 1_024;
const SEARCH_KEYS = { first: 32, max: 2_048 };
/** `RANDOMKEY` chooses among this many keys. */
const RANDOM_KEYS = 256;

export class ScanCursors {
  readonly #pages: KeyPages;
  readonly #layout: () => Layout;
  /** The keys at which listings continue, from oldest to newest. */
  readonly #starts: Map<string, RememberedStart> = new Map();

  constructor(pages: KeyPages, layout: () => Layout) {
    this.#pages = pages;
    this.#layout = layout;
  }

  /** Cursor 0 marks both the start and the end. */
  async page(
    query: KeyQuery,
    cursor: number,
    count: number,
  ): Promise<{ readonly keys: readonly Key[]; readonly cursor: number }> {
    const { epoch, partitionCount, catalogue } = this.#layout();
    const section = cursor % (partitionCount + 1);
    const isSharded = catalogue.isSharded(query.bucket);
    const isContinued = cursor !== 0 && isSharded === (section !== partitionCount);
    const within = restricted(query, (each) => !isSharded || each === section);
    const start = isContinued
      ? (this.#take(query, cursor) ?? (await this.#search(within, cursor)))
      : undefined;
    const rest = isContinued && isSharded ? restricted(query, (each) => each >= section) : query;
    const { keys, next } = await this.#pages.page({ ...rest, start, count });
    const hasMoved = this.#layout().catalogue.movedAt(query.bucket) > epoch;
    if (hasMoved) return this.page(query, cursor, count);
    if (next === undefined) return { keys, cursor: 0 };
    const nextCursor = this.#cursorOf(next);
    this.#remember(query, nextCursor, next);
    this.#remember(query, "latest", next);
    return { keys, cursor: nextCursor };
  }

  /** Chooses from the page after that of the previous call, so that it reaches all keys in turn. */
  async randomKey(query: KeyQuery): Promise<Key | undefined> {
    for (const start of new Set([this.#take(query, "random"), undefined])) {
      const { keys, next } = await this.#pages.page({ ...query, start, count: RANDOM_KEYS });
      if (next !== undefined) this.#remember(query, "random", next);
      if (keys.length > 0) return keys[Math.floor(Math.random() * keys.length)];
    }
    return undefined;
  }

  /** If a client takes turns between gateways, its key is soon after the latest one here. */
  async #search(query: KeyQuery, cursor: number): Promise<Key | undefined> {
    for (let start of new Set([this.#take(query, "latest"), undefined])) {
      let count = SEARCH_KEYS.first;
      do {
        const { keys, next } = await this.#pages.page({ ...query, start, count });
        const found = keys.find((key) => this.#cursorOf(key) === cursor);
        if (found !== undefined) return found;
        start = next;
        count = Math.min(2 * count, SEARCH_KEYS.max);
      } while (start !== undefined);
    }
    return undefined;
  }

  #cursorOf(key: Key): number {
    const { partitioner, partitionCount } = this.#layout();
    const isSharded = partitioner.groupPartitionOf(key) === undefined;
    const section = isSharded ? partitioner.of(key) : partitionCount;
    return cursorOf(key, partitionCount, section);
  }

  #remember({ prefix }: KeyQuery, name: StartName, key: Key): void {
    const id = `${name} ${prefix}`;
    const others = typeof name === "number" ? (this.#starts.get(id)?.scans ?? 0) : 0;
    this.#starts.delete(id);
    this.#starts.set(id, { key, scans: others + 1 });
    if (this.#starts.size > REMEMBERED_MAX) this.#starts.delete(this.#starts.keys().next().value!);
  }

  #take({ prefix }: KeyQuery, name: StartName): Key | undefined {
    const id = `${name} ${prefix}`;
    const start = this.#starts.get(id);
    if (start !== undefined && --start.scans === 0) this.#starts.delete(id);
    return start?.key;
  }
}

/** The default section is that of a grouped bucket. */
export function cursorOf(
  key: Key,
  partitionCount: number,
  section: number = partitionCount,
): number {
  const hash = createHash("sha256").update(key, "latin1").digest().readUIntBE(0, 6);
  return (1 + (hash % (2 ** 52 / partitionCount))) * (partitionCount + 1) + section;
}

function restricted(query: KeyQuery, isWanted: (partition: number) => boolean): KeyQuery {
  const { includes } = query;
  return {
    ...query,
    includes: (layout, partition) => isWanted(partition) && includes?.(layout, partition) !== false,
  };
}
