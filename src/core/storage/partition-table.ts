/**
 * Maps the partitions of an engine to values.
 *
 * Hints, commit logs and the node's own state use partition numbers far above those of keys. V8
 * would store one array with such gaps as a hash table, so each range of numbers has its own array.
 */
import { loadArray, saveArray, type SavedArrays } from "./saved-arrays.ts";

const PAGE_BITS = 10;
const PAGE_MASK: number = (1 << PAGE_BITS) - 1;

export class PartitionTable<Value> {
  /** An exclusive upper bound of the partitions that have a value. */
  end = 0;
  readonly #pages: ((Value | undefined)[] | undefined)[] = [];

  get(partition: number): Value | undefined {
    return this.#pages[partition >>> PAGE_BITS]?.[partition & PAGE_MASK];
  }

  /** Returns the value. */
  set(partition: number, value: Value): Value {
    (this.#pages[partition >>> PAGE_BITS] ??= [])[partition & PAGE_MASK] = value;
    this.end = Math.max(this.end, partition + 1);
    return value;
  }

  *save(saveValue: (value: Value) => SavedArrays): SavedArrays {
    const partitions: number[] = [];
    // `forEach` skips the gaps of a sparse array.
    this.#pages.forEach((page, at) =>
      page!.forEach((_, i) => partitions.push((at << PAGE_BITS) + i)),
    );
    yield* saveArray(new Int32Array(partitions));
    for (const partition of partitions) yield* saveValue(this.get(partition)!);
  }

  *load(loadValue: () => SavedArrays<Value>): SavedArrays {
    for (const partition of yield* loadArray(Int32Array)) this.set(partition, yield* loadValue());
  }

  *[Symbol.iterator](): Generator<Value, void> {
    for (const page of this.#pages) {
      for (const value of page ?? []) if (value !== undefined) yield value;
    }
  }
}
