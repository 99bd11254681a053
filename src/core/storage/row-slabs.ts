/**
 * Stores the keys and rows of the memory engine in slabs, outside the garbage-collected heap.
 *
 *     location   slab number · 2^15 + offset / 8, as a signed 32-bit integer
 *     slab       entry …                                                 256 KiB
 *     entry      owner i32 | key length u16 | row length u16 | key | row   padded to 8 bytes
 *
 * A row that a caller has read must never change. How that is ensured depends on its size:
 *
 *     up to 512 B     A read returns a copy, so a row of the same padded size is written in place.
 *     below 16 KiB    A read returns a view of the slab, so every write appends a new entry.
 *     larger          The row has its own array, and its entry holds only the key.
 *
 * Replaced entries leave unused space. When there is too much, each write moves the entries of one
 * sparse slab to the current slab, so no write takes long.
 */
import { decodeBinaryString } from "../base/bytes.ts";
import { areBytesBelow } from "./key-order.ts";
import { digitOf } from "./sort-keys.ts";

export const NO_LOCATION = -1;

const SLAB_BYTES = 256 * 1024;
const WORD_MASK: number = SLAB_BYTES / 4 - 1;
const UNIT_LOG2 = 3;
const SLAB_UNITS_LOG2 = 15;
const HEADER_BYTES = 8;
const COPIED_BYTES_MAX = 512;
const COPY_BUFFER_BYTES = 64 * 1024;
const LARGE_BYTES_MIN = 16 * 1024;
/** The row length in the header of an entry whose row has its own array. */
const LARGE = 0xffff;
/** The owner of an entry that was replaced or removed. */
const NO_OWNER = -1;
/** Locations can address 32 GiB, which holds this much together with the unused space. */
const LIVE_BYTES_MAX: number = 20 * 2 ** 30;
/** Small stores may have this much more unused space, because it spares them most moves. */
const SLACK_BYTES: number = 8 * 1024 * 1024;
/** Compaction takes the sparsest of this many slabs. */
const SAMPLED_SLABS = 32;

/** Called for an entry that compaction has moved. */
export type OnMoved = (owner: number, from: number, to: number) => void;

class Slab {
  readonly number: number;
  /** Unlike a number, it is never used again. */
  readonly serial: number;
  readonly buffer: ArrayBuffer = new ArrayBuffer(SLAB_BYTES);
  readonly bytes: Uint8Array = new Uint8Array(this.buffer);
  readonly words: Int32Array = new Int32Array(this.buffer);
  used = 0;
  live = 0;

  constructor(number: number, serial: number) {
    this.number = number;
    this.serial = serial;
  }
}

export class RowSlabs {
  readonly #slabBytesMax: number;
  readonly #onMoved: OnMoved;
  readonly #slabs: (Slab | undefined)[] = [];
  readonly #slabsBySerial: Map<number, Slab> = new Map();
  #slabsCreated = 0;
  readonly #freeNumbers: number[] = [];
  readonly #largeRows: Map<number, Uint8Array> = new Map();
  #current: Slab = this.#newSlab();
  /** The slab that compaction examined last. */
  #cursor = 0;
  #liveBytes = 0;
  #largeBytes = 0;
  #copyBuffer: ArrayBuffer = new ArrayBuffer(0);
  #copyWords: Int32Array = new Int32Array(0);
  #copiedWords = 0;

  /** Above `slabBytesMax`, less unused space is tolerated. */
  constructor(slabBytesMax: number, onMoved: OnMoved) {
    this.#slabBytesMax = slabBytesMax;
    this.#onMoved = onMoved;
  }

  /** The size of the live entries and their rows. */
  get bytes(): number {
    return this.#liveBytes + this.#largeBytes;
  }

  /** Whether the entries must not grow any further. */
  get isFull(): boolean {
    return this.#liveBytes >= LIVE_BYTES_MAX;
  }

  /** Stores the key from `keyStart` on, and its row. `owner` is not negative. */
  add(owner: number, key: string, keyStart: number, row: Uint8Array): number {
    const keyLength = key.length - keyStart;
    const isLarge = row.length >= LARGE_BYTES_MIN;
    const lengths = lengthsOf(keyLength, isLarge ? LARGE : row.length);
    const location = this.#allocate(entryBytes(lengths));
    const { bytes, words } = this.#current;
    const start = startOf(location);
    words[start >> 2] = owner;
    words[(start >> 2) + 1] = lengths;
    const keyAt = start + HEADER_BYTES;
    for (let i = 0; i < keyLength; i++) bytes[keyAt + i] = key.charCodeAt(keyStart + i);
    if (isLarge) {
      this.#largeRows.set(location, new Uint8Array(row));
      this.#largeBytes += row.length;
    } else bytes.set(row, keyAt + keyLength);
    return location;
  }

