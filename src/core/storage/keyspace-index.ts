/**
 * Groups the key IDs of a `KeyTable` by partition and keyspace, so that reading one bucket does
 * not visit the others.
 *
 *     position → key ID      free positions form a list
 *     key IDs in key order   `KeyOrder`
 *
 * A key keeps its position until it is removed, so a walk visits each stable key exactly once. The
 * positions cost about 10 bytes per key, outside the garbage-collected heap. Lookups do not use the
 * index.
 */
import { decodeBinaryString } from "../base/bytes.ts";
import type { HashSecret } from "../base/hashes/half-siphash.ts";
import { PagedUint32Array } from "../base/paged-array.ts";
import { type Key, isOrdered, keyspaceOf } from "../model/keys/key.ts";
import type { EngineStats } from "./engine.ts";
import { type KeyspaceTotal, KeyspaceTotals } from "./keyspace-totals.ts";
import { KeyOrder, needsOrder, type SortableKeyspace, type StoredKeys } from "./key-order.ts";
import {
  loadArray,
  loadNumbers,
  saveArray,
  type SavedArrays,
  saveNumbers,
} from "./saved-arrays.ts";
import { KEYS_END } from "./scan-ordered.ts";
import { type WorkCount, SORT_STEPS } from "./sort-keys.ts";

/** The approximate heap size of the objects of one keyspace in one partition. */
const KEYSPACE_BYTES = 420;
const FIRST_CAPACITY = 4;
const NO_POSITION = -1;

class Keyspace implements KeyspaceTotal, SortableKeyspace {
  readonly partition: number;
  readonly name: string;
  keys = 0;
  bytes = 0;
  blocks: SortableKeyspace["blocks"] = undefined;
  /** A key ID, or for a free position, -2 minus the next free position. */
  readonly keyIds: PagedUint32Array = new PagedUint32Array(FIRST_CAPACITY);
  /** An exclusive upper bound of the positions in use. */
  end = 0;
  firstFree = NO_POSITION;

  constructor(partition: number, name: string) {
    this.partition = partition;
    this.name = name;
  }

  /** Returns the position of the new entry. */
  insert(keyId: number): number {
    let position = this.firstFree;
    if (position === NO_POSITION) position = this.end++;
    else this.firstFree = -2 - (this.keyIds.get(position) | 0);
    this.keyIds.set(position, keyId);
    return position;
  }

  /** Appends up to `limit` key IDs, and returns the position at which to resume, if any. */
  walk(from: number, limit: number, keyIds: number[], end: number = this.end): number | undefined {
    for (let position = from; position < end; position++) {
      const keyId = this.keyIds.get(position) | 0;
      if (keyId < 0) continue;
      if (keyIds.length >= limit) return position;
      keyIds.push(keyId);
    }
    return undefined;
  }

  free(position: number): void {
    this.keyIds.set(position, -2 - this.firstFree);
    this.firstFree = position;
  }
}

type KeysById = Omit<StoredKeys<SortableKeyspace>, "handlesOf">;

export class KeyspaceIndex {
  readonly #keyspaces = new KeyspaceTotals((partition, name) => new Keyspace(partition, name));
  /** The positions of the keys, by key ID. */
  readonly #positions: PagedUint32Array = new PagedUint32Array();
  readonly #order: KeyOrder<Keyspace>;
  readonly #stored: KeysById;
  #isOrderDeferred = false;

  constructor(stored: KeysById, secret: HashSecret) {
    this.#stored = stored;
    const handlesOf = (keyspace: Keyspace): number[] => {
      const keyIds: number[] = [];
      keyspace.walk(0, Infinity, keyIds);
      return keyIds;
    };
    this.#order = new KeyOrder<Keyspace>({ ...stored, handlesOf }, secret);
  }

  /** The memory for the order of the keys. */
  get orderBytes(): number {
    return this.#order.bytes;
  }

  get heapBytes(): number {
    return this.#keyspaces.size * KEYSPACE_BYTES;
  }

  stats(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#keyspaces.of(partition);
  }

