/**
 * Implements the core's `Engine` on a `StorageEngine`, which is LevelDB or a custom engine.
 *
 * Key ranges may be asynchronous, but `scan` must be synchronous. Each partition therefore has
 * a list of its keys, which a scan reads by index. A key is added to the list in the same batch as
 * its first row. Its index never changes, and is reused after the key is removed. This costs two
 * small extra entries per key, and two lookups per scanned row. A scan that reaches a damaged
 * list entry reports a gap, and starts rebuilding the entry from the key's index entry. If that is
 * impossible, the engine fails, because no scan of the partition could ever be complete.
 */
import { assert } from "../../../core/base/assert.ts";
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import {
  DAMAGED,
  type EngineStats,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
} from "../../../core/storage/engine.ts";
import type { StoreMark } from "../../../core/storage/store-mark.ts";
import { errorMessage } from "../directory-error.ts";
import { GroupCommitter } from "./group-committer.ts";
import { EngineDirectory } from "./engine-directory.ts";
import { rowLength, withChecksum, verifyChecksum } from "./row-checksum.ts";
import { encodeIndex, decodeIndex, indexEntryKey, listEntryKey } from "./key-list-keys.ts";
import { partitionPrefix } from "./partition-prefix.ts";
import { KeyListDatabase } from "./key-list-database.ts";
import { type NativeEngine, type OpenedNativeEngine, closeOnError } from "./native-engine.ts";
import type { StorageEngine } from "./storage-engine.ts";

export interface KeyListOptions {
  readonly sync?: "always" | "interval" | "never";
  /** Returns the free disk space. Tests override it; the default queries the file system. */
  readonly freeBytes?: () => number;
}

/** The maximum number of free indexes tracked per partition. Scans rediscover the others. */
const FREE_INDEXES_MAX = 4096;
const DATABASE_METHODS = ["get", "write", "keys", "close"] as const;

export class KeyListEngine implements NativeEngine {
  readonly #db: KeyListDatabase;
  readonly #committer: GroupCommitter;
  /** By partition, an exclusive upper bound of the indexes in use. */
  readonly #listLengths: number[];
  /** The reusable indexes, by partition. */
  readonly #freeIndexes: (Set<number> | undefined)[] = [];

  /** The searches in progress for the keys of damaged list entries, by database key. */
  readonly #repairs: Map<string, Promise<Key | undefined>> = new Map();

  private constructor(db: KeyListDatabase, committer: GroupCommitter, listLengths: number[]) {
    this.#db = db;
    this.#committer = committer;
    this.#listLengths = listLengths;
  }

  /**
   * Opens the store in this directory. Call `start` on the result to get the engine. Rejects with
   * the database's error if the store cannot be opened.
   */
  static async open(
    engine: StorageEngine,
    path: string,
    options: KeyListOptions = {},
  ): Promise<OpenedNativeEngine> {
    const directory = new EngineDirectory(path);
    const isNew = directory.isEmpty();
    const database = await engine.open(directory.path);
    const isSynced = (options.sync ?? "always") === "always";
    const db = new KeyListDatabase(database, directory, isSynced);
    const { totals, listLengths } = await closeOnError(db, async () => {
      const missing = DATABASE_METHODS.find((name) => typeof database?.[name] !== "function");
      if (missing !== undefined) throw new TypeError(`the database has no ${missing} method`);
      await directory.syncWithParent();
      const found = { totals: await db.totals(), listLengths: await db.listLengths() };
      // Such rows would survive a quarantine, and could bring deleted keys back.
      if (isNew && found.totals.keys > 0) throw new Error("it stores rows outside its directory");
      return found;
    });
    const freeBytes = options.freeBytes ?? ((): number => directory.freeBytes());
    return {
      mark: totals.mark,
      isEmpty: totals.keys === 0 && totals.mark.writes === 0,
      start: (events) => {
        const committer = new GroupCommitter(db, events, totals, freeBytes);
        return new KeyListEngine(db, committer, listLengths);
      },
      close: () => db.close(),
    };
  }

  get(partition: number, key: Key): RowRead {
    return verifyChecksum(this.#committer.read(partitionPrefix(partition) + key));
  }

  write(writes: readonly RowWrite[], token: number): void {
    const hasSpace = this.#committer.reserveSpace(writes);
    if (hasSpace) for (const write of writes) this.#put(write);
    this.#committer.endWrite(token, hasSpace ? "durable" : "full");
  }

  flush(): void {
    this.#committer.flush();
  }

  /** Returns rows in the order of their list indexes. */
  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    assert(limit > 0, `scan limit must be positive (got ${limit})`);
    const first = Number(from ?? 0);
    const count = this.#listLengths[partition] ?? 0;
    const end = Math.min(first + limit, count);
    const entries: RowEntry[] = [];
    const damaged: Key[] = [];
    let hasGap = false;
    for (let index = first; index < end; index++) {
      const key = this.#keyAt(partition, index);
      if (key === DAMAGED) {
        hasGap = true;
        continue;
      }
      const row = key === undefined ? undefined : this.get(partition, key);
      if (key === undefined || row === undefined) continue;
      if (row === DAMAGED) damaged.push(key);
      else entries.push({ key, row });
    }
    const next = end < count ? end : undefined;
    const slice = damaged.length === 0 ? { entries, next } : { entries, next, damaged };
    return hasGap ? { ...slice, hasGap } : slice;
  }

