/**
 * A hash table in typed arrays, which maps the hash of a key to an integer. Its user stores the
 * keys, and compares them while it probes the cells.
 *
 *     cells   [hash | value + 1] …      open addressing, at most three quarters full
 *
 * The leading bits of a hash select its ideal cell, so cell order is close to hash order. `walk`
 * iterates in hash order. The hash of a key does not change when other keys are added or removed or
 * when the table is resized, so each key is visited once.
 *
 * A resize moves all entries at once, so a table that has reached `CELLS_MAX` is split instead,
 * into 16 tables by the next four bits of the hash. Each of these parts grows, splits and shrinks
 * by itself. Cells belong to a part, so every access starts with `partOf`.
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
/** Moving the entries of this many cells takes about a millisecond. */
const CELLS_MAX_LOG2 = 16;
export const CELLS_MAX: number = 1 << CELLS_MAX_LOG2;
const PARTS_LOG2 = 4;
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
  /** The right shift that turns a hash into its ideal cell or its part, together with `mask`. */
  shift: number = HASH_BITS - FIRST_CELLS_LOG2;
  count = 0;
  /** Set once the table is split. It then has no cells. */
  parts: readonly HashTable[] | undefined = undefined;
  /** The count at which halving was last postponed, or 0. */
  #postponedAt = 0;

  /** Returns the table that has the cells for this hash. It is valid until the next `add`. */
  partOf(hash: number): HashTable {
    return this.parts === undefined ? this : this.parts[this.#indexOf(hash)]!.partOf(hash);
  }

  /** Returns the first cell with this hash, or `NO_CELL`. */
  first(hash: number): number {
    return this.#probe(hash, this.#indexOf(hash));
  }

  /** Returns the cell with this hash that follows `cell`, or `NO_CELL`. */
  next(hash: number, cell: number): number {
    return this.#probe(hash, (cell + 1) & this.mask);
  }

  /** Reads the ideal cell of a hash into the CPU's cache. The result has no meaning. */
  touch(hash: number): number {
    return this.cells[2 * this.#indexOf(hash)]!;
  }

  valueAt(cell: number): number {
    return (this.cells[2 * cell + 1]! - 1) | 0;
  }

  setAt(cell: number, value: number): void {
    this.cells[2 * cell + 1] = value + 1;
  }

  /** `value` is a signed 32-bit integer other than -1. Other entries may move to other cells. */
  add(hash: number, value: number): void {
    if (this.parts !== undefined) return this.partOf(hash).add(hash, value);
    if (++this.count * 4 > (this.mask + 1) * 3) {
      if (this.mask + 1 === CELLS_MAX) return this.#split().add(hash, value);
      this.#resize(this.shift - 1);
    }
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
      const idealCell = (cells[2 * cell]! >>> shift) & mask;
      if (((cell - idealCell) & mask) < ((cell - gap) & mask)) continue;
      cells[2 * gap] = cells[2 * cell]!;
      cells[2 * gap + 1] = cells[2 * cell + 1]!;
      gap = cell;
    }
    cells[2 * gap + 1] = 0;
    this.count--;
    const isLarge = mask >= 1 << FIRST_CELLS_LOG2;
    if (isLarge && this.count << SPARSE_LOG2 < mask) this.#shrink();
  }

  /**
   * Appends about `limit` values to `values`, and returns the position at which to resume. The
   * first position is 0.
   */
  walk(from: number, limit: number, values: number[]): number {
    const { cells, parts } = this;
    if (parts !== undefined) {
      for (let at = this.#indexOf(from), start = from; at < parts.length; at++, start = 0) {
        const next = parts[at]!.walk(start, limit, values);
        if (next !== NO_POSITION) return next;
      }
      return NO_POSITION;
    }
    let last = NO_POSITION;
    for (let idealCell = this.#indexOf(from); idealCell <= this.mask; idealCell++) {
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
    yield saveNumbers(this.shift, this.mask, this.count);
    yield* saveArray(this.cells);
    for (const part of this.parts ?? []) yield* part.save();
  }

  static *load(): SavedArrays<HashTable> {
    const table = Object.assign(new HashTable(), yield* loadNumbers("shift", "mask", "count"));
    table.cells = yield* loadArray(Int32Array);
    if (table.cells.length > 0) return table;
    const parts: HashTable[] = [];
    while (parts.length <= table.mask) parts.push(yield* HashTable.load());
    table.parts = parts;
    return table;
  }

  #indexOf(hash: number): number {
    return (hash >>> this.shift) & this.mask;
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
      if (((hash >>> shift) & mask) !== idealCell || hash < from) continue;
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
    this.mask = shift < this.shift ? 2 * this.mask + 1 : this.mask >> 1;
    this.shift = shift;
    this.cells = new Int32Array(2 * (this.mask + 1));
    for (let at = 0; at < cells.length; at += 2) {
      if (cells[at + 1] !== 0) this.#insert(cells[at]!, cells[at + 1]!);
    }
  }

  /** The parts have twice as many cells together. */
  #split(): this {
    const { cells } = this;
    const mask = ((2 * CELLS_MAX) >> PARTS_LOG2) - 1;
    this.parts = Array.from({ length: 1 << PARTS_LOG2 }, () => {
      const size = { shift: this.shift - 1, mask, cells: new Int32Array(2 * (mask + 1)) };
      return Object.assign(new HashTable(), size);
    });
    this.shift += CELLS_MAX_LOG2 - PARTS_LOG2;
    [this.mask, this.count, this.cells] = [this.parts.length - 1, 0, new Int32Array(0)];
    for (let at = 0; at < cells.length; at += 2) {
      if (cells[at + 1] !== 0) this.add(cells[at]!, (cells[at + 1]! - 1) | 0);
    }
    return this;
  }

  #insert(hash: number, entry: number): void {
    let cell = this.#indexOf(hash);
    while (this.cells[2 * cell + 1] !== 0) cell = (cell + 1) & this.mask;
    this.cells[2 * cell] = hash;
    this.cells[2 * cell + 1] = entry;
  }
}
