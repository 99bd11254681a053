/**
 * A hash table in one typed array, which maps the hash of a key to an integer. Its user stores the
 * keys, and compares them while it probes the slots.
 *
 *     slots   [hash | value + 1] …      open addressing, at most three quarters full
 *
 * The leading bits of a hash select its ideal slot, so slot order is close to hash order. `walk`
 * iterates in hash order. The hash of a key does not change when other keys are added or removed or
 * when the table is resized, so each key is visited once.
 */

/** The position returned at the end of a walk. */
export const NO_POSITION = -1;
export const NO_SLOT = -1;

const FIRST_SLOTS_LOG2 = 3;
const HASH_BITS = 32;
/** A table is halved when less than 1 / 2^SPARSE_LOG2 of it is in use. */
const SPARSE_LOG2 = 3;
/** The number of consecutive slots over which the load is measured before a table is halved. */
const REGION_SLOTS = 256;
/** A region with this many entries is three quarters full after halving. */
const REGION_ENTRIES_MAX = 96;
/** Scratch space for the current walk. Walks are never nested. */
const SLOT_BUFFER: number[] = [];

export class HashSlots {
  /** Pairs of a hash and a value + 1. A zero in the second element marks an empty slot. */
  slots: Int32Array = new Int32Array(2 << FIRST_SLOTS_LOG2);
  mask: number = (1 << FIRST_SLOTS_LOG2) - 1;
  /** The right shift that turns a hash into its ideal slot. */
  shift: number = HASH_BITS - FIRST_SLOTS_LOG2;
  count = 0;
  /** The count at which halving was last postponed, or 0. */
  #postponedAt = 0;

  /** Returns the first slot with this hash, or `NO_SLOT`. */
  first(hash: number): number {
    return this.#probe(hash, hash >>> this.shift);
  }

  /** Returns the slot with this hash that follows `slot`, or `NO_SLOT`. */
  next(hash: number, slot: number): number {
    return this.#probe(hash, (slot + 1) & this.mask);
  }

  /** Reads the ideal slot of a hash into the CPU's cache. The result has no meaning. */
  touch(hash: number): number {
    return this.slots[2 * (hash >>> this.shift)]!;
  }

  valueAt(slot: number): number {
    return (this.slots[2 * slot + 1]! - 1) | 0;
  }

  setAt(slot: number, value: number): void {
    this.slots[2 * slot + 1] = value + 1;
  }

  /** `value` is a signed 32-bit integer other than -1. Other entries may move to other slots. */
  add(hash: number, value: number): void {
    if (++this.count * 4 > (this.mask + 1) * 3) this.#resize(this.shift - 1);
    if (this.count > 2 * this.#postponedAt) this.#postponedAt = 0;
    this.#insert(hash, value + 1);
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
    if (isLarge && this.count << SPARSE_LOG2 < mask) this.#shrink();
  }

  /**
   * Appends about `limit` values to `values`, and returns the position at which to resume. The
   * first position is 0.
   */
  walk(from: number, limit: number, values: number[]): number {
    const { slots } = this;
    let last = NO_POSITION;
    for (let idealSlot = from >>> this.shift; idealSlot <= this.mask; idealSlot++) {
      const count = this.#collectSlots(idealSlot, from);
      for (let i = 0; i < count; i++) {
        const at = 2 * SLOT_BUFFER[i]!;
        const hash = slots[at]! >>> 0;
        // A position is a hash, so keys with equal hashes must be returned in the same slice.
        if (values.length >= limit && hash !== last) return hash;
        values.push(this.valueAt(SLOT_BUFFER[i]!));
        last = hash;
      }
    }
    return NO_POSITION;
  }

  #probe(hash: number, from: number): number {
    const { slots, mask } = this;
    for (let slot = from; slots[2 * slot + 1] !== 0; slot = (slot + 1) & mask) {
      if (slots[2 * slot] === hash) return slot;
    }
    return NO_SLOT;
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

  /**
   * Removing keys in hash order leaves the rest in one dense part of the table. Halving would merge
   * them into a single probe run, so it is postponed until the count has halved again.
   */
  #shrink(): void {
    if (this.#postponedAt > 0 && 2 * this.count > this.#postponedAt) return;
    this.#postponedAt = this.#hasDenseRegion() ? this.count : 0;
    if (this.#postponedAt === 0) this.#resize(this.shift + 1);
  }

  #hasDenseRegion(): boolean {
    const { slots, mask } = this;
    let entries = 0;
    for (let slot = 0; slot <= mask; slot++) {
      if (slot % REGION_SLOTS === 0) entries = 0;
      if (slots[2 * slot + 1] !== 0 && ++entries > REGION_ENTRIES_MAX) return true;
    }
    return false;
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
