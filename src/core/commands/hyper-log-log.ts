/**
 * A HyperLogLog sketch, which estimates the number of distinct elements in 12 KiB with a standard
 * error of 0.8%. An element's hash selects one of 16,384 registers, and each register records the
 * longest run of zeros among its hashes. The estimator is Ertl's (2017), which needs no correction
 * table for small counts.
 *
 * The hash function and the format are those of Redis, so that a sketch can be copied in both
 * directions. Both of its encodings are read, and the dense one is written.
 *
 *     "HYLL" │ encoding u8 │ 3 unused bytes │ cached count u64 │ registers
 *
 *     dense    6 bits per register, starting at the lowest bit
 *     sparse   runs: 00LLLLLL and 01LLLLLL LLLLLLLL of zeros, 1VVVVVLL of a value; all count from 1
 */
import { bytesEqual, viewOf } from "../base/bytes.ts";
import { CommandFailure } from "./command-failure.ts";

const MAGIC = Uint8Array.of(0x48, 0x59, 0x4c, 0x4c);
const [DENSE, SPARSE] = [0, 1];
const HEAD_BYTES = 16;
/** In the last byte of the head, this bit tells Redis to ignore the cached count. */
const COUNT_IS_STALE = 0x80;
const INDEX_BITS = 14;
const REGISTERS = 1 << INDEX_BITS;
const RUN_MAX = 64 - INDEX_BITS + 1;
const WEIGHTS = Array.from({ length: RUN_MAX + 1 }, (_, run) => 1 / Number(1n << BigInt(run)));
export const DENSE_BYTES: number = HEAD_BYTES + (REGISTERS * 6) / 8;

export class HyperLogLog {
  readonly #registers: Uint8Array = new Uint8Array(REGISTERS);

  /** Creates the union of the stored sketches. Throws if a value is not a valid sketch. */
  constructor(stored: readonly (Uint8Array | undefined)[]) {
    for (const value of stored) if (value !== undefined) this.merge(value);
  }

  /** Adds an element and returns whether a register changed. */
  add(element: Uint8Array): boolean {
    const [high, low] = murmurHash64A(element);
    const rest = low >>> INDEX_BITS;
    const zeros = rest !== 0 ? trailingZeros(rest) : 32 - INDEX_BITS + trailingZeros(high);
    return this.#raise(low & (REGISTERS - 1), zeros + 1);
  }

  merge(value: Uint8Array): void {
    const hasHead = value.length >= HEAD_BYTES && bytesEqual(value.subarray(0, 4), MAGIC);
    const body = value.subarray(HEAD_BYTES);
    if (hasHead && value[4] === SPARSE) return this.#mergeSparse(body);
    if (hasHead && value[4] === DENSE && value.length === DENSE_BYTES) {
      return this.#mergeDense(body);
    }
    throw new CommandFailure("WRONGTYPE Key is not a valid HyperLogLog string value.");
  }

  get count(): number {
    let [empty, sum] = [0, 0];
    for (const run of this.#registers) {
      if (run === 0) empty++;
      else sum += WEIGHTS[Math.min(run, RUN_MAX)]!;
    }
    return Math.round(
      (REGISTERS * REGISTERS) / (2 * Math.LN2 * (sum + REGISTERS * sigma(empty / REGISTERS))),
    );
  }

  get bytes(): Uint8Array {
    const [bytes, registers] = [new Uint8Array(DENSE_BYTES), this.#registers];
    bytes.set(MAGIC);
    bytes[HEAD_BYTES - 1] = COUNT_IS_STALE;
    for (let index = 0, at = HEAD_BYTES; index < REGISTERS; index += 4) {
      let bits = 0;
      for (let each = 0; each < 4; each++) bits |= registers[index + each]! << (6 * each);
      for (let each = 0; each < 3; each++) bytes[at++] = bits >> (8 * each);
    }
    return bytes;
  }

  #mergeDense(body: Uint8Array): void {
    for (let index = 0, at = 0; index < REGISTERS; at += 3) {
      const bits = body[at]! | (body[at + 1]! << 8) | (body[at + 2]! << 16);
      for (let each = 0; each < 4; each++) this.#raise(index++, (bits >> (6 * each)) & 0x3f);
    }
  }

