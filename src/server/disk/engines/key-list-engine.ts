/**
 * Implements the core's `Engine` on a `StorageEngine`, which is LevelDB or a custom engine.
 *
 * Key ranges may be asynchronous, but `scan` and `range` must be synchronous. Ordered keys are
 * therefore loaded into memory when the store is opened. Plain keys stay on the disk, where each
 * keyspace of a partition has a list of them that a scan reads by index.
 *
 * A key is added to its list in the same batch as its first row. Its index never changes, and is
 * reused after the key is removed. This costs two small extra entries per key, and two lookups per
 * scanned row. A scan that reaches a damaged list entry reports a gap, and starts rebuilding the
 * entry from the key's index entry. If that is impossible, the engine fails, because no scan of the
 * partition could ever be complete.
 */
import { assert } from "../../../core/base/assert.ts";
import { BTree } from "../../../core/base/b-tree.ts";
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { isOrdered, type Key, keyspaceOf } from "../../../core/model/ring/key.ts";
import {
  DAMAGED,
  type EngineStats,
  type RangeRow,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
} from "../../../core/storage/engine.ts";
import { type OrderedKeys, scanOrdered } from "../../../core/storage/ordered-keys.ts";
import type { StoreMark } from "../../../core/storage/store-mark.ts";
import { errorMessage } from "../directory-error.ts";
import { GroupCommitter } from "./group-committer.ts";
import { EngineDirectory } from "./engine-directory.ts";
import { rowLength, withChecksum, verifyChecksum } from "./row-checksum.ts";
import {
  encodeIndex,
  decodeIndex,
  indexEntryKey,
  listEntryKey,
  listPrefix,
} from "./key-list-keys.ts";
import { partitionPrefix } from "./partition-prefix.ts";
import { KeyListDatabase } from "./key-list-database.ts";
import { type NativeEngine, type OpenedNativeEngine, closeOnError } from "./native-engine.ts";
import type { StorageEngine } from "./storage-engine.ts";

export interface KeyListOptions {
  readonly sync?: "always" | "interval" | "never";
  /** Returns the free disk space. Tests override it; the default queries the file system. */
  readonly freeBytes?: () => number;
}

/** The maximum number of free indexes tracked per list. Scans rediscover the others. */
const FREE_INDEXES_MAX = 4096;
const DATABASE_METHODS = ["get", "write", "keys", "close"] as const;

interface KeyList {
  readonly partition: number;
  readonly keyspace: string;
  /** The start of the database keys of its entries. */
  readonly prefix: string;
  /** An exclusive upper bound of the indexes in use. */
  length: number;
  readonly freeIndexes: Set<number>;
}

/** By partition and keyspace. */
type KeyLists = (BTree<KeyList> | undefined)[];

/** The keyspace of the list that may hold any plain key. */
const MIXED = "";
/** The position at which a scan of a whole partition moves on to the ordered keys. */
const ORDERED_START = "\0ordered";

export class KeyListEngine implements NativeEngine {
  readonly #db: KeyListDatabase;
  readonly #committer: GroupCommitter;
  readonly #lists: KeyLists;
  readonly #ordered: OrderedKeys<true>;
  /** The searches in progress for the keys of damaged list entries, by database key. */
  readonly #repairs: Map<string, Promise<Key | undefined>> = new Map();

  private constructor(
    db: KeyListDatabase,
    committer: GroupCommitter,
    lists: KeyLists,
    ordered: OrderedKeys<true>,
  ) {
    this.#db = db;
    this.#committer = committer;
    this.#lists = lists;
    this.#ordered = ordered;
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
    const lists: KeyLists = [];
    const { totals, ordered } = await closeOnError(db, async () => {
      const missing = DATABASE_METHODS.find((name) => typeof database?.[name] !== "function");
      if (missing !== undefined) throw new TypeError(`the database has no ${missing} method`);
      await directory.syncWithParent();
      const found = await db.totals();
      // Such rows would survive a quarantine, and could bring deleted keys back.
      if (isNew && found.keys > 0) throw new Error("it stores rows outside its directory");
      for await (const [partition, keyspace, length] of db.listLengths()) {
        listOf(lists, partition, keyspace).length = length;
      }
      return { totals: found, ordered: await db.orderedKeys(found) };
    });
    const freeBytes = options.freeBytes ?? ((): number => directory.freeBytes());
    return {
      mark: totals.mark,
      isEmpty: totals.keys === 0 && totals.mark.writes === 0,
      start: (events) => {
        const committer = new GroupCommitter(db, events, totals, freeBytes);
        return new KeyListEngine(db, committer, lists, ordered);
      },
      close: () => db.close(),
    };
  }

