/**
 * The bytes of many keys, outside the heap of the garbage collector.
 *
 *     piece   [length u16 | key] [length u16 | key] …        one MiB each
 *     free    [start of the next free one u32 | …            a list for each length
 *
 * The room of a key that is gone is for the next one of just its length: keys of one kind are
 * alike, so that fits nearly always, and nothing is ever moved.
 */
import { assert } from "../base/assert.ts";
import { decodeBinaryString } from "../base/bytes.ts";
import type { Key } from "../model/ring/key.ts";

const CHUNK_LOG2 = 20;
const CHUNK_BYTES = 1 << CHUNK_LOG2;
const CHUNKS_MAX = 4096;
const LENGTH_BYTES = 2;
/** No key starts so near to the end of the last piece. */
const NO_OFFSET = 0xffff_ffff;

export class KeyArena {
  readonly #chunks: Uint8Array[] = [];
  /** By length: where the first free room of that length starts. */
  readonly #free: Map<number, number> = new Map();
  #used = CHUNK_BYTES;

  /** Answers where it starts. */
  add(key: Key): number {
    const start = this.#allocate(key.length);
    const chunk = this.#chunks[start >>> CHUNK_LOG2]!;
    const at = start & (CHUNK_BYTES - 1);
    chunk[at] = key.length >>> 8;
    chunk[at + 1] = key.length;
    for (let i = 0; i < key.length; i++) chunk[at + LENGTH_BYTES + i] = key.charCodeAt(i);
    return start;
  }

  remove(start: number): void {
    const chunk = this.#chunks[start >>> CHUNK_LOG2]!;
    const at = start & (CHUNK_BYTES - 1);
    const length = (chunk[at]! << 8) | chunk[at + 1]!;
    // A key has a bucket, a slash and a name, so the number of a place fits over it.
    const next = this.#free.get(length) ?? NO_OFFSET;
    for (let i = 0; i < 4; i++) chunk[at + i] = next >>> (24 - 8 * i);
    this.#free.set(length, start);
  }

  keyAt(start: number): Key {
    const chunk = this.#chunks[start >>> CHUNK_LOG2]!;
    const at = start & (CHUNK_BYTES - 1);
    const length = (chunk[at]! << 8) | chunk[at + 1]!;
    return decodeBinaryString(chunk, at + LENGTH_BYTES, at + LENGTH_BYTES + length) as Key;
  }

  isAt(start: number, key: Key): boolean {
    const chunk = this.#chunks[start >>> CHUNK_LOG2]!;
    const at = start & (CHUNK_BYTES - 1);
    if (((chunk[at]! << 8) | chunk[at + 1]!) !== key.length) return false;
    const keyAt = at + LENGTH_BYTES;
    for (let i = 0; i < key.length; i++) {
      if (chunk[keyAt + i] !== key.charCodeAt(i)) return false;
    }
    return true;
  }

  #allocate(length: number): number {
    const free = this.#free.size === 0 ? undefined : this.#free.get(length);
    if (free !== undefined) return this.#takeFree(length, free);
    const size = LENGTH_BYTES + length;
    if (this.#used + size > CHUNK_BYTES) {
      assert(this.#chunks.length < CHUNKS_MAX, "more than {} MiB of keys in one store", CHUNKS_MAX);
      this.#chunks.push(new Uint8Array(CHUNK_BYTES));
      this.#used = 0;
    }
    const start = (this.#chunks.length - 1) * CHUNK_BYTES + this.#used;
    this.#used += size;
    return start;
  }

  #takeFree(length: number, start: number): number {
    const chunk = this.#chunks[start >>> CHUNK_LOG2]!;
    const at = start & (CHUNK_BYTES - 1);
    let next = 0;
    for (let i = 0; i < 4; i++) next = next * 0x100 + chunk[at + i]!;
    if (next === NO_OFFSET) this.#free.delete(length);
    else this.#free.set(length, next);
    return start;
  }
}