  #mergeSparse(body: Uint8Array): void {
    let [index, at] = [0, 0];
    while (at < body.length && index < REGISTERS) {
      const code = body[at++]!;
      if (code < 0x40) index += code + 1;
      else if (code < 0x80) index += (((code & 0x3f) << 8) | (body[at++] ?? 0)) + 1;
      else {
        for (let left = code & 3; left >= 0; left--) this.#raise(index++, ((code >> 2) & 0x1f) + 1);
      }
    }
    if (index === REGISTERS && at === body.length) return;
    throw new CommandFailure("INVALIDOBJ Corrupted HLL object detected");
  }

  #raise(index: number, run: number): boolean {
    const isHigher = run > this.#registers[index]!;
    if (isHigher) this.#registers[index] = run;
    return isHigher;
  }
}

function trailingZeros(word: number): number {
  return word === 0 ? 32 : 31 - Math.clz32(word & -word);
}

const [FACTOR_HIGH, FACTOR_LOW] = [0xc6a4a793 | 0, 0x5bd1e995];

/** Returns the upper half of the 64-bit product with the factor. The lower one is an `imul`. */
function productHigh(high: number, low: number): number {
  const [upper, lower] = [low >>> 16, low & 0xffff];
  const middle = Math.imul(upper, 0xe995) + (Math.imul(lower, 0xe995) >>> 16);
  const other = Math.imul(lower, 0x5bd1) + (middle & 0xffff);
  const carry = Math.imul(upper, 0x5bd1) + (middle >>> 16) + (other >>> 16);
  return (carry + Math.imul(high, FACTOR_LOW) + Math.imul(low, FACTOR_HIGH)) | 0;
}

/**
 * Austin Appleby's MurmurHash64A, with the seed that Redis uses. It computes with halves of 32
 * bits, because a `bigint` would take a second for a large element. `low ^= high >>> 15` stands for
 * `x ^= x >> 47`.
 */
function murmurHash64A(bytes: Uint8Array): [high: number, low: number] {
  const view = viewOf(bytes);
  const end = bytes.length - (bytes.length % 8);
  let high = productHigh(0, bytes.length);
  let low = Math.imul(bytes.length, FACTOR_LOW) ^ 0xadc83b19;
  for (let at = 0; at < end; at += 8) {
    const word = view.getInt32(at, true);
    const mixedHigh = productHigh(view.getInt32(at + 4, true), word);
    const mixedLow = Math.imul(word, FACTOR_LOW) ^ (mixedHigh >>> 15);
    low ^= Math.imul(mixedLow, FACTOR_LOW);
    high = productHigh(high ^ productHigh(mixedHigh, mixedLow), low);
    low = Math.imul(low, FACTOR_LOW);
  }
  for (let at = end; at < bytes.length; at++) {
    if (at - end < 4) low ^= bytes[at]! << (8 * (at - end));
    else high ^= bytes[at]! << (8 * (at - end - 4));
  }
  if (end < bytes.length) [high, low] = [productHigh(high, low), Math.imul(low, FACTOR_LOW)];
  low ^= high >>> 15;
  high = productHigh(high, low);
  return [high, Math.imul(low, FACTOR_LOW) ^ (high >>> 15)];
}

/** Ertl's correction for the fraction x of empty registers: x + x² + 2x⁴ + 4x⁸ + … */
function sigma(share: number): number {
  if (share === 1) return Infinity;
  let sum = share;
  for (let power = share * share, weight = 1; power > 0; power *= power, weight *= 2) {
    sum += power * weight;
  }
  return sum;
}
