/**
 * A byte buffer that grows and is truncated at its end, backed by one array with spare capacity.
 *
 *     ├─ length ─┤─ spare ──┤      a write copies only its own bytes. A full array doubles, so
 *                                  growth copies about twice the final size in total.
 *
 * A write past the end leaves a hole that reads as zeros, as in a file.
 */
import { assert } from "../../../core/base/assert.ts";

const CAPACITY_MIN = 512;

export class GrowableBuffer {
  #array: Uint8Array = new Uint8Array(0);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  write(at: number, bytes: Uint8Array): void {
    this.extend(at + bytes.length);
    this.#array.set(bytes, at);
  }

  /** Grows the buffer to at least `length`, filling it with zeros. */
  extend(length: number): void {
    if (length <= this.#length) return;
    if (length > this.#array.length) {
      const larger = new Uint8Array(Math.max(length, this.#array.length * 2, CAPACITY_MIN));
      larger.set(this.view(0, this.#length));
      this.#array = larger;
    } else {
      // The spare capacity may still hold truncated bytes.
      this.#array.fill(0, this.#length, length);
    }
    this.#length = length;
  }

  /** Truncates the buffer to at most `length`. */
  cut(length: number): void {
    this.#length = Math.min(length, this.#length);
  }

  /** Returns a view without copying. Later writes may change it. */
  view(from: number, to: number): Uint8Array {
    return this.#array.subarray(from, Math.min(to, this.#length));
  }

  copy(from: number, to: number): Uint8Array {
    return this.#array.slice(from, Math.min(to, this.#length));
  }

  flipBit(at: number, bit: number): void {
    assert(at < this.#length, "there is no byte {} in a buffer of length {}", at, this.#length);
    this.#array[at] = this.#array[at]! ^ (1 << bit);
  }
}