  get(partition: number, key: Key): RowRead {
    return verifyChecksum(this.#committer.read(partitionPrefix(partition) + key));
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    const hasSpace = this.#committer.reserveSpace(writes);
    if (hasSpace) for (const write of writes) this.#put(write);
    this.#committer.endWrite(token, hasSpace ? "durable" : "full");
    return hasSpace;
  }

  flush(): void {
    this.#committer.flush();
  }

  /**
   * Returns the lists in keyspace order, and then the ordered keys. The position in a list is its
   * keyspace followed by an index.
   */
  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    assert(limit > 0, `scan limit must be positive (got ${limit})`);
    const position = String(from ?? 0);
    if (from === ORDERED_START) return scanOrdered(this, partition, undefined, limit, keyspace);
    if (isOrdered(keyspace ?? position)) return scanOrdered(this, partition, from, limit, keyspace);
    const name = keyspaceOf(position);
    const list = this.#nextList(partition, name, keyspace);
    const last =
      keyspace === undefined && this.#ordered.hasAny(partition) ? ORDERED_START : undefined;
    if (list === undefined) {
      return last === undefined ? { entries: [], next: last } : this.scan(partition, last, limit);
    }
    const first = list.keyspace === name ? Number(position.slice(name.length)) : 0;
    const end = Math.min(first + limit, list.length);
    const slice = this.#readList(list, first, end, keyspace ?? "");
    if (end < list.length) return { ...slice, next: list.keyspace + end };
    const following = this.#nextList(partition, `${list.keyspace}\0`, keyspace);
    return { ...slice, next: following === undefined ? last : following.keyspace + 0 };
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    return this.#ordered
      .range(partition, from, to, isReverse, limit)
      .map(([key]) => ({ key, row: this.get(partition, key) ?? DAMAGED }));
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#committer.keyspaces(partition);
  }

  get memoryBytes(): number {
    return this.#ordered.heapBytes;
  }

  get heapBytes(): number {
    return this.#ordered.heapBytes;
  }

  get isFull(): boolean {
    return this.#committer.isFull;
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

  /** Returns the first list from `name` on that may hold keys of the scanned keyspace. */
  #nextList(partition: number, name: string, keyspace: string | undefined): KeyList | undefined {
    const lists = this.#lists[partition];
    if (keyspace === undefined) return lists?.at(lists.rank(name))?.[1];
    const mixed = name === MIXED ? lists?.get(MIXED) : undefined;
    return mixed ?? (name <= keyspace ? lists?.get(keyspace) : undefined);
  }

