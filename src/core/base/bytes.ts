/**
 * The byte writer and reader that all codecs use.
 *
 * Fixed-width integers are big-endian. A varint has seven bits per byte, low bits first, and a
 * maximum of 2^53 - 1:
 *
 *     300 = 0b1_0010_1100  ->  1010_1100 0000_0010
 *
 * The reader handles untrusted input. Reads never throw and never allocate from an unchecked
 * length. The first read past the end, or the first invalid varint, sets `failed`, and all later
 * reads return zero or an empty value. A decoder can therefore read a whole structure and check
 * `failed` once.
 */
import { assert } from "./assert.ts";

export const EMPTY_BYTES: Uint8Array = new Uint8Array(0);

const SLAB_BYTES = 64 * 1024;
let slab = new ArrayBuffer(SLAB_BYTES);
let slabUsed = 0;

/**
 * Allocates zeroed bytes for short-lived data, such as a payload about to be stored or a message
 * about to be sent. Slicing a shared slab costs a fifth of a separate allocation, but a retained
 * slice keeps the whole slab alive. Copy any data that must last.
 */
export function allocTransient(count: number): Uint8Array {
  if (count > SLAB_BYTES / 8) return new Uint8Array(count);
  if (slabUsed + count > SLAB_BYTES) {
    slab = new ArrayBuffer(SLAB_BYTES);
    slabUsed = 0;
  }
  const start = slabUsed;
  slabUsed += count;
  return new Uint8Array(slab, start, count);
}

/** Copies bytes that must outlive their buffer, but only until a request ends. */
export function copyTransient(source: Uint8Array): Uint8Array {
  const copy = allocTransient(source.length);
  copy.set(source);
  return copy;
}

/**
 * Returns bytes that can be kept for long: a copy, unless the view fills most of its buffer. The
 * buffer must be one that is never reused.
 */
export function retainable(view: Uint8Array): Uint8Array {
  return 8 * view.length >= 7 * view.buffer.byteLength ? view : new Uint8Array(view);
}

/** V8 keeps an array of up to this size on its heap, until a view of it is made. */
const HEAP_ARRAY_BYTES_MAX = 64;

/** Returns a part of bytes that never change. A copy of a short array is cheaper than a view. */
export function partOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
  if (bytes.length > HEAP_ARRAY_BYTES_MAX) return bytes.subarray(start, end);
  const part = new Uint8Array(Math.max(0, end - start));
  for (let i = 0; i < part.length; i++) part[i] = bytes[start + i]!;
  return part;
}

/** From this size on, bytes that never change are passed on by reference instead of copied. */
export const UNCOPIED_BYTES_MIN: number = 1024 * 1024;

const U32 = 0x1_0000_0000;
/** Scratch space for converting between floats and bytes. */
const FLOAT = new DataView(new ArrayBuffer(8));
/** Up to this many bytes, a loop is faster than the fixed cost of `TypedArray.prototype.set`. */
const LOOP_COPY_MAX = 48;

export class ByteWriter {
  bytes: Uint8Array;
  length = 0;

  /**
   * Takes an initial capacity, or an array to write into if the caller knows the exact size. V8
   * allocates an array of up to 64 bytes on its heap, which is much cheaper than a larger one.
   */
  constructor(target: number | Uint8Array = 64) {
    this.bytes = typeof target === "number" ? new Uint8Array(target) : target;
  }

  /** Returns a copy of the written bytes. */
  finish(): Uint8Array {
    return this.bytes.slice(0, this.length);
  }

  /** Returns the written bytes without copying them. */
  view(): Uint8Array {
    return this.bytes.subarray(0, this.length);
  }

  /** Returns the underlying array without copying, and asserts that it is exactly full. */
  finishExact(): Uint8Array {
    assert(
      this.length === this.bytes.length,
      "{} of {} bytes written",
      this.length,
      this.bytes.length,
    );
    return this.bytes;
  }

  reset(): void {
    this.length = 0;
  }

  reserve(count: number): void {
    const needed = this.length + count;
    if (needed <= this.bytes.length) return;
    // The margin keeps the few bytes that follow a large value from causing another copy.
    const grown = new Uint8Array(Math.max(needed + (needed >>> 6), this.bytes.length * 2));
    grown.set(partOf(this.bytes, 0, this.length));
    this.bytes = grown;
  }

