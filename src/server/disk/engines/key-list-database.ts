/**
 * Adapts an `EngineDatabase` to `NativeDatabase`. Each commit is one write. Key ranges are read
 * only at startup and to repair a damaged list entry.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { isOrdered, type Key, prefixBounds } from "../../../core/model/ring/key.ts";
import { DAMAGED } from "../../../core/storage/engine.ts";
import { OrderedKeys } from "../../../core/storage/ordered-keys.ts";
import { errorMessage } from "../directory-error.ts";
import {
  listPrefix,
  listUpperBound,
  decodeIndex,
  parseListEntryKey,
  isRowKey,
  parseIndexEntryKey,
} from "./key-list-keys.ts";
import { partitionOf, partitionPrefix } from "./partition-prefix.ts";
import { type NativeDatabase, type CommitBatch, REMOVED } from "./group-committer.ts";
import type { EngineDirectory } from "./engine-directory.ts";
import { rowLength, verifyChecksum } from "./row-checksum.ts";
import { type OpenedTotals, openTotals, TOTALS_KEY } from "./engine-totals.ts";
import type { EngineChange, EngineDatabase } from "./storage-engine.ts";

/** Sorts after every database key. */
const KEY_UPPER_BOUND = "\xff\xff\xff";
const PAGE_KEYS = 1_000;

export class KeyListDatabase implements NativeDatabase {
  readonly #database: EngineDatabase;
  readonly #directory: EngineDirectory;
  /** Whether a commit syncs the directory. */
  readonly #isSynced: boolean;
  readonly #pendingPages: Set<Promise<unknown>> = new Set();
  #closing: Promise<void> | undefined = undefined;

  constructor(database: EngineDatabase, directory: EngineDirectory, isSynced: boolean) {
    this.#database = database;
    this.#directory = directory;
    this.#isSynced = isSynced;
  }

  read(dbKey: string): Uint8Array | undefined {
    if (this.#closing !== undefined) throw new Error("the database is closed");
    const stored = this.#database.get(bytesOf(dbKey));
    if (stored === undefined || stored instanceof Uint8Array) return stored;
    throw new TypeError("get must synchronously return a Uint8Array or undefined");
  }

  async commit(batch: CommitBatch): Promise<void> {
    const changes = Array.from(batch, ([dbKey, value]): EngineChange => {
      const key = bytesOf(dbKey);
      return value === REMOVED ? { type: "del", key } : { type: "put", key, value };
    });
    await this.#database.write(changes);
    if (this.#isSynced) await this.#directory.sync();
  }

  /** Yields the length of every key list, by seeking to the end of each. */
  async *listLengths(): AsyncGenerator<[partition: number, keyspace: string, length: number]> {
    for (let last = await this.#lastBefore(KEY_UPPER_BOUND); last !== undefined;) {
      const partition = partitionOf(last);
      const entry = parseListEntryKey(last);
      if (entry !== undefined) yield [partition, entry.keyspace, entry.index + 1];
      last = await this.#lastBefore(
        entry === undefined ? listUpperBound(partition) : listPrefix(partition, entry.keyspace),
      );
    }
  }

  /** Reads the keys of the ordered keyspaces, and no others. */
  async orderedKeys({ keyspaces }: OpenedTotals): Promise<OrderedKeys<true>> {
    const ordered = new OrderedKeys<true>();
    for (const { partition, name } of keyspaces.totals) {
      if (!isOrdered(name)) continue;
      const prefix = partitionPrefix(partition);
      const { from, to } = prefixBounds(prefix + name);
      for await (const dbKey of this.#keys(from, to)) {
        ordered.add(partition, dbKey.slice(prefix.length) as Key, true);
      }
    }
    return ordered;
  }

  /**
   * Finds a key that has this index and passes `isMatch`, by scanning the index entries of a
   * keyspace. Resolves to undefined if there is none, and rejects if that cannot be determined.
   */
  async keyAt(
    partition: number,
    keyspace: string,
    index: number,
    isMatch: (key: Key) => boolean,
  ): Promise<Key | undefined> {
    let problem: Error | undefined = undefined;
    const { from, to } = prefixBounds(listUpperBound(partition) + keyspace);
    for await (const dbKey of this.#keys(from, to)) {
      try {
        const bytes = verifyChecksum(this.read(dbKey));
        if (bytes === DAMAGED) throw new Error("an index entry is damaged too");
        const key = parseIndexEntryKey(dbKey);
        if (bytes !== undefined && decodeIndex(bytes) === index && isMatch(key)) return key;
      } catch (error) {
        // The unreadable entry may belong to another key, so the search continues.
        problem ??= new Error(errorMessage(error));
      }
    }
    if (problem !== undefined) throw problem;
    return undefined;
  }

  totals(): Promise<OpenedTotals> {
    return openTotals(
      (dbKey) => this.read(dbKey),
      async (visit) => {
        for await (const dbKey of this.#keys(TOTALS_KEY, KEY_UPPER_BOUND)) {
          const stored = isRowKey(dbKey) ? this.read(dbKey) : undefined;
          if (stored === undefined) continue;
          const key = dbKey.slice(2);
          visit(partitionOf(dbKey), key, key.length + rowLength(stored));
        }
      },
    );
  }

  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await Promise.allSettled(this.#pendingPages);
    await this.#database.close();
    await this.#directory.sync();
  }

  async #lastBefore(dbKey: string): Promise<string | undefined> {
    return (await this.#page(TOTALS_KEY, dbKey, true, 1))[0];
  }

  async *#keys(after: string, before: string): AsyncGenerator<string, void> {
    for (let last: string | undefined = after; last !== undefined;) {
      const page: readonly string[] = await this.#page(last, before, false, PAGE_KEYS);
      yield* page;
      last = page.at(-1);
    }
  }

  /** Rejects a key outside the range, because the callers would otherwise loop forever. */
  async #page(gt: string, lt: string, reverse: boolean, limit: number): Promise<string[]> {
    if (this.#closing !== undefined) throw new Error("the database is closed");
    const range = { gt: bytesOf(gt), lt: bytesOf(lt), reverse, limit };
    const pending = Promise.resolve(this.#database.keys(range));
    this.#pendingPages.add(pending);
    const keys = await pending.finally(() => this.#pendingPages.delete(pending));
    const dbKeys = keys.map((key) => decodeBinaryString(key, 0, key.length));
    if (dbKeys.every((dbKey) => dbKey > gt && dbKey < lt)) return dbKeys;
    throw new RangeError("keys returned a key outside the range");
  }
}

function bytesOf(dbKey: string): Uint8Array {
  return Buffer.from(dbKey, "latin1");
}
