/**
 * Limits the keys that the terms of a node remember as current while they have no agreement. Each
 * term has a set of its own.
 */
import type { Key } from "../model/keys/key.ts";

const CURRENT_KEYS_MAX = 262_144;

export class CurrentKeys {
  readonly #sets: Set<Set<Key>> = new Set();
  readonly #countMax: number;
  #count = 0;

  constructor(countMax: number = CURRENT_KEYS_MAX) {
    this.#countMax = countMax;
  }

  /** At the limit all terms start again, so that idle ones cannot keep the room of busy ones. */
  add(keys: Set<Key>, key: Key): void {
    if (keys.has(key)) return;
    if (this.#count >= this.#countMax) for (const each of this.#sets) this.clear(each);
    if (keys.size === 0) this.#sets.add(keys);
    keys.add(key);
    this.#count++;
  }

  clear(keys: Set<Key>): void {
    this.#count -= keys.size;
    this.#sets.delete(keys);
    keys.clear();
  }
}
