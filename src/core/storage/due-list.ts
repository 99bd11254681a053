/**
 * A sorted set of pairs of a number and an ID, for `RowIndex`. The pairs are kept in chunks of two
 * arrays. With numeric IDs, both are outside the garbage-collected heap.
 */
import { loadNumbers, type SavedArrays, saveNumbers } from "./saved-arrays.ts";

/** A full chunk is split in two, and two neighbors are merged if they fit into half of one. */
const CHUNK_MAX = 512;
const CHUNK_HALF: number = CHUNK_MAX / 2;
/** The average size of a pair, including the unused part of its chunk. */
const PAIR_BYTES = 28;

/** What arrays and typed arrays have in common. */
interface Column<Value> {
  [at: number]: Value;
  copyWithin(target: number, start: number, end: number): unknown;
}

class Chunk<Id> {
  readonly orders: Float64Array = new Float64Array(CHUNK_MAX);
  readonly ids: Column<Id>;
  count = 0;

  /** The chunk holds IDs of the type of this one. */
  constructor(id: Id) {
    this.ids = (typeof id === "number" ? new Float64Array(CHUNK_MAX) : []) as Column<Id>;
  }

  /** Moves the pairs of another chunk from `start` on to the end of this one. */
  take(other: Chunk<Id>, start: number): this {
    for (let at = start; at < other.count; at++) {
      this.orders[this.count] = other.orders[at]!;
      this.ids[this.count++] = other.ids[at]!;
    }
    other.count = start;
    return this;
  }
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
    const chunk = (this.#chunks[index] ??= new Chunk(id));
    const { orders, ids } = chunk;
    const at = countUpTo(chunk, order, id);
    // Unlike an assignment, `copyWithin` does not extend an array.
    ids[chunk.count] = id;
    orders.copyWithin(at + 1, at, chunk.count);
    ids.copyWithin(at + 1, at, chunk.count);
    orders[at] = order;
    ids[at] = id;
    if (++chunk.count < CHUNK_MAX) return;
    this.#chunks.splice(index + 1, 0, new Chunk(id).take(chunk, CHUNK_HALF));
  }

  /** The pair must be in the set. */
  remove(order: number, id: Id): void {
    this.#size--;
    const index = this.#chunkOf(order, id);
    const chunk = this.#chunks[index]!;
    const at = countUpTo(chunk, order, id) - 1;
    chunk.orders.copyWithin(at, at + 1, chunk.count);
    chunk.ids.copyWithin(at, at + 1, chunk.count--);
    if (chunk.count === 0) return void this.#chunks.splice(index, 1);
    this.#mergeWithNext(index);
    if (index > 0) this.#mergeWithNext(index - 1);
  }

  /** Returns the first `limit` pairs that follow `after`, which need not be in the set. */
  read(after: readonly [number, Id] | undefined, limit: number): (readonly [number, Id])[] {
    const pairs: (readonly [number, Id])[] = [];
    let index = after === undefined ? 0 : this.#chunkOf(...after);
    for (let chunk = this.#chunks[index]; chunk !== undefined; chunk = this.#chunks[++index]) {
      for (let at = after ? countUpTo(chunk, ...after) : 0; at < chunk.count; at++) {
        if (pairs.push([chunk.orders[at]!, chunk.ids[at]!]) >= limit) return pairs;
      }
    }
    return pairs;
  }

  *save(this: DueList<number>): SavedArrays {
    yield saveNumbers(this.#chunks.length);
    for (const { orders, ids, count } of this.#chunks) {
      yield saveNumbers(count);
      for (const column of [orders, ids as Float64Array]) yield column.subarray(0, count);
    }
  }

  *load(this: DueList<number>): SavedArrays {
    for (let { left } = yield* loadNumbers("left"); left > 0; left--) {
      const chunk = Object.assign(new Chunk<number>(0), yield* loadNumbers("count"));
      const { orders, ids, count } = chunk;
      for (const column of [orders, ids as Float64Array]) yield column.subarray(0, count);
      this.#chunks.push(chunk);
      this.#size += count;
    }
  }

  #mergeWithNext(index: number): void {
    const [chunk, next] = [this.#chunks[index]!, this.#chunks[index + 1]];
    if (next === undefined || chunk.count + next.count > CHUNK_HALF) return;
    chunk.take(next, 0);
    this.#chunks.splice(index + 1, 1);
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
  let [low, high] = [0, chunk.count];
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
