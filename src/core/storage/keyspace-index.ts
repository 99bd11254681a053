/**
 * Groups the key IDs of a `KeyTable` by partition and keyspace, so that reading one bucket does
 * not visit the others.
 *
 *     plain keyspace     position → key ID      a typed array; free positions form a list
 *                        key IDs in key order   `PlainKeyOrder`
 *     ordered keyspace   key → key ID           `OrderedKeys`
 *
 * A key keeps its position until it is removed, so a walk visits each stable key exactly once. A
 * plain key costs about 10 bytes outside the garbage-collected heap, and reads do not use the
 * index.
 */
import { decodeBinaryString } from "../base/bytes.ts";
import { PagedUint32Array } from "../base/paged-array.ts";
import { type Key, boundAfter, isOrdered, prefixBounds } from "../model/keys/key.ts";
import type { EngineStats } from "./engine.ts";
import { type KeyspaceTotal, KeyspaceTotals } from "./keyspace-totals.ts";
import { KEYS_END, OrderedKeys } from "./ordered-keys.ts";
import { PlainKeyOrder, type SortableKeyspace, type StoredKeys } from "./plain-key-order.ts";
import {
  loadArray,
  loadNumbers,
  saveArray,
  type SavedArrays,
  saveNumbers,
} from "./saved-arrays.ts";

/** The approximate heap size of the objects of one keyspace in one partition. */
const KEYSPACE_BYTES = 320;
const FIRST_CAPACITY = 4;
const NO_POSITION = -1;
/** The number of ordered keys that are saved or loaded in one step. */
const STEP_KEYS = 256;

class Keyspace implements KeyspaceTotal, SortableKeyspace {
  readonly partition: number;
  readonly name: string;
  keys = 0;
  bytes = 0;
  blocks: SortableKeyspace["blocks"] = undefined;
  /** A key ID, or for a free position, -2 minus the next free position. */
  keyIds: Int32Array = new Int32Array(FIRST_CAPACITY);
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
    else this.firstFree = -2 - this.keyIds[position]!;
    if (position === this.keyIds.length) {
      const grown = new Int32Array(position + (position >> 1));
      grown.set(this.keyIds);
      this.keyIds = grown;
    }
    this.keyIds[position] = keyId;
    return position;
  }

  free(position: number): void {
    this.keyIds[position] = -2 - this.firstFree;
    this.firstFree = position;
  }
}

type KeysById = Omit<StoredKeys<SortableKeyspace>, "handlesOf">;

export class KeyspaceIndex {
  readonly ordered: OrderedKeys<number> = new OrderedKeys();
  readonly #keyspaces = new KeyspaceTotals((partition, name) => new Keyspace(partition, name));
  /** The positions of plain keys, by key ID. */
  readonly #positions: PagedUint32Array = new PagedUint32Array();
  readonly #order: PlainKeyOrder<Keyspace>;
  readonly #stored: KeysById;

  constructor(stored: KeysById) {
    this.#stored = stored;
    this.#order = new PlainKeyOrder<Keyspace>({
      ...stored,
      handlesOf: ({ keyIds, end }) => [...keyIds.subarray(0, end)].filter((keyId) => keyId >= 0),
    });
  }

  /** The memory for the order of plain keys. */
  get orderBytes(): number {
    return this.#order.bytes;
  }

  get heapBytes(): number {
    return this.ordered.heapBytes + this.#keyspaces.size * KEYSPACE_BYTES;
  }

  stats(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#keyspaces.of(partition);
  }

  /** Adds a new key, whose row has no bytes yet. */
  add(partition: number, key: Key, keyId: number): void {
    const keyspace = this.#keyspaces.add(partition, key, 1, 0);
    if (isOrdered(key)) this.ordered.add(partition, key, keyId);
    else {
      this.#positions.set(keyId, keyspace.insert(keyId));
      this.#order.add(keyspace, key, keyId);
    }
  }

  /** Records a change in the size of an existing key's row. */
  resize(partition: number, key: Key, bytes: number): void {
    if (bytes !== 0) this.#keyspaces.add(partition, key, 0, bytes);
  }

  /** Removes an existing key, whose bytes were already subtracted. */
  remove(partition: number, key: Key, keyId: number): void {
    const keyspace = this.#keyspaces.add(partition, key, -1, 0);
    if (isOrdered(key)) this.ordered.remove(partition, key);
    else {
      keyspace.free(this.#positions.get(keyId));
      this.#order.remove(keyspace, key, keyId);
    }
  }

  /** Returns the keys and their IDs for `RangeReader.range`. */
  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): (readonly [Key, number])[] {
    if (isOrdered(from)) return this.ordered.range(partition, from, to, isReverse, limit);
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
    const keyspace = this.#keyspaces.get(partition, name);
    if (keyspace === undefined) return undefined;
    for (let position = from; position < keyspace.end; position++) {
      const keyId = keyspace.keyIds[position]!;
      if (keyId < 0) continue;
      if (keyIds.length >= limit) return position;
      keyIds.push(keyId);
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
      yield* saveArray(keyspace.keyIds);
      yield* isOrdered(name) ? this.#saveOrdered(keyspace) : this.#order.save(keyspace);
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
      keyspace.keyIds = yield* loadArray(Int32Array);
      yield* isOrdered(name) ? this.#loadOrdered(keyspace) : this.#order.load(keyspace);
    }
  }

  *#saveOrdered({ partition, name, keys }: Keyspace): SavedArrays {
    let { from } = prefixBounds(name);
    for (let left = keys; left > 0; left -= STEP_KEYS) {
      const entries = this.ordered.range(
        partition,
        from,
        KEYS_END,
        false,
        Math.min(left, STEP_KEYS),
      );
      yield new Int32Array(entries.map(([, keyId]) => keyId));
      from = boundAfter(entries.at(-1)![0]);
    }
  }

  *#loadOrdered(keyspace: Keyspace): SavedArrays {
    for (let left = keyspace.keys; left > 0; left -= STEP_KEYS) {
      const keyIds = new Int32Array(Math.min(left, STEP_KEYS));
      yield keyIds;
      yield this.#addOrdered(keyspace, keyIds);
    }
  }

  /** Returns the total length of the keys. */
  #addOrdered(keyspace: Keyspace, keyIds: Int32Array): number {
    let bytes = 0;
    for (const keyId of keyIds) {
      const key = this.#stored.keyOf(keyspace, keyId) as Key;
      this.ordered.add(keyspace.partition, key, keyId);
      bytes += key.length;
    }
    return bytes;
  }
}
