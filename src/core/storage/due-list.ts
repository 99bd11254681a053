/**
 * A sorted set of pairs of a number and an ID, for `RowIndex`. The pairs are kept in chunks of two
 * plain arrays, so that millions of numeric IDs create no objects for the garbage collector.
 */
import {
  loadArray,
  loadNumbers,
  saveArray,
  type SavedArrays,
  saveNumbers,
} from "./saved-arrays.ts";

/** A full chunk is split in two. */
const CHUNK_MAX = 256;
/** The average size of a pair, including the unused part of its chunk. */
const PAIR_BYTES = 24;

interface Chunk<Id> {
  readonly orders: number[];
  readonly ids: Id[];
}

export class DueList<Id extends number | string> {
  /** No chunk is empty. */
  readonly #chunks: Chunk<Id>[] = [];
  #size = 0;

  get bytes(): number {
    return this.#size * PAIR_BYTES;
  }

  add(order: number, id: Id): void {
    this.#size++;
    const index = this.#chunkOf(order, id);
    const chunk = this.#chunks[index];
    if (chunk === undefined) return void this.#chunks.push({ orders: [order], ids: [id] });
    const { orders, ids } = chunk;
    const at = countUpTo(chunk, order, id);
    orders.splice(at, 0, order);
    ids.splice(at, 0, id);
    if (ids.length < CHUNK_MAX) return;
    const half = CHUNK_MAX / 2;
    const lower = { orders: orders.slice(0, half), ids: ids.slice(0, half) };
    this.#chunks.splice(index, 1, lower, { orders: orders.slice(half), ids: ids.slice(half) });
  }

  /** The pair must be in the set. */
  remove(order: number, id: Id): void {
    this.#size--;
    const index = this.#chunkOf(order, id);
    const chunk = this.#chunks[index]!;
    const at = countUpTo(chunk, order, id) - 1;
    chunk.orders.splice(at, 1);
    chunk.ids.splice(at, 1);
    if (chunk.ids.length === 0) this.#chunks.splice(index, 1);
  }

  /** Returns the first `limit` pairs that follow `after`, which need not be in the set. */
  read(after: readonly [number, Id] | undefined, limit: number): (readonly [number, Id])[] {
    const pairs: (readonly [number, Id])[] = [];
    let index = after === undefined ? 0 : this.#chunkOf(...after);
    for (let chunk = this.#chunks[index]; chunk !== undefined; chunk = this.#chunks[++index]) {
      for (let at = after ? countUpTo(chunk, ...after) : 0; at < chunk.ids.length; at++) {
        if (pairs.push([chunk.orders[at]!, chunk.ids[at]!]) >= limit) return pairs;
      }
    }
    return pairs;
  }

  *save(this: DueList<number>): SavedArrays {
    yield saveNumbers(this.#chunks.length);
    for (const { orders, ids } of this.#chunks) {
      yield* saveArray(new Float64Array(orders));
      yield new Int32Array(ids);
    }
  }

  *load(this: DueList<number>): SavedArrays {
    for (let { left } = yield* loadNumbers("left"); left > 0; left--) {
      const orders = yield* loadArray(Float64Array);
      const ids = new Int32Array(orders.length);
      yield ids;
      this.#chunks.push({ orders: Array.from(orders), ids: Array.from(ids) });
      this.#size += ids.length;
    }
  }

  /** Returns the index of the last chunk that does not start after the pair, or 0. */
  #chunkOf(order: number, id: Id): number {
    let [low, high] = [1, this.#chunks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isAfter(this.#chunks[middle]!, 0, order, id)) high = middle;
      else low = middle + 1;
    }
    return low - 1;
  }
}

/** Counts the pairs of a chunk that are not greater than this one. */
function countUpTo<Id>(chunk: Chunk<Id>, order: number, id: Id): number {
  let [low, high] = [0, chunk.ids.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isAfter(chunk, middle, order, id)) high = middle;
    else low = middle + 1;
  }
  return low;
}

function isAfter<Id>({ orders, ids }: Chunk<Id>, at: number, order: number, id: Id): boolean {
  return orders[at] === order ? ids[at]! > id : orders[at]! > order;
}
