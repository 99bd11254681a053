/**
 * Tracks the keys or leaves written in the last few seconds. They are probably still
 * replicating, so anti-entropy should not repair them.
 *
 * There are two bitmaps indexed by an ID, one for the current window and one for the previous
 * one, and they rotate every `windowMs`. A key counts as recent for one to two windows. A false
 * positive only defers a key to a later round. Each bitmap takes 128 KiB, regardless of the load.
 */
import type { Instant } from "../../base/instant.ts";

const BITS_LOG2 = 20;
const BIT_MASK: number = (1 << BITS_LOG2) - 1;
const WORDS: number = 1 << (BITS_LOG2 - 5);

export class RecentWrites {
  readonly #windowMs: number;
  #filling: Uint32Array = new Uint32Array(WORDS);
  #before: Uint32Array = new Uint32Array(WORDS);
  #startedAt = Number.NEGATIVE_INFINITY;
  /** The number of the current window. */
  #window = 0;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  onWrite(now: Instant, id: number): void {
    this.#rotate(now);
    const bit = bitOf(id, this.#window);
    this.#filling[bit >>> 5]! |= 1 << (bit & 31);
  }

  has(now: Instant, id: number): boolean {
    this.#rotate(now);
    return hasBit(this.#filling, id, this.#window) || hasBit(this.#before, id, this.#window - 1);
  }

  #rotate(now: Instant): void {
    const elapsedMs = now - this.#startedAt;
    if (elapsedMs < this.#windowMs) return;
    // Rule A13: a key that shares its bit with a hot key gets another bit in the next window.
    this.#window++;
    const filled = this.#filling;
    this.#filling = this.#before.fill(0);
    const isNextWindow = elapsedMs < this.#windowMs * 2;
    this.#before = isNextWindow ? filled : filled.fill(0);
    this.#startedAt = isNextWindow ? this.#startedAt + this.#windowMs : now;
  }
}

function bitOf(id: number, window: number): number {
  return (id + Math.imul(id >>> BITS_LOG2, window)) & BIT_MASK;
}

function hasBit(bitmap: Uint32Array, id: number, window: number): boolean {
  const bit = bitOf(id, window);
  return ((bitmap[bit >>> 5]! >>> (bit & 31)) & 1) === 1;
}