  u8(value: number): void {
    this.reserve(1);
    this.bytes[this.length++] = value;
  }

  u16(value: number): void {
    this.reserve(2);
    this.bytes[this.length++] = value >>> 8;
    this.bytes[this.length++] = value;
  }

  /** Accepts signed and unsigned values, and writes the low 32 bits. */
  u32(value: number): void {
    this.reserve(4);
    this.#u32At(this.length, value);
    this.length += 4;
  }

  /** Writes an integer below 2^48 in six bytes. */
  u48(value: number): void {
    this.u16(Math.floor(value / U32));
    this.u32(value);
  }

  f64(value: number): void {
    FLOAT.setFloat64(0, value);
    this.u32(FLOAT.getUint32(0));
    this.u32(FLOAT.getUint32(4));
  }

  /** Writes an integer below 2^53 in eight bytes. */
  u64(value: number): void {
    this.reserve(8);
    this.#u32At(this.length, Math.floor(value / U32));
    this.#u32At(this.length + 4, value);
    this.length += 8;
  }

  varint(value: number): void {
    if (value >= 0 && value < 0x80) {
      this.reserve(1);
      this.bytes[this.length++] = value;
      return;
    }
    assert(value >= 0 && value <= Number.MAX_SAFE_INTEGER, "varint out of range: {}", value);
    this.reserve(varintBytes(value));
    let rest = value;
    while (rest > 0x7fff_ffff) {
      this.bytes[this.length++] = (rest & 0x7f) | 0x80;
      rest = Math.floor(rest / 128);
    }
    while (rest > 0x7f) {
      this.bytes[this.length++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    this.bytes[this.length++] = rest;
  }

  raw(source: Uint8Array): void {
    const count = source.length;
    this.reserve(count);
    if (count > LOOP_COPY_MAX) {
      this.bytes.set(source, this.length);
    } else {
      const target = this.bytes;
      const at = this.length;
      for (let i = 0; i < count; i++) target[at + i] = source[i]!;
    }
    this.length += count;
  }

  /** Writes a varint length, then the bytes. */
  blob(source: Uint8Array): void {
    this.varint(source.length);
    this.raw(source);
  }

  /** Writes a varint length, then a binary string with one byte per character. */
  binary(text: string): void {
    const count = text.length;
    this.varint(count);
    this.reserve(count);
    const target = this.bytes;
    const at = this.length;
    for (let i = 0; i < count; i++) target[at + i] = text.charCodeAt(i);
    this.length += count;
  }

  /** Overwrites four bytes written earlier, for example a length that was not known then. */
  patchU32(at: number, value: number): void {
    assert(at + 4 <= this.length, "patch at {} beyond {}", at, this.length);
    this.#u32At(at, value);
  }

  #u32At(at: number, value: number): void {
    const target = this.bytes;
    target[at] = value >>> 24;
    target[at + 1] = value >>> 16;
    target[at + 2] = value >>> 8;
    target[at + 3] = value;
  }
}

export class ByteReader {
  bytes: Uint8Array;
  offset: number;
  end: number;
  failed = false;

  constructor(bytes: Uint8Array, offset = 0, end: number = bytes.length) {
    assert(offset >= 0 && offset <= end && end <= bytes.length, "bad range {}..{}", offset, end);
    this.bytes = bytes;
    this.offset = offset;
    this.end = end;
  }

  /** Reuses this reader for other bytes, to avoid an allocation. */
  reset(bytes: Uint8Array, offset: number): void {
    this.bytes = bytes;
    this.offset = offset;
    this.end = bytes.length;
    this.failed = offset > bytes.length;
  }

  get remaining(): number {
    return this.end - this.offset;
  }

  /** True if all bytes were consumed and no read failed. */
  get finished(): boolean {
    return !this.failed && this.offset === this.end;
  }

  fail(): void {
    this.failed = true;
    this.offset = this.end;
  }

  u8(): number {
    if (this.offset >= this.end) {
      this.fail();
      return 0;
    }
    return this.bytes[this.offset++]!;
  }

  u16(): number {
    return this.u8() * 0x100 + this.u8();
  }

  u32(): number {
    return this.i32() >>> 0;
  }

