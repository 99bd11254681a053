/**
 * Stores the bytes of many keys in typed arrays, outside the garbage-collected heap.
 *
 *     chunk        [length u16 | key] [length u16 | key] …     1 MiB each
 *     free entry   [offset of the next free entry u32 | …      one free list per key length
 *
 * The space of a removed key is reused for the next key of exactly the same length. Keys of one
 * kind tend to have similar lengths, so the space is nearly always reused, and keys never have to
 * move.
 */
import { assert } from "../base/assert.ts";
import { decodeBinaryString } from "../base/bytes.ts";
import type { Key } from "../model/keys/key.ts";
import { areBytesBelow } from "./key-order.ts";
import {
  loadArray,
  loadNumbers,
  saveArray,
  type SavedArrays,
  saveNumbers,
} from "./saved-arrays.ts";
import { digitOf } from "./sort-keys.ts";

const CHUNK_LOG2 = 20;
export const CHUNK_BYTES: number = 1 << CHUNK_LOG2;
const CHUNKS_MAX = 4096;
const SPARE_CHUNKS = 64;
const LENGTH_BYTES = 2;
/** Ends a free list. No key can start this close to the end of the last chunk. */
const NO_OFFSET = 0xffff_ffff;

export class KeyArena {
  readonly #chunks: Uint8Array[] = [];
  /** The offset of the first free entry, by key length. */
  readonly #free: Map<number, number> = new Map();
  #used = CHUNK_BYTES;
  #count = 0;
  /** The total length of the stored keys. */
  keyBytes = 0;

  /** How much of the arena's fixed capacity is in use, from 0 to 1. */
  get share(): number {
    if (this.isFull) return 1;
    return (this.keyBytes + this.#count * LENGTH_BYTES) / (CHUNKS_MAX * CHUNK_BYTES);
  }

  /**
   * Whether only the spare chunks are left, which are for writes that cannot be rejected. Removed
   * keys leave space only for keys of the same length, so this lasts until a restart.
   */
  get isFull(): boolean {
    return this.#chunks.length >= CHUNKS_MAX - SPARE_CHUNKS;
  }

  /** Whether removed keys have left more unused space than the stored keys take. */
  get isSparse(): boolean {
    const end = (this.#chunks.length - 1) * CHUNK_BYTES + this.#used;
    return end > 2 * (this.keyBytes + this.#count * LENGTH_BYTES);
  }

  /** Stores a key and returns its offset. */
  add(key: Key): number {
    const start = this.#allocate(key.length);
    this.keyBytes += key.length;
    this.#count++;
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
    this.keyBytes -= length;
    this.#count--;
    // A key has a bucket, a slash and a name, so every entry has space for a 4-byte offset.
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

  /** Whether a key sorts before a bound, with which it shares its first `shared` bytes. */
  isBelow(start: number, bound: string, shared: number): boolean {
    const chunk = this.#chunks[start >>> CHUNK_LOG2]!;
    const at = start & (CHUNK_BYTES - 1);
    const length = (chunk[at]! << 8) | chunk[at + 1]!;
    return areBytesBelow(chunk, at + LENGTH_BYTES + shared, length - shared, bound, shared);
  }

  /** Reads the start of a key into the CPU's cache. The result has no meaning. */
  touch(start: number): number {
    return this.#chunks[start >>> CHUNK_LOG2]![start & (CHUNK_BYTES - 1)]!;
  }

  /** Returns the digit of a key from its byte `offset` on. */
  digitAt(start: number, offset: number): number {
    const chunk = this.#chunks[start >>> CHUNK_LOG2]!;
    const at = start & (CHUNK_BYTES - 1);
    const length = (chunk[at]! << 8) | chunk[at + 1]!;
    return digitOf(chunk, at + LENGTH_BYTES + offset, length - offset);
  }

  *save(): SavedArrays {
    yield saveNumbers(this.#chunks.length, this.#used, this.#count, this.keyBytes);
    yield* saveArray(new Uint32Array([...this.#free].flat()));
    for (const chunk of this.#chunks) {
      yield chunk === this.#chunks.at(-1) ? chunk.subarray(0, this.#used) : chunk;
    }
  }

  *load(): SavedArrays {
    const saved = yield* loadNumbers("chunks", "used", "count", "keyBytes");
    [this.#used, this.#count, this.keyBytes] = [saved.used, saved.count, saved.keyBytes];
    const free = yield* loadArray(Uint32Array);
    for (let at = 0; at < free.length; at += 2) this.#free.set(free[at]!, free[at + 1]!);
    for (let left = saved.chunks; left > 0; left--) {
      const chunk = new Uint8Array(CHUNK_BYTES);
      this.#chunks.push(chunk);
      yield left === 1 ? chunk.subarray(0, this.#used) : chunk;
    }
  }

  #allocate(length: number): number {
    const free = this.#free.size === 0 ? undefined : this.#free.get(length);
    if (free !== undefined) return this.#takeFree(length, free);
    const size = LENGTH_BYTES + length;
    if (this.#used + size > CHUNK_BYTES) {
      assert(
        this.#chunks.length < CHUNKS_MAX,
        "the store holds more than {} MiB of keys",
        CHUNKS_MAX,
      );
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
