/**
 * A table of pending operations, keyed by the id that their responses carry.
 *
 * Ids increase and are issued once. Id 0 is never issued, so callers can use it to mean "none". An
 * id determines its cell, so a lookup takes one probe. An id whose cell is occupied is skipped:
 *
 *     cells       0    1    2    3    4    5    6    7
 *     pending          9        11                           two of eight
 *     next ids:   12, 13, 14, 15, 16, 18 …                   17 would collide with 9
 *
 * A `Map` would work but is far more expensive. It moves to a new backing table every few dozen
 * insertions, and the old table still references its entries. Objects that lived for a millisecond
 * are then constantly promoted to the garbage collector's old generation.
 */
import { assert } from "./assert.ts";

const CAPACITY_MIN = 64;
/** Marks an empty cell. */
const FREE = -1;

export class IdTable<Value extends object> {
  readonly #end: number;
  #ids: Float64Array = new Float64Array(CAPACITY_MIN).fill(FREE);
  #values: (Value | undefined)[] = emptyCells(CAPACITY_MIN);
  #mask: number = CAPACITY_MIN - 1;
  #last: number;
  #count = 0;

  /**
   * The first id is `last + 1`. After `end - 1`, ids wrap around to 1, so the range must be large
   * enough that no response to an old id can still arrive.
   */
  constructor(last = 0, end: number = Number.MAX_SAFE_INTEGER) {
    this.#last = last;
    this.#end = end;
  }

  get size(): number {
    return this.#count;
  }

  /** Returns the next id. Either `set` it before calling this again, or leave it unused. */
  nextId(): number {
    if (this.#count * 2 > this.#mask) this.#grow();
    do this.#last = this.#last + 1 < this.#end ? this.#last + 1 : 1;
    while (this.#ids[this.#last & this.#mask] !== FREE);
    return this.#last;
  }

  set(id: number, value: Value): void {
    const cell = id & this.#mask;
    assert(this.#ids[cell] === FREE, "the cell for id {} is taken", id);
    this.#ids[cell] = id;
    this.#values[cell] = value;
    this.#count++;
  }

  get(id: number): Value | undefined {
    const cell = id & this.#mask;
    return this.#ids[cell] === id ? this.#values[cell] : undefined;
  }

  /** Removes and returns the value, if it is present. */
  take(id: number): Value | undefined {
    const cell = id & this.#mask;
    if (this.#ids[cell] !== id) return undefined;
    const value = this.#values[cell];
    this.#ids[cell] = FREE;
    this.#values[cell] = undefined;
    this.#count--;
    return value;
  }

  /** Returns the current ids in no particular order. */
  ids(): number[] {
    const ids: number[] = [];
    for (const id of this.#ids) if (id !== FREE) ids.push(id);
    return ids;
  }

  /** Doubles the capacity. Ids in different cells cannot collide in the larger table. */
  #grow(): void {
    const ids = this.#ids;
    const values = this.#values;
    const capacity = ids.length * 2;
    this.#mask = capacity - 1;
    this.#ids = new Float64Array(capacity).fill(FREE);
    this.#values = emptyCells(capacity);
    for (let i = 0; i < ids.length; i++) {
      if (ids[i] === FREE) continue;
      this.#ids[ids[i]! & this.#mask] = ids[i]!;
      this.#values[ids[i]! & this.#mask] = values[i];
    }
  }
}

function emptyCells<Value>(count: number): (Value | undefined)[] {
  return new Array<undefined>(count).fill(undefined);
}
