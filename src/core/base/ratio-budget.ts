/**
 * Extra work as a share of the ordinary: for every hundred requests so many more, and a few saved
 * up for a bad moment.
 *
 *     share 0.05, burst 10      starts with 10; each request adds 1/20, up to 10; an extra takes 1
 *
 * Whatever goes wrong, extras are at most the share of the requests, and the burst once: what is
 * meant to help cannot become the load (law 7). It counts in whole thousandths, so that twenty
 * times a twentieth is one.
 */
import { assert } from "./assert.ts";

const TOKEN_UNITS = 1_000;

export class RatioBudget {
  readonly #depositUnits: number;
  readonly #max: number;
  #balance: number;

  constructor(ratio: number, burst: number) {
    assert(ratio >= 0 && ratio <= 1, "a share of {}", ratio);
    this.#depositUnits = Math.round(ratio * TOKEN_UNITS);
    // Without a share there is nothing to save.
    this.#max = this.#depositUnits === 0 ? 0 : burst * TOKEN_UNITS;
    this.#balance = this.#max;
  }

  /** Nothing will ever be to spend. */
  get isDisabled(): boolean {
    return this.#depositUnits === 0;
  }

  /** An ordinary request. */
  deposit(): void {
    this.#balance = Math.min(this.#max, this.#balance + this.#depositUnits);
  }

  /** True when there is enough for one extra, which is spent then. */
  take(): boolean {
    if (this.#balance < TOKEN_UNITS) return false;
    this.#balance -= TOKEN_UNITS;
    return true;
  }
}
