/**
 * Assigns an integer ID to every key in a store. The ID of a removed key is reused.
 *
 * A store may hold a hundred million keys. The garbage collector would repeatedly visit each of
 * them if they were strings in a Map, so keys and hash tables are stored in typed arrays:
 *
 *     partition table   [hash | ID + 1] …       open addressing, at most three quarters full
 *     starts            ID → arena offset       for a free ID, the next free ID
 *     arena             [length u16 | key] …    in chunks of 1 MiB
 *
 * Each partition has its own table, so tables stay small and resize quickly. Clients choose the
 * keys, so the hash is keyed (HalfSipHash-1-3) to prevent collision attacks.
 *
 * The leading bits of a hash select its ideal slot, so slot order is close to hash order. `walk`
 * iterates in hash order. The hash of a key does not change when other keys are added or removed or
 * when the table is resized, so each key is visited once.
 *
 * Ordered keys are found through `KeyspaceIndex` instead of the hash tables, because one partition
 * may hold millions of them. A walk visits them last.
 */
import { PagedUint32Array } from "../base/paged-array.ts";
import type { HashSecret } from "../base/half-siphash.ts";
import { halfSipHash } from "../base/half-siphash.ts";
import { isOrdered, type Key } from "../model/ring/key.ts";
import type { ScanPosition } from "./engine.ts";
import { KeyArena } from "./key-arena.ts";
import { KeyspaceIndex } from "./keyspace-index.ts";
import { KEYS_END } from "./ordered-keys.ts";

export const NO_KEY_ID = -1;
/** The position at which every walk of a partition starts. */
export const FIRST_POSITION: ScanPosition = 0;
/** The position returned at the end of a walk. */
export const NO_POSITION = -1;

const NO_SLOT = -1;
const FIRST_SLOTS_LOG2 = 3;
const HASH_BITS = 32;
/** A table is halved when less than 1 / 2^SPARSE_LOG2 of it is in use. */
const SPARSE_LOG2 = 3;
/** Scratch space for the current walk. Walks are never nested. */
const SLOT_BUFFER: number[] = [];

class PartitionTable {
  /** Pairs of a hash and a key ID + 1. A zero in the second element marks an empty slot. */
  slots: Int32Array = new Int32Array(2 << FIRST_SLOTS_LOG2);
  mask: number = (1 << FIRST_SLOTS_LOG2) - 1;
  /** The right shift that turns a hash into its ideal slot. */
  shift: number = HASH_BITS - FIRST_SLOTS_LOG2;
  count = 0;

  add(hash: number, keyId: number): void {
    if (++this.count * 4 > (this.mask + 1) * 3) this.#resize(this.shift - 1);
    this.#insert(hash, keyId + 1);
  }

  /**
   * Backward-shift deletion: the entries up to the next empty slot move into the gap, unless that
   * would place them before their ideal slot.
   */
  removeAt(removed: number): void {
    const { slots, mask, shift } = this;
    let gap = removed;
    for (let slot = (gap + 1) & mask; slots[2 * slot + 1] !== 0; slot = (slot + 1) & mask) {
      const idealSlot = slots[2 * slot]! >>> shift;
      if (((slot - idealSlot) & mask) < ((slot - gap) & mask)) continue;
      slots[2 * gap] = slots[2 * slot]!;
      slots[2 * gap + 1] = slots[2 * slot + 1]!;
      gap = slot;
    }
    slots[2 * gap + 1] = 0;
    this.count--;
    const isLarge = shift < HASH_BITS - FIRST_SLOTS_LOG2;
    if (isLarge && this.count << SPARSE_LOG2 < mask) this.#resize(shift + 1);
  }

  /** See `KeyTable.walk`. */
  walk(from: number, limit: number, keyIds: number[]): number {
    const { slots } = this;
    let last = NO_POSITION;
    for (let idealSlot = from >>> this.shift; idealSlot <= this.mask; idealSlot++) {
      const count = this.#collectSlots(idealSlot, from);
      for (let i = 0; i < count; i++) {
        const at = 2 * SLOT_BUFFER[i]!;
        const hash = slots[at]! >>> 0;
        // A position is a hash, so keys with equal hashes must be returned in the same slice.
        if (keyIds.length >= limit && hash !== last) return hash;
        keyIds.push(slots[at + 1]! - 1);
        last = hash;
      }
    }
    return NO_POSITION;
  }

