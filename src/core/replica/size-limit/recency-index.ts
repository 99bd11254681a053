/**
 * The live rows that one node stores for a bucket with a size limit: their sizes, and for each
 * partition a list of its keys from the least to the most recently used.
 *
 * A chunk adds its bytes to the partition, but is not in the list. It keeps the key of its
 * collection there instead, so that a collection is evicted as a whole.
 *
 * Every operation is O(1). An entry takes its key and about 50 bytes, outside the JavaScript heap.
 */
import type { HashSecret } from "../../base/hashes/half-siphash.ts";
import type { Instant } from "../../base/instant.ts";
import { PagedUint32Array } from "../../base/paged-array.ts";
import { type Key, kindOf, headerKeyOf } from "../../model/keys/key.ts";
import { CHUNK_BYTES } from "../../storage/key-arena.ts";
import { KeyTable, NO_KEY_ID } from "../../storage/key-table.ts";

export interface Size {
  readonly keys: number;
  readonly bytes: number;
}

/** The fields of an entry. A link is an ID plus 1, or 0 at the end of the list. */
const BYTES = 0;
const CHUNKS = 1;
const USED_AT = 2;
const OLDER = 3;
const NEWER = 4;
/** Wall-clock seconds, rounded up, or 0 if the key does not expire or the ID is free. */
const EXPIRES = 5;
const PARTITION = 6;
const FIELDS = 7;
/** The fields, plus the hash table cell and the offset in the key table. */
const ENTRY_BYTES = 50;
const SWEEP_SLICE_IDS = 1_024;
/** The age of a demoted key, about 25 days. */
const DEMOTED_AGE_MS = 2 ** 31;

class PartitionList implements Size {
  keys = 0;
  bytes = 0;
  oldest = NO_KEY_ID;
  newest = NO_KEY_ID;
}

const EMPTY_LIST = new PartitionList();

export class RecencyIndex {
  readonly #table: KeyTable;
  readonly #fields: PagedUint32Array = new PagedUint32Array();
  readonly #lists: (PartitionList | undefined)[] = [];
  /** An exclusive upper bound of the IDs in the lists. */
  #end = 0;
  /** The next ID of the running sweep, or 0. */
  #sweepId = 0;
  /** No key that the sweep has passed expires before this second. */
  #firstExpiry = Infinity;

  constructor(secret: HashSecret) {
    this.#table = new KeyTable(secret, { listsKeys: false });
  }

  /** The first key allocates a whole chunk of the key arena. */
  get memoryBytes(): number {
    const { keyBytes, count } = this.#table;
    return count === 0 ? 0 : Math.max(keyBytes, CHUNK_BYTES) + count * ENTRY_BYTES;
  }

  sizeOf(partition: number): Size {
    return this.#lists[partition] ?? EMPTY_LIST;
  }

  /** Returns the size of the key's own row, or undefined if the key is not live. */
  rowBytes(partition: number, key: Key): number | undefined {
    const id = this.#table.find(partition, key);
    return id === NO_KEY_ID ? undefined : this.#get(id, BYTES);
  }

  hasChunks(partition: number, key: Key): boolean {
    const id = this.#table.find(partition, key);
    return id !== NO_KEY_ID && this.#get(id, CHUNKS) > 0;
  }