  get mark(): StoreMark {
    return this.#committer.mark;
  }

  stats(): EngineStats {
    return this.#committer.stats();
  }

  close(closed: () => void): void {
    this.#committer.close(closed);
  }

  #put({ partition, key, row }: RowWrite): void {
    const dbKey = partitionPrefix(partition) + key;
    const stored = this.#committer.read(dbKey);
    if (row === undefined) return this.#remove(partition, key, dbKey, stored);
    if (stored === undefined || this.#isUnlisted(partition, key, stored)) {
      this.#list(partition, key);
      this.#committer.adjustTotals(1, key.length + row.length);
    } else {
      // The length of a row that the database cannot read is unknown.
      this.#committer.adjustTotals(0, row.length - (stored === DAMAGED ? 0 : rowLength(stored)));
    }
    this.#committer.put(dbKey, withChecksum(row));
  }

  #remove(partition: number, key: Key, dbKey: string, stored: RowRead): void {
    if (stored === undefined) return;
    if (this.#isUnlisted(partition, key, stored)) return this.#committer.remove(dbKey);
    const rowBytes = stored === DAMAGED ? 0 : rowLength(stored);
    this.#committer.adjustTotals(-1, -key.length - rowBytes);
    this.#committer.remove(dbKey);
    const index = this.#indexOf(partition, key);
    this.#committer.remove(indexEntryKey(partition, key));
    if (index === undefined) return;
    this.#setListEntry(listEntryKey(partition, index), undefined);
    this.#setFree(partition, index);
  }

  /** A read can also fail for a key that does not exist, so a damaged row may have no entries. */
  #isUnlisted(partition: number, key: Key, stored: RowRead): boolean {
    return stored === DAMAGED && this.#committer.read(indexEntryKey(partition, key)) === undefined;
  }

  #list(partition: number, key: Key): void {
    const index = this.#takeFree(partition) ?? this.#listLengths[partition] ?? 0;
    this.#setListEntry(listEntryKey(partition, index), key);
    this.#committer.put(indexEntryKey(partition, key), withChecksum(encodeIndex(index)));
    this.#listLengths[partition] = Math.max(this.#listLengths[partition] ?? 0, index + 1);
  }

  /** Returns the list index of a key. If its index entry is unusable, searches the whole list. */
  #indexOf(partition: number, key: Key): number | undefined {
    const stored = verifyChecksum(this.#committer.read(indexEntryKey(partition, key)));
    const known = stored instanceof Uint8Array ? decodeIndex(stored) : undefined;
    if (known !== undefined) return known;
    for (let index = 0; index < (this.#listLengths[partition] ?? 0); index++) {
      if (this.#keyAt(partition, index) === key) return index;
    }
    return undefined;
  }

  #keyAt(partition: number, index: number): Key | undefined | typeof DAMAGED {
    const entry = verifyChecksum(this.#committer.read(listEntryKey(partition, index)));
    if (entry === undefined) this.#setFree(partition, index);
    if (entry === DAMAGED) this.#repair(partition, index);
    if (entry === undefined || entry === DAMAGED) return entry;
    return decodeBinaryString(entry, 0, entry.length) as Key;
  }

  /**
   * Rebuilds a damaged list entry. The new entry is visible as soon as it is set, and is committed
   * with the next batch.
   */
  #repair(partition: number, index: number): void {
    const dbKey = listEntryKey(partition, index);
    if (this.#repairs.has(dbKey)) return;
    const search = this.#db.keyAt(partition, index);
    this.#repairs.set(dbKey, search);
    const isCurrent = (): boolean => this.#repairs.get(dbKey) === search && !this.#db.isClosed;
    const onFound = (key: Key | undefined): void => {
      if (isCurrent()) this.#setListEntry(dbKey, key);
    };
    const onError = (error: unknown): void => {
      if (isCurrent()) this.#committer.fail(`the keys could not be listed: ${errorMessage(error)}`);
    };
    search.then(onFound, onError);
  }

  /** Sets or removes a list entry. This cancels its repair, whose result would be out of date. */
  #setListEntry(dbKey: string, key: Key | undefined): void {
    if (this.#repairs.size > 0) this.#repairs.delete(dbKey);
    if (key === undefined) this.#committer.remove(dbKey);
    else this.#committer.put(dbKey, withChecksum(Buffer.from(key, "latin1")));
  }

  #setFree(partition: number, index: number): void {
    const freeIndexes = (this.#freeIndexes[partition] ??= new Set());
    if (freeIndexes.size < FREE_INDEXES_MAX) freeIndexes.add(index);
  }

  #takeFree(partition: number): number | undefined {
    const freeIndexes = this.#freeIndexes[partition];
    const index: number | undefined = freeIndexes?.values().next().value;
    if (index !== undefined) freeIndexes!.delete(index);
    return index;
  }
}
