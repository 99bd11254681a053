/**
 * A hash table in one typed array, which maps the hash of a key to an integer. Its user stores the
 * keys, and compares them while it probes the cells.
 *
 *     cells   [hash | value + 1] …      open addressing, at most three quarters full
 *
 * The leading bits of a hash select its ideal cell, so cell order is close to hash order. `walk`
 * iterates in hash order. The hash of a key does not change when other keys are added or removed or
 * when the table is resized, so each key is visited once.
 */
import {
  loadArray,
  loadNumbers,
  saveArray,
  type SavedArrays,
  saveNumbers,
} from "./saved-arrays.ts";

/** The position returned at the end of a walk. */
export const NO_POSITION = -1;
export const NO_CELL = -1;

const FIRST_CELLS_LOG2 = 3;
const HASH_BITS = 32;
/** A table is halved when less than 1 / 2^SPARSE_LOG2 of it is in use. */
const SPARSE_LOG2 = 3;
/** The number of consecutive cells over which the load is measured before a table is halved. */
const REGION_CELLS = 256;
/** A region with this many entries is three quarters full after halving. */
const REGION_ENTRIES_MAX = 96;
/** Scratch space for the current walk. Walks are never nested. */
const CELL_BUFFER: number[] = [];

export class HashTable {
  /** Pairs of a hash and a value + 1. A zero in the second element marks an empty cell. */
  cells: Int32Array = new Int32Array(2 << FIRST_CELLS_LOG2);
  mask: number = (1 << FIRST_CELLS_LOG2) - 1;
  /** The right shift that turns a hash into its ideal cell. */
  shift: number = HASH_BITS - FIRST_CELLS_LOG2;
  count = 0;
  /** The count at which halving was last postponed, or 0. */
  #postponedAt = 0;

  /** Returns the first cell with this hash, or `NO_CELL`. */
  first(hash: number): number {
    return this.#probe(hash, hash >>> this.shift);
  }

  /** Returns the cell with this hash that follows `cell`, or `NO_CELL`. */
  next(hash: number, cell: number): number {
    return this.#probe(hash, (cell + 1) & this.mask);
  }

  /** Reads the ideal cell of a hash into the CPU's cache. The result has no meaning. */
  touch(hash: number): number {
    return this.cells[2 * (hash >>> this.shift)]!;
  }

  valueAt(cell: number): number {
    return (this.cells[2 * cell + 1]! - 1) | 0;
  }

  setAt(cell: number, value: number): void {
    this.cells[2 * cell + 1] = value + 1;
  }

  /** `value` is a signed 32-bit integer other than -1. Other entries may move to other cells. */
  add(hash: number, value: number): void {
    if (++this.count * 4 > (this.mask + 1) * 3) this.#resize(this.shift - 1);
    if (this.count > 2 * this.#postponedAt) this.#postponedAt = 0;
    this.#insert(hash, value + 1);
  }

  /**
   * Backward-shift deletion: the entries up to the next empty cell move into the gap, unless that
   * would place them before their ideal cell.
   */
  removeAt(removed: number): void {
    const { cells, mask, shift } = this;
    let gap = removed;
    for (let cell = (gap + 1) & mask; cells[2 * cell + 1] !== 0; cell = (cell + 1) & mask) {
      const idealCell = cells[2 * cell]! >>> shift;
      if (((cell - idealCell) & mask) < ((cell - gap) & mask)) continue;
      cells[2 * gap] = cells[2 * cell]!;
      cells[2 * gap + 1] = cells[2 * cell + 1]!;
      gap = cell;
    }
    cells[2 * gap + 1] = 0;
    this.count--;
    const isLarge = shift < HASH_BITS - FIRST_CELLS_LOG2;
    if (isLarge && this.count << SPARSE_LOG2 < mask) this.#shrink();
  }

  /**
   * Appends about `limit` values to `values`, and returns the position at which to resume. The
   * first position is 0.
   */
  walk(from: number, limit: number, values: number[]): number {
    const { cells } = this;
    let last = NO_POSITION;
    for (let idealCell = from >>> this.shift; idealCell <= this.mask; idealCell++) {
      const count = this.#collectCells(idealCell, from);
      for (let i = 0; i < count; i++) {
        const at = 2 * CELL_BUFFER[i]!;
        const hash = cells[at]! >>> 0;
        // A position is a hash, so keys with equal hashes must be returned in the same slice.
        if (values.length >= limit && hash !== last) return hash;
        values.push(this.valueAt(CELL_BUFFER[i]!));
        last = hash;
      }
    }
    return NO_POSITION;
  }

  *save(): SavedArrays {
    yield saveNumbers(this.shift, this.count);
    yield* saveArray(this.cells);
  }

  static *load(): SavedArrays<HashTable> {
    const table = Object.assign(new HashTable(), yield* loadNumbers("shift", "count"));
    table.cells = yield* loadArray(Int32Array);
    table.mask = (table.cells.length >> 1) - 1;
    return table;
  }

  #probe(hash: number, from: number): number {
    const { cells, mask } = this;
    for (let cell = from; cells[2 * cell + 1] !== 0; cell = (cell + 1) & mask) {
      if (cells[2 * cell] === hash) return cell;
    }
    return NO_CELL;
  }

  /**
   * Fills `CELL_BUFFER`, in hash order, with the cells whose hash has this ideal cell and is at
   * least `from`. Returns their count.
   */
  #collectCells(idealCell: number, from: number): number {
    const { cells, mask, shift } = this;
    let count = 0;
    for (let cell = idealCell; cells[2 * cell + 1] !== 0; cell = (cell + 1) & mask) {
      const hash = cells[2 * cell]! >>> 0;
      if (hash >>> shift !== idealCell || hash < from) continue;
      let at = count++;
      for (; at > 0 && cells[2 * CELL_BUFFER[at - 1]!]! >>> 0 > hash; at--) {
        CELL_BUFFER[at] = CELL_BUFFER[at - 1]!;
      }
      CELL_BUFFER[at] = cell;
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
    const { cells, mask } = this;
    let entries = 0;
    for (let cell = 0; cell <= mask; cell++) {
      if (cell % REGION_CELLS === 0) entries = 0;
      if (cells[2 * cell + 1] !== 0 && ++entries > REGION_ENTRIES_MAX) return true;
    }
    return false;
  }

  #resize(shift: number): void {
    const { cells } = this;
    this.shift = shift;
    this.mask = (1 << (HASH_BITS - shift)) - 1;
    this.cells = new Int32Array(2 * (this.mask + 1));
    for (let at = 0; at < cells.length; at += 2) {
      if (cells[at + 1] !== 0) this.#insert(cells[at]!, cells[at + 1]!);
    }
  }

  #insert(hash: number, entry: number): void {
    let cell = hash >>> this.shift;
    while (this.cells[2 * cell + 1] !== 0) cell = (cell + 1) & this.mask;
    this.cells[2 * cell] = hash;
    this.cells[2 * cell + 1] = entry;
  }
}
