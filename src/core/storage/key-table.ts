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
 * Each partition has its own table, so tables stay small and resize quickly. Clients choose the
 * keys, so the hash is keyed (HalfSipHash-1-3) to prevent collision attacks.
 *
 * Ordered keys are found through `KeyspaceIndex` instead of the hash tables, because one partition
 * may hold millions of them. A walk visits them last.
 */
import { PagedUint32Array } from "../base/paged-array.ts";
import { type HashSecret, halfSipHash } from "../base/hashes/half-siphash.ts";
import { isOrdered, type Key } from "../model/keys/key.ts";
import type { ScanPosition } from "./engine.ts";
import { HashTable, NO_POSITION, NO_CELL } from "./hash-table.ts";
import { KeyArena } from "./key-arena.ts";
import { KeyspaceIndex } from "./keyspace-index.ts";
import { KEYS_END } from "./ordered-keys.ts";
import { PartitionTable } from "./partition-table.ts";
import { loadNumbers, type SavedArrays, saveNumbers } from "./saved-arrays.ts";

export const NO_KEY_ID = -1;
/** The position at which every walk of a partition starts. */
export const FIRST_POSITION: ScanPosition = 0;

export class KeyTable {
  readonly keyspaces: KeyspaceIndex = new KeyspaceIndex({
    keyOf: (_, keyId) => this.keyOf(keyId),
    isBelow: ({ name }, keyId, bound) =>
      this.#arena.isBelow(this.#starts.get(keyId), bound, name.length),
  });
  #secret: HashSecret;
  readonly #listsPlainKeys: boolean;
  readonly #partitions: PartitionTable<HashTable> = new PartitionTable();
  readonly #starts: PagedUint32Array = new PagedUint32Array();
  readonly #arena: KeyArena = new KeyArena();
  #count = 0;
  #end = 0;
  #firstFree = NO_KEY_ID;
  /** The last lookup. A request looks up its key several times in a row. */
  #lastKey: Key | undefined = undefined;
  #lastPartition = 0;
  #lastKeyId = NO_KEY_ID;

  /** Without `listsPlainKeys`, `keyspaces` has only the ordered keys, which saves work. */
  constructor(secret: HashSecret, { listsPlainKeys = true }: { listsPlainKeys?: boolean } = {}) {
    this.#listsPlainKeys = listsPlainKeys;
    this.#secret = secret;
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
    return Math.max(this.#partitions.end, this.keyspaces.ordered.partitions);
  }

  find(partition: number, key: Key): number {
    if (key === this.#lastKey && partition === this.#lastPartition) return this.#lastKeyId;
    return this.#remember(partition, key, this.#lookUp(partition, key));
  }

  /** Adds a key that is not in the table, and returns its ID. */
  add(partition: number, key: Key): number {
    const keyId = this.#allocateId();
    this.#starts.set(keyId, this.#arena.add(key));
    if (!isOrdered(key)) {
      const table =
        this.#partitions.get(partition) ?? this.#partitions.set(partition, new HashTable());
      table.add(halfSipHash(this.#secret, key), keyId);
    }
    if (this.#listsPlainKeys || isOrdered(key)) this.keyspaces.add(partition, key, keyId);
    this.#count++;
    return this.#remember(partition, key, keyId);
  }

  /** Returns the ID that the key had, or `NO_KEY_ID`. */
  remove(partition: number, key: Key): number {
    const keyId = this.find(partition, key);
    if (keyId === NO_KEY_ID) return NO_KEY_ID;
    const table = this.#partitions.get(partition);
    if (!isOrdered(key)) table!.removeAt(this.#cellOf(table!, key));
    if (this.#listsPlainKeys || isOrdered(key)) this.keyspaces.remove(partition, key, keyId);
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
      const next = this.#partitions.get(partition)?.walk(from, limit, keyIds) ?? NO_POSITION;
      if (next !== NO_POSITION) return next;
    }
    const first = typeof from === "number" ? "" : from;
    const { ordered } = this.keyspaces;
    for (const [key, keyId] of ordered.range(partition, first, KEYS_END, false, limit + 1)) {
      if (keyIds.length >= limit) return key;
      keyIds.push(keyId);
    }
    return NO_POSITION;
  }

  *save(): SavedArrays {
    yield saveNumbers(this.#secret.high, this.#secret.low, this.#count, this.#end, this.#firstFree);
    yield* this.#starts.views(this.#end);
    yield* this.#arena.save();
    yield* this.#partitions.save((table) => table.save());
    yield* this.keyspaces.save(this.#end);
  }

  /** Replaces the secret of an empty table, because the saved hashes depend on theirs. */
  *load(): SavedArrays {
    const saved = yield* loadNumbers("high", "low", "count", "end", "firstFree");
    this.#secret = { high: saved.high, low: saved.low };
    [this.#count, this.#end, this.#firstFree] = [saved.count, saved.end, saved.firstFree];
    yield* this.#starts.views(this.#end);
    yield* this.#arena.load();
    yield* this.#partitions.load(() => HashTable.load());
    yield* this.keyspaces.load(this.#end);
  }

  #remember(partition: number, key: Key, keyId: number): number {
    this.#lastKey = key;
    this.#lastPartition = partition;
    this.#lastKeyId = keyId;
    return keyId;
  }

  #lookUp(partition: number, key: Key): number {
    const table = this.#partitions.get(partition);
    const cell = table === undefined ? NO_CELL : this.#cellOf(table, key);
    if (cell !== NO_CELL) return table!.valueAt(cell);
    return this.keyspaces.ordered.get(partition, key) ?? NO_KEY_ID;
  }

  #cellOf(table: HashTable, key: Key): number {
    const hash = halfSipHash(this.#secret, key);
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