  /** Adds a new key, whose row has no bytes yet. */
  add(partition: number, key: Key, keyId: number): void {
    const keyspace = this.#keyspaces.add(partition, key, 1, 0);
    this.#positions.set(keyId, keyspace.insert(keyId));
    if (!this.#isOrderDeferred) this.#order.add(keyspace, key, keyId);
  }

  /**
   * Leaves the keys of an empty index unsorted until `sort`, which is much faster than inserting
   * each one in its place. Nothing may read the order meanwhile.
   */
  deferOrder(): void {
    this.#isOrderDeferred = true;
  }

  /** Ends `deferOrder`. It yields the cost of each slice, and counts all keys in `progress`. */
  *sort(progress: WorkCount): Generator<number, void> {
    for (const keyspace of this.#keyspaces) {
      const { name, keys, end } = keyspace;
      yield 1;
      if (!needsOrder(name, end)) {
        progress.done += keys;
        continue;
      }
      const handles = new Int32Array(keys);
      for (let from = 0, count = 0; from < end; from += SORT_STEPS) {
        const keyIds: number[] = [];
        keyspace.walk(from, Infinity, keyIds, Math.min(from + SORT_STEPS, end));
        handles.set(keyIds, count);
        count += keyIds.length;
        yield Math.min(SORT_STEPS, end - from);
      }
      yield* this.#order.sort(keyspace, handles, progress);
    }
    this.#isOrderDeferred = false;
  }

  /** Records a change in the size of an existing key's row. */
  resize(partition: number, key: Key, bytes: number): void {
    if (bytes !== 0) this.#keyspaces.add(partition, key, 0, bytes);
  }

  /** Removes an existing key, whose bytes were already subtracted. */
  remove(partition: number, key: Key, keyId: number): void {
    const keyspace = this.#keyspaces.add(partition, key, -1, 0);
    keyspace.free(this.#positions.get(keyId));
    this.#order.remove(keyspace, key, keyId);
  }

  /** Returns the keys and their IDs for `RangeReader.range`. */
  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): (readonly [Key, number])[] {
    const keyspace = this.#keyspaces.find(partition, from);
    if (keyspace === undefined) return [];
    return this.#order
      .range(keyspace, from, to, isReverse, limit)
      .map((keyId) => [this.#stored.keyOf(keyspace, keyId) as Key, keyId]);
  }

  /**
   * Appends up to `limit` key IDs of a plain keyspace to `keyIds`. Returns the position at which to
   * resume, or undefined at the end.
   */
  walk(
    partition: number,
    name: string,
    from: number,
    limit: number,
    keyIds: number[],
  ): number | undefined {
    return this.#keyspaces.get(partition, name)?.walk(from, limit, keyIds);
  }

  /** Like `walk`, for all ordered keyspaces in key order. A position is a key, and first empty. */
  walkOrdered(partition: number, from: string, limit: number, keyIds: number[]): Key | undefined {
    const names = [...this.#keyspaces.of(partition).keys()];
    const first = keyspaceOf(from);
    for (const name of names.filter((each) => each >= first && isOrdered(each)).sort()) {
      const keyspace = this.#keyspaces.get(partition, name)!;
      const [start, wanted] = [name === first ? from : name, Math.max(0, limit - keyIds.length)];
      for (const keyId of this.#order.range(keyspace, start, KEYS_END, false, wanted + 1)) {
        if (keyIds.length >= limit) return this.#stored.keyOf(keyspace, keyId) as Key;
        keyIds.push(keyId);
      }
    }
    return undefined;
  }

  /** `keyIdEnd` is an exclusive upper bound of the key IDs. */
  *save(keyIdEnd: number): SavedArrays {
    yield* this.#positions.views(keyIdEnd);
    yield saveNumbers(this.#keyspaces.size);
    for (const keyspace of this.#keyspaces) {
      const { partition, name, keys, bytes, end, firstFree } = keyspace;
      yield saveNumbers(partition, keys, bytes, end, firstFree);
      yield* saveArray(Uint8Array.from(name, (character) => character.charCodeAt(0)));
      yield* keyspace.keyIds.views(end);
      yield* this.#order.save(keyspace);
    }
  }

  /** The stored keys must be loaded already. */
  *load(keyIdEnd: number): SavedArrays {
    yield* this.#positions.views(keyIdEnd);
    for (let { left } = yield* loadNumbers("left"); left > 0; left--) {
      const saved = yield* loadNumbers("partition", "keys", "bytes", "end", "firstFree");
      const nameBytes = yield* loadArray(Uint8Array);
      const name = decodeBinaryString(nameBytes, 0, nameBytes.length);
      const keyspace = this.#keyspaces.add(saved.partition, name, saved.keys, saved.bytes);
      [keyspace.end, keyspace.firstFree] = [saved.end, saved.firstFree];
      yield* keyspace.keyIds.views(saved.end);
      yield* this.#order.load(keyspace);
    }
  }
}