  /**
   * Fills `SLOT_BUFFER`, in hash order, with the slots whose hash has this ideal slot and is at
   * least `from`. Returns their count.
   */
  #collectSlots(idealSlot: number, from: number): number {
    const { slots, mask, shift } = this;
    let count = 0;
    for (let slot = idealSlot; slots[2 * slot + 1] !== 0; slot = (slot + 1) & mask) {
      const hash = slots[2 * slot]! >>> 0;
      if (hash >>> shift !== idealSlot || hash < from) continue;
      let at = count++;
      for (; at > 0 && slots[2 * SLOT_BUFFER[at - 1]!]! >>> 0 > hash; at--) {
        SLOT_BUFFER[at] = SLOT_BUFFER[at - 1]!;
      }
      SLOT_BUFFER[at] = slot;
    }
    return count;
  }

  #resize(shift: number): void {
    const { slots } = this;
    this.shift = shift;
    this.mask = (1 << (HASH_BITS - shift)) - 1;
    this.slots = new Int32Array(2 * (this.mask + 1));
    for (let at = 0; at < slots.length; at += 2) {
      if (slots[at + 1] !== 0) this.#insert(slots[at]!, slots[at + 1]!);
    }
  }

  #insert(hash: number, entry: number): void {
    let slot = hash >>> this.shift;
    while (this.slots[2 * slot + 1] !== 0) slot = (slot + 1) & this.mask;
    this.slots[2 * slot] = hash;
    this.slots[2 * slot + 1] = entry;
  }
}

export class KeyTable {
  readonly keyspaces: KeyspaceIndex = new KeyspaceIndex();
  readonly #secret: HashSecret;
  readonly #partitions: (PartitionTable | undefined)[] = [];
  readonly #starts: PagedUint32Array = new PagedUint32Array();
  readonly #arena: KeyArena = new KeyArena();
  #count = 0;
  /** An exclusive upper bound of all IDs assigned so far. */
  #end = 0;
  #firstFree = NO_KEY_ID;

  constructor(secret: HashSecret) {
    this.#secret = secret;
  }

  get keyBytes(): number {
    return this.#arena.keyBytes;
  }

  get count(): number {
    return this.#count;
  }

  /** An exclusive upper bound of the partitions that have keys. */
  get partitions(): number {
    return Math.max(this.#partitions.length, this.keyspaces.ordered.partitions);
  }

  find(partition: number, key: Key): number {
    const table = this.#partitions[partition];
    const slot = table === undefined ? NO_SLOT : this.#slotOf(table, key);
    if (slot !== NO_SLOT) return table!.slots[2 * slot + 1]! - 1;
    return this.keyspaces.ordered.get(partition, key) ?? NO_KEY_ID;
  }

  /** Adds a key that is not in the table, and returns its ID. */
  add(partition: number, key: Key): number {
    const keyId = this.#allocateId();
    this.#starts.set(keyId, this.#arena.add(key));
    if (!isOrdered(key)) {
      const table = (this.#partitions[partition] ??= new PartitionTable());
      table.add(halfSipHash(this.#secret, key), keyId);
    }
    this.keyspaces.add(partition, key, keyId);
    this.#count++;
    return keyId;
  }

  /** Returns the ID that the key had, or `NO_KEY_ID`. */
  remove(partition: number, key: Key): number {
    const keyId = this.find(partition, key);
    if (keyId === NO_KEY_ID) return NO_KEY_ID;
    const table = this.#partitions[partition];
    if (!isOrdered(key)) table!.removeAt(this.#slotOf(table!, key));
    this.keyspaces.remove(partition, key, keyId);
    this.#arena.remove(this.#starts.get(keyId));
    this.#starts.set(keyId, this.#firstFree + 1);
    this.#firstFree = keyId;
    this.#count--;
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
      const next = this.#partitions[partition]?.walk(from, limit, keyIds) ?? NO_POSITION;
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

  #slotOf({ slots, mask, shift }: PartitionTable, key: Key): number {
    const hash = halfSipHash(this.#secret, key);
    for (let slot = hash >>> shift; ; slot = (slot + 1) & mask) {
      const keyId = slots[2 * slot + 1]! - 1;
      if (keyId === NO_KEY_ID) return NO_SLOT;
      if (slots[2 * slot] === hash && this.#arena.isAt(this.#starts.get(keyId), key)) return slot;
    }
  }

  #allocateId(): number {
    const keyId = this.#firstFree;
    if (keyId === NO_KEY_ID) return this.#end++;
    this.#firstFree = this.#starts.get(keyId) - 1;
    return keyId;
  }
}
