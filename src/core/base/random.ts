/**
 * A seeded random number generator, the only source of randomness in the core and the simulator.
 *
 * A seed must give the same sequence in every JavaScript engine, so the code uses only integer
 * arithmetic and exactly specified floating-point operations (add, multiply, compare). Functions
 * such as `Math.log` may differ in the last bit between engines.
 *
 * The algorithm is sfc32 ("small fast counter"): three state words and a counter that guarantees a
 * period of at least 2^32. It is not cryptographically secure.
 */
import { assert } from "./assert.ts";
import { hash32OfString } from "./hashes/hash.ts";
import { toBinary } from "./utf8.ts";

const U32 = 0x1_0000_0000;
const U53 = 0x20_0000_0000_0000;
const NUMBER_SEED = 1;
const TEXT_SEED = 2;
/** Enough rounds to decorrelate adjacent seeds. */
const WARM_UP_ROUNDS = 15;

export class Random {
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;
  /** The original seed, kept for `fork`. */
  readonly #seedLo: number;
  readonly #seedHi: number;

  constructor(seed: number | string) {
    if (typeof seed === "number") {
      assert(Number.isSafeInteger(seed), "a numeric seed must be a safe integer");
      this.#seedLo = seed >>> 0;
      this.#seedHi = Math.floor(seed / U32) >>> 0;
      this.#c = NUMBER_SEED;
    } else {
      const binary = toBinary(seed);
      this.#seedLo = hash32OfString(binary, 0x243f6a88);
      this.#seedHi = hash32OfString(binary, 0x85a308d3);
      this.#c = TEXT_SEED;
    }
    this.#a = this.#seedLo | 0;
    this.#b = this.#seedHi | 0;
    for (let round = 0; round < WARM_UP_ROUNDS; round++) this.next();
  }

  /**
   * Returns an independent generator for one component.
   *
   * It depends only on the seed and the label, so extra draws in one component do not affect the
   * others. The same label always gives the same sequence, so give each instance of a component its
   * own label.
   */
  fork(label: string): Random {
    return new Random(`${this.#seedHi}.${this.#seedLo}/${label}`);
  }

  /** Returns an unsigned 32-bit integer. */
  next(): number {
    const sum = (((this.#a + this.#b) | 0) + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0;
    return sum >>> 0;
  }

  /** Returns a uniformly distributed integer in [0, max). `max` is at most 2^53 - 1. */
  integer(max: number): number {
    assert(
      Number.isSafeInteger(max) && max > 0,
      "a random integer needs a bound from 1 to 2^53 - 1",
    );
    // Rejection sampling: the last, incomplete block of `max` values would favor small results.
    if (max < U32) {
      const bound = max >>> 0;
      for (;;) {
        const draw = this.next();
        const result = draw % bound;
        if (draw - result <= U32 - bound) return result;
      }
    }
    for (;;) {
      const draw = this.#next53();
      const result = draw % max;
      if (draw - result <= U53 - max) return result;
    }
  }

  /** Returns an integer from `min` to `max`, inclusive. */
  between(min: number, max: number): number {
    assert(min <= max, "a random integer needs min <= max");
    return min + this.integer(max - min + 1);
  }

  /** Returns a multiple of 2^-53 in [0, 1). */
  fraction(): number {
    return this.#next53() / U53;
  }

  /** Returns true with the given probability. It consumes the same draws even for 0 and 1. */
  chance(probability: number): boolean {
    return this.fraction() < probability;
  }

  pick<T>(items: readonly T[]): T {
    assert(items.length > 0, "cannot pick from an empty list");
    return items[this.integer(items.length)]!;
  }

  /** Shuffles in place. Every permutation is equally likely. */
  shuffle(items: unknown[]): void {
    for (let last = items.length - 1; last > 0; last--) {
      const other = this.integer(last + 1);
      const moved = items[last];
      items[last] = items[other];
      items[other] = moved;
    }
  }

  /**
   * Returns an exponentially distributed value, such as a waiting time.
   *
   * It uses von Neumann's method, which needs only comparisons. Draw u1, then continue while each
   * draw is smaller than the previous one. Given u1 = x, the run has length n or more with
   * probability x^(n-1)/(n-1)!, so its length is odd with probability 1 - x + x^2/2! - ... = e^-x.
   * In that case x is the fractional part of the result. An even run, which has probability 1/e,
   * adds one to the integer part and starts over.
   */
  exponential(mean: number): number {
    for (let whole = 0; ; whole++) {
      const first = this.next();
      let previous = first;
      let odd = true;
      for (let draw = this.next(); draw < previous; draw = this.next()) {
        previous = draw;
        odd = !odd;
      }
      if (odd) return (whole + first / U32) * mean;
    }
  }

  #next53(): number {
    const high = this.next() >>> 5;
    return high * 0x4000000 + (this.next() >>> 6);
  }
}
