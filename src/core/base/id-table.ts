/**
 * Things under way, each by a number that whoever answers will name.
 *
 * Numbers go up one by one and are handed out once; 0 is not, it is free to mean "nobody". Where a
 * thing stands follows from its number, so finding it costs one look; a number whose place is still
 * taken is passed over:
 *
 *     places      0    1    2    3    4    5    6    7
 *     under way        9        11                           two of eight
 *     handed out next: 12, 13, 14, 15, 16, 18 …              17 would stand where 9 stands
 *
 * A `Map` would do the same and cost more than all else: every few dozen insertions it moves to a
 * new table, the old one goes on pointing to what was under way then, and so what lived for a
 * millisecond is carried into the old generation, again and again.
 */
import { assert } from "./assert.ts";

const CAPACITY_MIN = 64;
/** No number. */
const FREE = -1;

export class IdTable<Value extends object> {
  readonly #end: number;
  #ids: Float64Array = new Float64Array(CAPACITY_MIN).fill(FREE);
  #values: (Value | undefined)[] = emptySlots(CAPACITY_MIN);
  #mask: number = CAPACITY_MIN - 1;
  #last: number;
  #count = 0;

  /**
   * The first number is the one behind `last`. The one before `end` is followed by 1; by then the
   * first ones must be long forgotten by everybody.
   */
  constructor(last = 0, end: number = Number.MAX_SAFE_INTEGER) {
    this.#last = last;
    this.#end = end;
  }

  get size(): number {
    return this.#count;
  }

  /** The next number, for a thing to be `set` before the next one is asked for; or for nothing. */
  nextId(): number {
    if (this.#count * 2 > this.#mask) this.#grow();
    do this.#last = this.#last + 1 < this.#end ? this.#last + 1 : 1;
    while (this.#ids[this.#last & this.#mask] !== FREE);
    return this.#last;
  }

  set(id: number, value: Value): void {
    const slot = id & this.#mask;
    assert(this.#ids[slot] === FREE, "the place of number {} is taken", id);
    this.#ids[slot] = id;
    this.#values[slot] = value;
    this.#count++;
  }

  get(id: number): Value | undefined {
    const slot = id & this.#mask;
    return this.#ids[slot] === id ? this.#values[slot] : undefined;
  }

  /** The thing, if it was still there. */
  take(id: number): Value | undefined {
    const slot = id & this.#mask;
    if (this.#ids[slot] !== id) return undefined;
    const value = this.#values[slot];
    this.#ids[slot] = FREE;
    this.#values[slot] = undefined;
    this.#count--;
    return value;
  }

  /** Of all that are there now, in no order that means anything. */
  ids(): number[] {
    const ids: number[] = [];
    for (const id of this.#ids) if (id !== FREE) ids.push(id);
    return ids;
  }

  /** Two things whose places differ stand apart in a table of twice the size too. */
  #grow(): void {
    const ids = this.#ids;
    const values = this.#values;
    const capacity = ids.length * 2;
    this.#mask = capacity - 1;
    this.#ids = new Float64Array(capacity).fill(FREE);
    this.#values = emptySlots(capacity);
    for (let i = 0; i < ids.length; i++) {
      if (ids[i] === FREE) continue;
      this.#ids[ids[i]! & this.#mask] = ids[i]!;
      this.#values[ids[i]! & this.#mask] = values[i];
    }
  }
}

function emptySlots<Value>(count: number): (Value | undefined)[] {
  return new Array<undefined>(count).fill(undefined);
}
