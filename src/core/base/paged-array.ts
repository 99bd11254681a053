/**
 * A large array of unsigned 32-bit integers, stored outside the garbage-collected heap.
 *
 * It grows by adding pages and never copies existing data. With millions of entries, a copy would
 * cause a noticeable pause.
 */
const PAGE_LOG2 = 14;
const PAGE_LENGTH = 1 << PAGE_LOG2;

export class PagedUint32Array {
  readonly #pages: Uint32Array[] = [];

  /** `index` must not exceed the highest index set so far. Entries that were never set are zero. */
  get(index: number): number {
    return this.#pages[index >>> PAGE_LOG2]![index & (PAGE_LENGTH - 1)]!;
  }

  set(index: number, value: number): void {
    const page = index >>> PAGE_LOG2;
    while (this.#pages.length <= page) this.#pages.push(new Uint32Array(PAGE_LENGTH));
    this.#pages[page]![index & (PAGE_LENGTH - 1)] = value;
  }

  /** Yields writable views that together cover the first `length` entries. */
  *views(length: number): Generator<Uint32Array, void> {
    for (let page = 0; page * PAGE_LENGTH < length; page++) {
      this.#pages[page] ??= new Uint32Array(PAGE_LENGTH);
      yield this.#pages[page]!.subarray(0, length - page * PAGE_LENGTH);
    }
  }
}