  /** Reads four bytes as a signed integer, which V8 can keep unboxed. */
  i32(): number {
    const at = this.offset;
    if (at + 4 > this.end) {
      this.fail();
      return 0;
    }
    const bytes = this.bytes;
    this.offset = at + 4;
    return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
  }

  u48(): number {
    const high = this.u16();
    return high * U32 + this.u32();
  }

  f64(): number {
    FLOAT.setUint32(0, this.u32());
    FLOAT.setUint32(4, this.u32());
    return FLOAT.getFloat64(0);
  }

  u64(): number {
    const high = this.u32();
    const low = this.u32();
    const value = high * U32 + low;
    if (value > Number.MAX_SAFE_INTEGER) {
      this.fail();
      return 0;
    }
    return value;
  }

  varint(): number {
    let byte = this.u8();
    if (byte < 0x80) return byte;
    let value = byte & 0x7f;
    let scale = 128;
    for (let count = 1; count < 8; count++) {
      byte = this.u8();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        // The encoding is canonical: reject a trailing zero byte and values above 2^53 - 1.
        if (byte === 0 || value > Number.MAX_SAFE_INTEGER) break;
        return value;
      }
      scale *= 128;
    }
    this.fail();
    return 0;
  }

  /** Returns a view of the next bytes. Copy it if you need to keep it. */
  raw(count: number): Uint8Array {
    const at = this.offset;
    if (count < 0 || count > this.end - at) {
      this.fail();
      return EMPTY_BYTES;
    }
    this.offset = at + count;
    return this.bytes.subarray(at, at + count);
  }

  skip(count: number): void {
    if (count < 0 || count > this.end - this.offset) this.fail();
    else this.offset += count;
  }

  blob(): Uint8Array {
    return this.raw(this.varint());
  }

  binary(): string {
    const count = this.varint();
    const at = this.offset;
    if (count > this.end - at) {
      this.fail();
      return "";
    }
    this.offset = at + count;
    return decodeBinaryString(this.bytes, at, at + count);
  }
}

/** Longer strings are built from chunks of this length. */
const CHUNK_LENGTH = 64;
/** A reusable array of character codes for each chunk length. */
const CHUNK_BUFFERS: readonly number[][] = Array.from({ length: CHUNK_LENGTH + 1 }, (_, length) =>
  new Array<number>(length).fill(0),
);

/**
 * Converts bytes to a binary string. A string of typical key length is built in one piece, because
 * a concatenated string must be flattened before its first lookup, which takes twice as long.
 */
export function decodeBinaryString(bytes: Uint8Array, start: number, end: number): string {
  let text = "";
  for (let at = start; at < end; at += CHUNK_LENGTH) {
    const chunk = CHUNK_BUFFERS[Math.min(end - at, CHUNK_LENGTH)]!;
    for (let i = 0; i < chunk.length; i++) chunk[i] = bytes[at + i]!;
    text += String.fromCharCode.apply(null, chunk);
  }
  return text;
}

/** Returns `head + separator + bytes` as a binary string, in one piece if it is short. */
export function joinBinaryString(head: string, separator: number, bytes: Uint8Array): string {
  const chunk = CHUNK_BUFFERS[head.length + 1 + bytes.length];
  if (chunk === undefined) {
    return head + String.fromCharCode(separator) + decodeBinaryString(bytes, 0, bytes.length);
  }
  let at = 0;
  for (; at < head.length; at++) chunk[at] = head.charCodeAt(at);
  chunk[at++] = separator;
  for (let i = 0; i < bytes.length; i++) chunk[at + i] = bytes[i]!;
  return String.fromCharCode.apply(null, chunk);
}

/** Returns the number of bytes that `ByteWriter.varint` writes for this value. */
export function varintBytes(value: number): number {
  let count = 1;
  for (let rest = value; rest > 0x7f; rest = Math.floor(rest / 128)) count++;
  return count;
}

export function bytesEqual(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  let i = 0;
  if (left.length >= WORDWISE_BYTES_MIN) {
    const [one, other] = [viewOf(left), viewOf(right)];
    for (const end = left.length - 3; i < end; i += 4) {
      if (one.getInt32(i, true) !== other.getInt32(i, true)) return false;
    }
  }
  for (; i < left.length; i++) if (left[i] !== right[i]) return false;
  return true;
}

/** From this length on, reading four bytes at a time saves more than a `DataView` costs. */
export const WORDWISE_BYTES_MIN = 1_024;

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}
