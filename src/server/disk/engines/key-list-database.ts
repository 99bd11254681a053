/**
 * Adapts an `EngineDatabase` to `NativeDatabase`. Each commit is one write. Key ranges are read
 * only at startup and to repair a damaged list entry.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { DAMAGED, type EngineStats } from "../../../core/storage/engine.ts";
import { errorMessage } from "../directory-error.ts";
import {
  indexUpperBound,
  listUpperBound,
  decodeIndex,
  parseListEntryKey,
  isRowKey,
  parseIndexEntryKey,
} from "./key-list-keys.ts";
import { partitionPrefix } from "./partition-prefix.ts";
import { type NativeDatabase, type CommitBatch, REMOVED } from "./group-committer.ts";
import type { EngineDirectory } from "./engine-directory.ts";
import { rowLength, verifyChecksum } from "./row-checksum.ts";
import { newMark, type EngineTotals, TOTALS_KEY, decodeTotals } from "./engine-totals.ts";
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

  /** Returns the length of each partition's key list, by seeking to the end of each list. */
  async listLengths(): Promise<number[]> {
    const listLengths: number[] = [];
    for (let before = await this.#lastBefore(KEY_UPPER_BOUND); before !== undefined;) {
      const partition = before.charCodeAt(0) * 0x100 + before.charCodeAt(1);
      const last = await this.#lastBefore(listUpperBound(partition));
      const index = last === undefined ? undefined : parseListEntryKey(last);
      if (index !== undefined) listLengths[partition] = index + 1;
      before = await this.#lastBefore(partitionPrefix(partition));
    }
    return listLengths;
  }

  /**
   * Finds the key that has this index by scanning the index entries of the partition. Resolves to
   * undefined if the index is unused, and rejects if that cannot be determined.
   */
  async keyAt(partition: number, index: number): Promise<Key | undefined> {
    let problem: Error | undefined = undefined;
    for await (const dbKey of this.#keys(listUpperBound(partition), indexUpperBound(partition))) {
      try {
        const bytes = verifyChecksum(this.read(dbKey));
        if (bytes === DAMAGED) throw new Error("an index entry is damaged too");
        if (bytes !== undefined && decodeIndex(bytes) === index) return parseIndexEntryKey(dbKey);
      } catch (error) {
        // The unreadable entry may belong to another key, so the search continues.
        problem ??= new Error(errorMessage(error));
      }
    }
    if (problem !== undefined) throw problem;
    return undefined;
  }

  async totals(): Promise<EngineTotals> {
    const totals = decodeTotals(this.read(TOTALS_KEY));
    if (totals !== undefined && totals !== DAMAGED) return totals;
    return { ...(await this.#recount()), mark: newMark() };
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

  /** Counts all rows. Used only if the totals are missing or damaged. */
  async #recount(): Promise<EngineStats> {
    const stats = { keys: 0, bytes: 0 };
    for await (const dbKey of this.#keys(TOTALS_KEY, KEY_UPPER_BOUND)) {
      const stored = isRowKey(dbKey) ? this.read(dbKey) : undefined;
      if (stored === undefined) continue;
      stats.keys++;
      stats.bytes += dbKey.length - 2 + rowLength(stored);
    }
    return stats;
  }
}

function bytesOf(dbKey: string): Uint8Array {
  return Buffer.from(dbKey, "latin1");
}
