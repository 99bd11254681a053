/** Generates deterministic fuzzer inputs. A longer run starts with the inputs of a shorter one. */
import type { Random } from "../base/random.ts";
import { scaled } from "../base/sweep-size.fixture.ts";

export const INPUTS: number = Number(process.env["GRAMME_FUZZ"] ?? scaled(200_000));
/** Each input is surrounded by this many bytes, which a decoder must not read. */
export const MARGIN = 64;
const BODY_BYTES_MAX = 1_024;

/** Boundary values for lengths and counts, as varints and as fixed-width integers. */
const INTERESTING_BYTES: readonly (readonly number[])[] = [
  [0x7f],
  [0x80],
  [0xff],
  [0x80, 0x00],
  [0xff, 0xff, 0x03],
  [0xff, 0xff, 0xff, 0xff, 0x07],
  [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f],
  [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
  [0x00, 0x00, 0x00, 0x00],
  [0x7f, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0xff],
  [0x2f],
];

/**
 * Produces inputs in `bytes[MARGIN, end)`: usually a mutated fixture, and sometimes random bytes.
 */
export class Mutator {
  readonly bytes: Uint8Array = new Uint8Array(MARGIN + BODY_BYTES_MAX + MARGIN);
  end: number = MARGIN;
  readonly #random: Random;
  readonly #bodies: readonly Uint8Array[];

  constructor(random: Random, originals: readonly Uint8Array[]) {
    this.#random = random;
    this.#bodies = originals;
  }

  next(): void {
    const random = this.#random;
    if (random.integer(10) === 0) return this.#noise();
    const body = random.pick(this.#bodies);
    this.bytes.set(body, MARGIN);
    this.end = MARGIN + body.length;
    for (let count = random.between(1, 4); count > 0; count--) this.#mutate();
  }

  #noise(): void {
    const random = this.#random;
    this.end = MARGIN + random.integer(48);
    for (let at = MARGIN; at < this.end; at++) this.bytes[at] = random.next();
  }

  #mutate(): void {
    const random = this.#random;
    const at = MARGIN + random.integer(this.end - MARGIN + 1);
    switch (random.integer(7)) {
      case 0:
        this.bytes[at]! ^= 1 << random.integer(8);
        break;
      case 1:
        this.bytes[at] = random.next();
        break;
      case 2:
        this.bytes.set(random.pick(INTERESTING_BYTES), at);
        break;
      case 3:
        this.end = at;
        break;
      case 4:
        this.#insert(at, random.pick(INTERESTING_BYTES));
        break;
      case 5:
        this.bytes.copyWithin(at, at + random.integer(4), this.end);
        break;
      default:
        this.#insert(at, random.pick(this.#bodies).subarray(0, random.integer(20)));
    }
  }

  #insert(at: number, added: ArrayLike<number>): void {
    const end = this.end + added.length;
    if (end > MARGIN + BODY_BYTES_MAX) return;
    this.bytes.copyWithin(at + added.length, at, this.end);
    this.bytes.set(added, at);
    this.end = end;
  }
}