  /** Records the size of a row, which is 0 unless it is live. Writing a live row is a use. */
  setRow(now: Instant, partition: number, key: Key, bytes: number, expiresMs: number): void {
    let id = this.#table.find(partition, key);
    const before = id === NO_KEY_ID ? 0 : this.#get(id, BYTES);
    if (before === 0 && bytes === 0) return;
    const list = (this.#lists[partition] ??= new PartitionList());
    list.bytes += bytes - before;
    if (kindOf(key) === "chunk") {
      if (before === 0) id = this.#table.add(partition, key);
      if (bytes === 0) this.#table.remove(partition, key);
      else this.#set(id, BYTES, bytes);
      key = headerKeyOf(key);
      id = this.#table.find(partition, key);
      if (id === NO_KEY_ID) id = this.#add(partition, key);
      this.#set(id, CHUNKS, this.#get(id, CHUNKS) + Math.sign(bytes) - Math.sign(before));
    } else {
      if (id === NO_KEY_ID) id = this.#add(partition, key);
      this.#set(id, BYTES, bytes);
      const expires = expiresMs < 2 ** 32 * 1_000 ? Math.ceil(expiresMs / 1_000) : 0;
      this.#set(id, EXPIRES, expires);
      if (expires > 0) this.#firstExpiry = Math.min(this.#firstExpiry, expires);
    }
    if (bytes > 0) return this.#moveToNewest(now, list, id);
    if (this.#get(id, BYTES) > 0 || this.#get(id, CHUNKS) > 0) return;
    this.#unlink(list, id);
    this.#table.remove(partition, key);
    list.keys--;
  }

  /** Records a use of the key, if it is live. */
  touch(now: Instant, partition: number, key: Key): void {
    const id = kindOf(key) === "chunk" ? NO_KEY_ID : this.#table.find(partition, key);
    if (id !== NO_KEY_ID) this.#moveToNewest(now, this.#lists[partition]!, id);
  }

  /** Whether a sweep is running, or may find a key at some time. */
  get hasExpiries(): boolean {
    return this.#sweepId > 0 || this.#firstExpiry < Infinity;
  }

  /** Visits the expired keys among the next entries. Returns true at the end of the sweep. */
  sweepSlice(wallMs: number, visit: (partition: number, key: Key) => void): boolean {
    if (this.#sweepId === 0) {
      if (this.#firstExpiry * 1_000 > wallMs) return true;
      this.#firstExpiry = Infinity;
    }
    const end = Math.min(this.#end, this.#sweepId + SWEEP_SLICE_IDS);
    for (let id = this.#sweepId; id < end; id++) {
      const expires = this.#get(id, EXPIRES);
      if (expires === 0) continue;
      this.#firstExpiry = Math.min(this.#firstExpiry, expires);
      if (expires * 1_000 <= wallMs) visit(this.#get(id, PARTITION), this.#table.keyOf(id));
    }
    this.#sweepId = end === this.#end ? 0 : end;
    return this.#sweepId === 0;
  }

  /** Makes a live key the next one to be evicted. */
  demote(now: Instant, partition: number, key: Key): void {
    const id = this.#table.find(partition, key);
    const list = this.#lists[partition]!;
    // An age that started again would be below those in old reports, and all nodes would wait.
    if ((Math.floor(now) - this.#get(id, USED_AT)) >>> 0 >= DEMOTED_AGE_MS) return;
    this.#set(id, USED_AT, Math.floor(now) - DEMOTED_AGE_MS);
    if (list.oldest === id) return;
    this.#unlink(list, id);
    this.#set(id, OLDER, 0);
    this.#set(id, NEWER, list.oldest + 1);
    this.#set(list.oldest, OLDER, id + 1);
    list.oldest = id;
  }

  /** Returns the time since the partition's oldest key was used, or -1 if it has no keys. */
  oldestAgeMs(now: Instant, partition: number): number {
    const { oldest } = this.#lists[partition] ?? EMPTY_LIST;
    // Times are kept modulo 2^32 ms, so a key that is unused for 49 days looks new again.
    return oldest === NO_KEY_ID ? -1 : (Math.floor(now) - this.#get(oldest, USED_AT)) >>> 0;
  }

  /** The partition must have a key. */
  oldestKey(partition: number): Key {
    return this.#table.keyOf(this.#lists[partition]!.oldest);
  }

  #add(partition: number, key: Key): number {
    const id = this.#table.add(partition, key);
    const list = this.#lists[partition]!;
    this.#set(id, BYTES, 0);
    this.#set(id, CHUNKS, 0);
    this.#set(id, PARTITION, partition);
    this.#end = Math.max(this.#end, id + 1);
    this.#append(list, id);
    list.keys++;
    return id;
  }

  #moveToNewest(now: Instant, list: PartitionList, id: number): void {
    this.#set(id, USED_AT, Math.floor(now));
    if (list.newest === id) return;
    this.#unlink(list, id);
    this.#append(list, id);
  }

  #append(list: PartitionList, id: number): void {
    this.#set(id, OLDER, list.newest + 1);
    this.#set(id, NEWER, 0);
    if (list.newest === NO_KEY_ID) list.oldest = id;
    else this.#set(list.newest, NEWER, id + 1);
    list.newest = id;
  }

  #unlink(list: PartitionList, id: number): void {
    const older = this.#get(id, OLDER) - 1;
    const newer = this.#get(id, NEWER) - 1;
    if (older === NO_KEY_ID) list.oldest = newer;
    else this.#set(older, NEWER, newer + 1);
    if (newer === NO_KEY_ID) list.newest = older;
    else this.#set(newer, OLDER, older + 1);
  }

  #get(id: number, field: number): number {
    return this.#fields.get(id * FIELDS + field);
  }

  #set(id: number, field: number, value: number): void {
    this.#fields.set(id * FIELDS + field, value);
  }
}
