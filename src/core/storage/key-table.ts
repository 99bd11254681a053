/**
 * Assigns an integer ID to every key in a store. The ID of a removed key is reused.
 *
 * A store may hold a hundred million keys. The garbage collector would repeatedly visit each of
 * them if they were strings in a Map, so keys and hash tables are stored in typed arrays:
 *
 *     partition table   hash → ID               see `HashTable`
 *     starts            ID → arena offset       for a free ID, the next free ID
 *     arena             [length u16 | key] …    in chunks of 1 MiB
 *
 * Each partition has one table for its plain keys and one for its ordered keys. A walk visits the
 * ordered keys last and in key order, which makes a copy of them cheap to insert. Clients choose
 * the keys, so the hash is keyed (HalfSipHash-1-3) to prevent collision attacks.
 */
import { PagedUint32Array } from "../base/paged-array.ts";
import { type HashSecret, halfSipHash } from "../base/hashes/half-siphash.ts";
import { isOrdered, type Key } from "../model/keys/key.ts";
import type { RowAddress, ScanPosition } from "./engine.ts";
import { HashTable, NO_POSITION, NO_CELL } from "./hash-table.ts";
import { KeyArena } from "./key-arena.ts";
import { KeyspaceIndex } from "./keyspace-index.ts";
import { PartitionTable } from "./partition-table.ts";
import { loadNumbers, type SavedArrays, saveNumbers } from "./saved-arrays.ts";

export const NO_KEY_ID = -1;
/** The position at which every walk of a partition starts. */
export const FIRST_POSITION: ScanPosition = 0;

export class KeyTable {
  readonly keyspaces: KeyspaceIndex;
  #secret: HashSecret;
  readonly #listsKeys: boolean;
  readonly #plain: PartitionTable<HashTable> = new PartitionTable();
  readonly #ordered: PartitionTable<HashTable> = new PartitionTable();
  readonly #starts: PagedUint32Array = new PagedUint32Array();
  readonly #arena: KeyArena = new KeyArena();
  #count = 0;
  #end = 0;
  #firstFree = NO_KEY_ID;
  /** The last lookup. A request looks up its key several times in a row. */
  #lastKey: Key | undefined = undefined;
  #lastPartition = 0;
  #lastKeyId = NO_KEY_ID;
  /** The last hash. A new key is looked up before it is added. */
  #hashedKey: Key | undefined = undefined;
  #hash = 0;

