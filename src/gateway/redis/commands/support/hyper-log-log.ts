/**
 * A HyperLogLog sketch, which estimates the number of distinct elements in 16 KiB with a standard
 * error of 0.8%. An element's hash selects one of 16,384 registers, and each register records the
 * longest run of leading zeros among its hashes. The estimator is Ertl's (2017), which needs no
 * correction table for small counts.
 *
 *     "HYLL" │ version u8 │ one byte per register
 */
import { hash } from "node:crypto";
import { bytesEqual } from "../../../../core/base/bytes.ts";
import { RedisError } from "../../resp/redis-error.ts";

const HEAD = Uint8Array.of(0x48, 0x59, 0x4c, 0x4c, 0x81);
const REGISTERS = 16_384;

export class HyperLogLog {
  readonly bytes: Uint8Array = new Uint8Array(HEAD.length + REGISTERS);
  readonly #registers: Uint8Array = this.bytes.subarray(HEAD.length);

  /** Creates the union of the stored sketches. Throws if a value is not a valid sketch. */
  constructor(stored: readonly (Uint8Array | undefined)[]) {
    this.bytes.set(HEAD);
    for (const value of stored) if (value !== undefined) this.#merge(value);
  }

  /** Adds an element and returns whether a register changed. */
  add(element: Uint8Array): boolean {
    const digest = hash("sha256", element, "buffer");
    const register = digest.readUInt16BE(0) % REGISTERS;
    const run = Math.clz32(digest.readUInt32BE(2)) + 1;
    if (run <= this.#registers[register]!) return false;
    this.#registers[register] = run;
    return true;
  }

  get count(): number {
    let [empty, sum] = [0, 0];
    for (const run of this.#registers) {
      if (run === 0) empty++;
      else sum += 2 ** -Math.min(run, 33);
    }
    return Math.round(
      REGISTERS ** 2 / (2 * Math.LN2 * (sum + REGISTERS * sigma(empty / REGISTERS))),
    );
  }

  #merge(value: Uint8Array): void {
    const { bytes } = this;
    if (value.length !== bytes.length || !bytesEqual(value.subarray(0, HEAD.length), HEAD)) {
      const isForeign = bytesEqual(value.subarray(0, HEAD.length - 1), HEAD.subarray(0, -1));
      const hint = isForeign
        ? " Redis's format is not supported; delete the key and rebuild it with PFADD."
        : "";
      throw new RedisError(`WRONGTYPE Key is not a valid HyperLogLog string value.${hint}`);
    }
    for (let at = HEAD.length; at < bytes.length; at++) {
      bytes[at] = Math.max(bytes[at]!, value[at]!);
    }
  }
}

/** Ertl's correction for the fraction x of empty registers: x + x² + 2x⁴ + 4x⁸ + … */
function sigma(share: number): number {
  if (share === 1) return Infinity;
  let sum = share;
  for (let power = share ** 2, weight = 1; power > 0; power **= 2, weight *= 2) {
    sum += power * weight;
  }
  return sum;
}
