/**
 * A large array of unsigned 32-bit integers, stored outside the garbage-collected heap.
 *
 * It grows by adding pages, and never copies more than its first page. With millions of entries, a
 * copy of all would cause a noticeable pause.
 */
const PAGE_LOG2 = 14;
const PAGE_LENGTH = 1 << PAGE_LOG2;

export class PagedUint32Array {
  readonly #pages: Uint32Array[];

  /** With `firstLength`, the first page starts that small, for an array that is usually short. */
  constructor(firstLength?: number) {
    this.#pages = firstLength === undefined ? [] : [new Uint32Array(firstLength)];
  }

  /** `index` must not exceed the highest index set so far. Entries that were never set are zero. */
  get(index: number): number {
    return this.#pages[index >>> PAGE_LOG2]![index & (PAGE_LENGTH - 1)]!;
  }

  set(index: number, value: number): void {
    const at = index & (PAGE_LENGTH - 1);
    const page = this.#pages[index >>> PAGE_LOG2];
    (page !== undefined && at < page.length ? page : this.#growTo(index))[at] = value;
  }

  /** Yields writable views that together cover the first `length` entries. */
  *views(length: number): Generator<Uint32Array, void> {
    for (let start = 0; start < length; start += PAGE_LENGTH) {
      const end = Math.min(length, start + PAGE_LENGTH);
      yield this.#growTo(end - 1).subarray(0, end - start);
    }
  }

  /** Returns the page of the index. */
  #growTo(index: number): Uint32Array {
    const pages = this.#pages;
    const first = pages[0];
    if (first !== undefined && first.length < Math.min(index + 1, PAGE_LENGTH)) {
      pages[0] = new Uint32Array(Math.min(index + 1 + (index >> 1), PAGE_LENGTH));
      pages[0].set(first);
    }
    while (pages.length <= index >>> PAGE_LOG2) pages.push(new Uint32Array(PAGE_LENGTH));
    return pages[index >>> PAGE_LOG2]!;
  }
}
