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
import { bytesEqual } from "../base/bytes.ts";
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
    const hash = murmurHash64A(element);
    let run = 1;
    for (let rest = hash >> BigInt(INDEX_BITS); run < RUN_MAX && (rest & 1n) === 0n; rest >>= 1n) {
      run++;
    }
    return this.#raise(Number(BigInt.asUintN(INDEX_BITS, hash)), run);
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

/** Austin Appleby's MurmurHash64A, with the seed that Redis uses. */
function murmurHash64A(bytes: Uint8Array): bigint {
  const mix = (value: bigint): bigint => BigInt.asUintN(64, value * 0xc6a4a7935bd1e995n);
  const fold = (value: bigint): bigint => value ^ (value >> 47n);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const end = bytes.length - (bytes.length % 8);
  let hash = 0xadc83b19n ^ mix(BigInt(bytes.length));
  for (let at = 0; at < end; at += 8) {
    hash = mix(hash ^ mix(fold(mix(view.getBigUint64(at, true)))));
  }
  for (let at = end; at < bytes.length; at++) hash ^= BigInt(bytes[at]!) << BigInt(8 * (at - end));
  return fold(mix(fold(end === bytes.length ? hash : mix(hash))));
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
