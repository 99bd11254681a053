/**
 * Exponential backoff with full jitter.
 *
 * The n-th delay is random in the range up to min(max, min·2ⁿ). Using the whole range keeps the
 * clients that lost the same node from reconnecting at the same time. A floor of 10% of the range
 * prevents a busy loop.
 */
const JITTER_MIN = 0.1;

export class Backoff {
  readonly #msMin: number;
  readonly #msMax: number;
  readonly #random: () => number;
  #failures = 0;

  /** `random` returns numbers in [0, 1). */
  constructor(range: { readonly msMin: number; readonly msMax: number }, random: () => number) {
    this.#msMin = range.msMin;
    this.#msMax = range.msMax;
    this.#random = random;
  }

  /** Records a failure and returns the delay before the next attempt. */
  next(): number {
    const capMs = Math.min(this.#msMax, this.#msMin * 2 ** Math.min(this.#failures, 30));
    this.#failures++;
    return capMs * (JITTER_MIN + (1 - JITTER_MIN) * this.#random());
  }

  /** Returns to the shortest delay after a success. */
  reset(): void {
    this.#failures = 0;
  }
}