  #readList(list: KeyList, first: number, end: number, prefix: string): Omit<ScanSlice, "next"> {
    const entries: RowEntry[] = [];
    const damaged: Key[] = [];
    let hasGap = false;
    for (let index = first; index < end; index++) {
      const key = this.#keyAt(list, index);
      if (key === DAMAGED) hasGap = true;
      if (key === DAMAGED || key?.startsWith(prefix) !== true) continue;
      const row = this.get(list.partition, key);
      if (row === DAMAGED) damaged.push(key);
      else if (row !== undefined) entries.push({ key, row });
    }
    const slice = damaged.length === 0 ? { entries } : { entries, damaged };
    return hasGap ? { ...slice, hasGap } : slice;
  }

  #put({ partition, key, row }: RowWrite): void {
    const dbKey = partitionPrefix(partition) + key;
    const stored = this.#committer.read(dbKey);
    // The length of a row that the database cannot read is unknown.
    const before = stored instanceof Uint8Array ? rowLength(stored) : 0;
    if (row === undefined) {
      if (stored !== undefined) this.#committer.remove(dbKey);
      if (!this.#unlist(partition, key, stored)) return;
      return this.#committer.adjustTotals(partition, key, -1, -key.length - before);
    }
    if (this.#list(partition, key, stored)) {
      this.#committer.adjustTotals(partition, key, 1, key.length + row.length);
    } else this.#committer.adjustTotals(partition, key, 0, row.length - before);
    this.#committer.put(dbKey, withChecksum(row));
  }

  /** A read can also fail for a key that does not exist, so a damaged row may have no entries. */
  #isListed(partition: number, key: Key, stored: RowRead): boolean {
    if (stored !== DAMAGED) return stored !== undefined;
    return this.#committer.read(indexEntryKey(partition, key)) !== undefined;
  }

  /** Returns true if the key is new. */
  #list(partition: number, key: Key, stored: RowRead): boolean {
    if (isOrdered(key)) return this.#ordered.add(partition, key, true);
    if (this.#isListed(partition, key, stored)) return false;
    const list = listOf(this.#lists, partition, keyspaceOf(key));
    const [index = list.length++] = list.freeIndexes;
    list.freeIndexes.delete(index);
    this.#setListEntry(listEntryKey(list.prefix, index), key);
    this.#committer.put(indexEntryKey(partition, key), withChecksum(encodeIndex(index)));
    return true;
  }

  /** Returns true if the key existed. */
  #unlist(partition: number, key: Key, stored: RowRead): boolean {
    if (isOrdered(key)) return this.#ordered.remove(partition, key);
    if (!this.#isListed(partition, key, stored)) return false;
    const place = this.#placeOf(partition, key);
    this.#committer.remove(indexEntryKey(partition, key));
    if (place === undefined) return true;
    const [list, index] = place;
    this.#setListEntry(listEntryKey(list.prefix, index), undefined);
    setFree(list, index);
    return true;
  }

  /** Returns the list and index of a key. If its index entry is unusable, searches the lists. */
  #placeOf(partition: number, key: Key): readonly [KeyList, number] | undefined {
    const lists = [...new Set([keyspaceOf(key), MIXED])].flatMap((keyspace) => {
      return this.#lists[partition]?.get(keyspace) ?? [];
    });
    const stored = verifyChecksum(this.#committer.read(indexEntryKey(partition, key)));
    const known = stored instanceof Uint8Array ? decodeIndex(stored) : undefined;
    if (known !== undefined && lists.length === 1) return [lists[0]!, known];
    for (const list of lists) {
      const end = Math.min(list.length, (known ?? Infinity) + 1);
      for (let index = known ?? 0; index < end; index++) {
        if (this.#keyAt(list, index) === key) return [list, index];
      }
    }
    return undefined;
  }

  #keyAt(list: KeyList, index: number): Key | undefined | typeof DAMAGED {
    const entry = this.#readListEntry(list.prefix, index);
    if (entry === undefined) setFree(list, index);
    if (entry === DAMAGED) this.#repair(list, index);
    return entry;
  }

  #readListEntry(prefix: string, index: number): Key | undefined | typeof DAMAGED {
    const entry = verifyChecksum(this.#committer.read(listEntryKey(prefix, index)));
    if (entry === undefined || entry === DAMAGED) return entry;
    return decodeBinaryString(entry, 0, entry.length) as Key;
  }

  /**
   * Rebuilds a damaged list entry. The new entry is visible as soon as it is set, and is committed
   * with the next batch.
   */
  #repair({ partition, keyspace, prefix }: KeyList, index: number): void {
    const dbKey = listEntryKey(prefix, index);
    if (this.#repairs.has(dbKey)) return;
    // A key with this index belongs here unless the other list that may hold it does.
    const search = this.#db.keyAt(partition, keyspace, index, (key) => {
      const other = keyspace === MIXED ? keyspaceOf(key) : MIXED;
      return other === keyspace || this.#readListEntry(listPrefix(partition, other), index) !== key;
    });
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
}

/** Returns a list, and creates it if necessary. */
function listOf(lists: KeyLists, partition: number, keyspace: string): KeyList {
  const byKeyspace = (lists[partition] ??= new BTree());
  let list = byKeyspace.get(keyspace);
  if (list === undefined) {
    const prefix = listPrefix(partition, keyspace);
    list = { partition, keyspace, prefix, length: 0, freeIndexes: new Set() };
    byKeyspace.set(keyspace, list);
  }
  return list;
}

function setFree({ freeIndexes }: KeyList, index: number): void {
  if (freeIndexes.size < FREE_INDEXES_MAX) freeIndexes.add(index);
}
