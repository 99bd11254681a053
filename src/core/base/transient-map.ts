/**
 * A map for entries that live about as long as a request.
 *
 * A `Map` moves to a new table after a few deletions. The old table keeps its entries, and refers
 * to the new one. Once one table is in the old generation of the garbage collector, all later
 * tables and entries are therefore promoted too. This class ends that chain with a new `Map`.
 */
const DELETIONS_MIN = 64;

export class TransientMap<Key, Value> {
  #map: Map<Key, Value> = new Map();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  /** The result is valid until the next `delete`. */
  get entries(): ReadonlyMap<Key, Value> {
    return this.#map;
  }

  has(key: Key): boolean {
    return this.#map.has(key);
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  delete(key: Key): void {
    this.#map.delete(key);
    if (++this.#deletions < DELETIONS_MIN + 2 * this.#map.size) return;
    this.#map = new Map(this.#map);
    this.#deletions = 0;
  }
}
