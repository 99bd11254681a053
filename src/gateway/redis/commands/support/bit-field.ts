/** An integer of some bits at any place of a value, as `BITFIELD` names it: `u8 #2`, `i5 100`. */
import { Refusal } from "../../resp/refusal.ts";
import { integerOf, optionOf } from "../../resp/word.ts";

export type Overflow = "WRAP" | "SAT" | "FAIL";

const BAD_OFFSET = "ERR bit offset is not an integer or out of range";
const NUMBER_SIGN = 35;

export class BitField {
  readonly #isSigned: boolean;
  readonly #width: number;
  readonly #offset: number;

  constructor(type: Uint8Array, place: Uint8Array) {
    const [, sign, width] = /^([IU])([1-9]\d?)$/.exec(optionOf(type)) ?? [];
    this.#isSigned = sign === "I";
    this.#width = Number(width);
    if (!(this.#width <= (this.#isSigned ? 64 : 63))) {
      throw new Refusal("ERR Invalid bitfield type. Use i1 to i64, or u1 to u63.");
    }
    const isNumbered = place[0] === NUMBER_SIGN;
    this.#offset = isNumbered ? offsetOf(place.subarray(1)) * this.#width : offsetOf(place);
  }

  /** Of a value that holds it. */
  get bytesNeeded(): number {
    return Math.ceil((this.#offset + this.#width) / 8);
  }

  read(value: Uint8Array): bigint {
    let number = 0n;
    for (let bit = 0; bit < this.#width; bit++) {
      number = (number << 1n) | BigInt(bitAt(value, this.#offset + bit));
    }
    return this.#wrapped(number);
  }

  /** False when it does not fit, and is to fail then. */
  write(value: Uint8Array, wanted: bigint, overflow: Overflow): boolean {
    let number = this.#wrapped(wanted);
    if (number !== wanted && overflow === "FAIL") return false;
    if (number !== wanted && overflow === "SAT") {
      const highest = (1n << BigInt(this.#width - (this.#isSigned ? 1 : 0))) - 1n;
      number = wanted > highest ? highest : this.#wrapped(highest + 1n);
    }
    for (let bit = this.#width - 1; bit >= 0; bit--, number >>= 1n) {
      setBit(value, this.#offset + bit, Number(number & 1n));
    }
    return true;
  }

  #wrapped(number: bigint): bigint {
    return this.#isSigned
      ? BigInt.asIntN(this.#width, number)
      : BigInt.asUintN(this.#width, number);
  }
}

export function offsetOf(word: Uint8Array | undefined): number {
  const offset = integerOf(word, BAD_OFFSET);
  if (offset < 0 || offset >= 2 ** 32) throw new Refusal(BAD_OFFSET);
  return offset;
}

/** The highest bit of a byte is its first; behind the end all are 0. */
export function bitAt(value: Uint8Array, offset: number): number {
  return ((value[Math.floor(offset / 8)] ?? 0) >> (7 - (offset % 8))) & 1;
}

export function setBit(value: Uint8Array, offset: number, bit: number): void {
  if (bitAt(value, offset) !== bit) value[Math.floor(offset / 8)]! ^= 0x80 >> (offset % 8);
}