  /** Without `listsKeys`, `keyspaces` stays empty and no walk is possible, which saves work. */
  constructor(secret: HashSecret, { listsKeys = true }: { listsKeys?: boolean } = {}) {
    this.#listsKeys = listsKeys;
    this.#secret = secret;
    const [arena, starts] = [this.#arena, this.#starts];
    this.keyspaces = new KeyspaceIndex(
      {
        keyOf: (_, keyId) => this.keyOf(keyId),
        isBelow: ({ name }, keyId, bound) => arena.isBelow(starts.get(keyId), bound, name.length),
        touch: (keyId) => arena.touch(starts.get(keyId)),
        digitAt: ({ name }, keyId, at) => arena.digitAt(starts.get(keyId), name.length + at),
      },
      secret,
    );
  }

  get keyBytes(): number {
    return this.#arena.keyBytes;
  }

  /** See `Engine.keyLimitShare`. At 1, no key may be added. */
  get limitShare(): number {
    return this.#arena.share;
  }

  /** Whether a new table with the same keys would have much more free space or take less memory. */
  get isFragmented(): boolean {
    return this.#arena.isFull || this.#arena.isSparse;
  }

  /** An exclusive upper bound of all IDs assigned so far. */
  get end(): number {
    return this.#end;
  }

  get count(): number {
    return this.#count;
  }

  /** An exclusive upper bound of the partitions that have keys. */
  get partitions(): number {
    return Math.max(this.#plain.end, this.#ordered.end);
  }

  find(partition: number, key: Key): number {
    if (key === this.#lastKey && partition === this.#lastPartition) return this.#lastKeyId;
    const table = this.#tablesOf(key).get(partition)?.partOf(this.#hashOf(key));
    const cell = table === undefined ? NO_CELL : this.#cellOf(table, key);
    return this.#remember(partition, key, cell === NO_CELL ? NO_KEY_ID : table!.valueAt(cell));
  }

  /**
   * Calls `visit` for each row, after it has read all their cells into the CPU's cache. Those reads
   * do not depend on each other, so their cache misses overlap.
   */
  visitPrefetched<Row extends RowAddress>(rows: readonly Row[], visit: (row: Row) => void): void {
    const hashes = rows.map(({ key }) => this.#hashOf(key));
    const tables = rows.map(({ partition, key }, at) => {
      return this.#tablesOf(key).get(partition)?.partOf(hashes[at]!);
    });
    for (let at = 0; at < rows.length; at++) this.#hash = tables[at]?.touch(hashes[at]!) ?? 0;
    for (let at = 0; at < rows.length; at++) {
      this.#hashedKey = rows[at]!.key;
      this.#hash = hashes[at]!;
      visit(rows[at]!);
    }
  }

  /** Adds a key that is not in the table, and returns its ID. */
  add(partition: number, key: Key): number {
    const keyId = this.#allocateId();
    this.#starts.set(keyId, this.#arena.add(key));
    const tables = this.#tablesOf(key);
    (tables.get(partition) ?? tables.set(partition, new HashTable())).add(this.#hashOf(key), keyId);
    if (this.#listsKeys) this.keyspaces.add(partition, key, keyId);
    this.#count++;
    return this.#remember(partition, key, keyId);
  }

  /** Returns the ID that the key had, or `NO_KEY_ID`. */
  remove(partition: number, key: Key): number {
    const keyId = this.find(partition, key);
    if (keyId === NO_KEY_ID) return NO_KEY_ID;
    const table = this.#tablesOf(key).get(partition)!.partOf(this.#hashOf(key));
    table.removeAt(this.#cellOf(table, key));
    if (this.#listsKeys) this.keyspaces.remove(partition, key, keyId);
    this.#arena.remove(this.#starts.get(keyId));
    this.#starts.set(keyId, this.#firstFree + 1);
    this.#firstFree = keyId;
    this.#count--;
    this.#remember(partition, key, NO_KEY_ID);
    return keyId;
  }

  keyOf(keyId: number): Key {
    return this.#arena.keyAt(this.#starts.get(keyId));
  }

  /**
   * Appends about `limit` key IDs of a partition to `keyIds`, and returns the position at which to
   * resume. A key that exists throughout the walk is visited exactly once.
   */
  walk(partition: number, from: ScanPosition, limit: number, keyIds: number[]): ScanPosition {
    if (typeof from === "number") {
      const next = this.#plain.get(partition)?.walk(from, limit, keyIds) ?? NO_POSITION;
      if (next !== NO_POSITION) return next;
    }
    const first = typeof from === "number" ? "" : from;
    return this.keyspaces.walkOrdered(partition, first, limit, keyIds) ?? NO_POSITION;
  }

  *save(): SavedArrays {
    yield saveNumbers(this.#secret.high, this.#secret.low, this.#count, this.#end, this.#firstFree);
    yield* this.#starts.views(this.#end);
    yield* this.#arena.save();
    for (const tables of [this.#plain, this.#ordered]) yield* tables.save((table) => table.save());
    yield* this.keyspaces.save(this.#end);
  }

  /** Replaces the secret of an empty table, because the saved hashes depend on theirs. */
  *load(): SavedArrays {
    const saved = yield* loadNumbers("high", "low", "count", "end", "firstFree");
    this.#secret = { high: saved.high, low: saved.low };
    [this.#count, this.#end, this.#firstFree] = [saved.count, saved.end, saved.firstFree];
    yield* this.#starts.views(this.#end);
    yield* this.#arena.load();
    for (const tables of [this.#plain, this.#ordered]) yield* tables.load(() => HashTable.load());
    yield* this.keyspaces.load(this.#end);
  }

  #remember(partition: number, key: Key, keyId: number): number {
    this.#lastKey = key;
    this.#lastPartition = partition;
    this.#lastKeyId = keyId;
    return keyId;
  }

  #tablesOf(key: Key): PartitionTable<HashTable> {
    return isOrdered(key) ? this.#ordered : this.#plain;
  }

  #hashOf(key: Key): number {
    if (key !== this.#hashedKey) this.#hash = halfSipHash(this.#secret, (this.#hashedKey = key));
    return this.#hash;
  }

  #cellOf(table: HashTable, key: Key): number {
    const hash = this.#hashOf(key);
    for (let cell = table.first(hash); cell !== NO_CELL; cell = table.next(hash, cell)) {
      if (this.#arena.isAt(this.#starts.get(table.valueAt(cell)), key)) return cell;
    }
    return NO_CELL;
  }

  #allocateId(): number {
    const keyId = this.#firstFree;
    if (keyId === NO_KEY_ID) return this.#end++;
    this.#firstFree = this.#starts.get(keyId) - 1;
    return keyId;
  }
}