  /** Replaces the row of an entry in place, and returns false if that is impossible. */
  overwrite(location: number, row: Uint8Array): boolean {
    const { bytes, words } = this.#slabOf(location);
    const start = startOf(location);
    const before = words[(start >> 2) + 1]!;
    if (rowLengthOf(before) > COPIED_BYTES_MAX || row.length > COPIED_BYTES_MAX) return false;
    const lengths = lengthsOf(keyLengthOf(before), row.length);
    if (entryBytes(lengths) !== entryBytes(before)) return false;
    words[(start >> 2) + 1] = lengths;
    bytes.set(row, start + HEADER_BYTES + keyLengthOf(lengths));
    return true;
  }

  remove(location: number): void {
    const slab = this.#slabOf(location);
    const at = startOf(location) >> 2;
    const lengths = slab.words[at + 1]!;
    if (rowLengthOf(lengths) === LARGE) {
      this.#largeBytes -= this.rowLengthAt(location);
      this.#largeRows.delete(location);
    }
    slab.words[at] = NO_OWNER;
    slab.live -= entryBytes(lengths);
    this.#liveBytes -= entryBytes(lengths);
    if (slab.live === 0 && slab !== this.#current) this.#free(slab);
  }

  /** Returns whether the entry has the part of the key from `keyStart` on. */
  hasKey(location: number, key: string, keyStart: number): boolean {
    const { bytes, words } = this.#slabOf(location);
    const start = startOf(location);
    const length = keyLengthOf(words[(start >> 2) + 1]!);
    if (length !== key.length - keyStart) return false;
    for (let i = 0; i < length; i++) {
      if (bytes[start + HEADER_BYTES + i] !== key.charCodeAt(keyStart + i)) return false;
    }
    return true;
  }

  /** Returns whether the entry's key sorts before the part of the bound from `boundStart` on. */
  isKeyBelow(location: number, bound: string, boundStart: number): boolean {
    const { bytes, words } = this.#slabOf(location);
    const start = startOf(location);
    const length = keyLengthOf(words[(start >> 2) + 1]!);
    return areBytesBelow(bytes, start + HEADER_BYTES, length, bound, boundStart);
  }

  /** Returns the digit of the entry's key from its byte `offset` on. */
  digitAt(location: number, offset: number): number {
    const start = startOf(location) + HEADER_BYTES + offset;
    const length = keyLengthOf(this.#lengthsAt(location)) - offset;
    return digitOf(this.#slabOf(location).bytes, start, length);
  }

  /** Reads the start of an entry into the CPU's cache. The result has no meaning. */
  touch(location: number): number {
    const { words } = this.#slabOf(location);
    const at = startOf(location) >> 2;
    return words[at]! ^ words[(at + 16) & WORD_MASK]! ^ words[(at + 32) & WORD_MASK]!;
  }

  keyAt(location: number): string {
    const keyAt = startOf(location) + HEADER_BYTES;
    const length = keyLengthOf(this.#lengthsAt(location));
    return decodeBinaryString(this.#slabOf(location).bytes, keyAt, keyAt + length);
  }

  rowAt(location: number): Uint8Array {
    const slab = this.#slabOf(location);
    const start = startOf(location);
    const lengths = slab.words[(start >> 2) + 1]!;
    const rowStart = start + HEADER_BYTES + keyLengthOf(lengths);
    const length = rowLengthOf(lengths);
    if (length <= COPIED_BYTES_MAX) return this.#copy(slab.words, rowStart, length);
    if (length === LARGE) return this.#largeRows.get(location)!;
    return new Uint8Array(slab.buffer, rowStart, length);
  }

  /** Returns a name for an entry that, unlike its location, can only grow when the entry moves. */
  sequenceAt(location: number): number {
    return this.#slabOf(location).serial * SLAB_BYTES + startOf(location);
  }

  locationOfSequence(sequence: number): number {
    const { number } = this.#slabsBySerial.get(Math.floor(sequence / SLAB_BYTES))!;
    return locationOf(number, sequence % SLAB_BYTES);
  }

  ownerAt(location: number): number {
    return this.#slabOf(location).words[startOf(location) >> 2]!;
  }

  rowLengthAt(location: number): number {
    const length = rowLengthOf(this.#lengthsAt(location));
    return length === LARGE ? this.#largeRows.get(location)!.length : length;
  }

  /** Empties at most one slab, if there is too much unused space. */
  compact(): void {
    const live = this.#liveBytes;
    // The current slab is still being filled, so its space does not count.
    const slabBytes = (this.#slabCount - 1) * SLAB_BYTES;
    const unusedMax =
      slabBytes > this.#slabBytesMax ? live / 3 : Math.min(2 * live, live / 2 + SLACK_BYTES);
    if (slabBytes - live <= unusedMax) return;
    const slab = this.#sparsestOfSample();
    // Some slab is at most as full as the average, and a later sample will include it.
    if (slab !== undefined && slab.live * slabBytes <= live * SLAB_BYTES) this.#moveEntries(slab);
  }

  get #slabCount(): number {
    return this.#slabs.length - this.#freeNumbers.length;
  }

  #sparsestOfSample(): Slab | undefined {
    let sparsest: Slab | undefined = undefined;
    for (let left = Math.min(SAMPLED_SLABS, this.#slabCount); left > 0;) {
      this.#cursor = (this.#cursor + 1) % this.#slabs.length;
      const slab = this.#slabs[this.#cursor];
      if (slab === undefined) continue;
      left--;
      if (slab !== this.#current && slab.live < (sparsest?.live ?? Infinity)) sparsest = slab;
    }
    return sparsest;
  }

  #moveEntries(slab: Slab): void {
    const { words } = slab;
    for (let at = 0; slab.live > 0; at += entryBytes(words[at + 1]!) >> 2) {
      const owner = words[at]!;
      if (owner === NO_OWNER) continue;
      const size = entryBytes(words[at + 1]!);
      const from = locationOf(slab.number, at << 2);
      const to = this.#allocate(size);
      copyWords(words, at, this.#current.words, startOf(to) >> 2, size >> 2);
      if (rowLengthOf(words[at + 1]!) === LARGE) {
        const row = this.#largeRows.get(from)!;
        this.#largeRows.set(to, row);
        this.#largeBytes += row.length;
      }
      this.#onMoved(owner, from, to);
      this.remove(from);
    }
  }

  /** Copies whole words, which is faster than creating a view of the row and copying that. */
  #copy(words: Int32Array, start: number, length: number): Uint8Array {
    const count = ((start & 3) + length + 3) >> 2;
    if (this.#copiedWords + count > this.#copyWords.length) {
      this.#copyBuffer = new ArrayBuffer(COPY_BUFFER_BYTES);
      this.#copyWords = new Int32Array(this.#copyBuffer);
      this.#copiedWords = 0;
    }
    const at = this.#copiedWords;
    this.#copiedWords += count;
    copyWords(words, start >> 2, this.#copyWords, at, count);
    return new Uint8Array(this.#copyBuffer, (at << 2) + (start & 3), length);
  }

  /** Returns a location in the slab that is then the current one. */
  #allocate(size: number): number {
    if (this.#current.used + size > SLAB_BYTES) {
      if (this.#current.live === 0) this.#free(this.#current);
      this.#current = this.#newSlab();
    }
    const slab = this.#current;
    slab.used += size;
    slab.live += size;
    this.#liveBytes += size;
    return locationOf(slab.number, slab.used - size);
  }

  #newSlab(): Slab {
    const slab = new Slab(this.#freeNumbers.pop() ?? this.#slabs.length, this.#slabsCreated++);
    this.#slabs[slab.number] = slab;
    this.#slabsBySerial.set(slab.serial, slab);
    return slab;
  }

  #free({ number, serial }: Slab): void {
    this.#slabsBySerial.delete(serial);
    this.#slabs[number] = undefined;
    this.#freeNumbers.push(number);
  }

  #slabOf(location: number): Slab {
    return this.#slabs[location >>> SLAB_UNITS_LOG2]!;
  }

  #lengthsAt(location: number): number {
    return this.#slabOf(location).words[(startOf(location) >> 2) + 1]!;
  }
}

function locationOf(slab: number, start: number): number {
  return (slab << SLAB_UNITS_LOG2) | (start >> UNIT_LOG2);
}

/** Returns the offset of an entry in its slab. */
function startOf(location: number): number {
  return (location << UNIT_LOG2) & (SLAB_BYTES - 1);
}

/** Returns the second word of a header. */
function lengthsOf(keyLength: number, rowLength: number): number {
  return (keyLength << 16) | rowLength;
}

function keyLengthOf(lengths: number): number {
  return lengths >>> 16;
}

function rowLengthOf(lengths: number): number {
  return lengths & 0xffff;
}

/** Returns the size of an entry, including its header and padding. */
function entryBytes(lengths: number): number {
  const rowBytes = rowLengthOf(lengths) === LARGE ? 0 : rowLengthOf(lengths);
  return (HEADER_BYTES + keyLengthOf(lengths) + rowBytes + 7) & ~7;
}

function copyWords(
  source: Int32Array,
  from: number,
  target: Int32Array,
  to: number,
  count: number,
): void {
  for (let i = 0; i < count; i++) target[to + i] = source[from + i]!;
}
