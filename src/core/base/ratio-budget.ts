/**
 * A token bucket that limits extra requests, such as hedges and retries, to a ratio of normal
 * requests plus a small burst.
 *
 *     ratio 0.05, burst 10      starts at 10; each request adds 1/20, up to 10; an extra costs 1
 *
 * Extra requests never exceed that ratio plus one burst, so they cannot overload a cluster that is
 * already failing. The balance is kept in integer thousandths, so that twenty deposits of 1/20 add
 * up to exactly 1.
 */
import { assert } from "./assert.ts";

const TOKEN_UNITS = 1_000;

export class RatioBudget {
  readonly #depositUnits: number;
  readonly #max: number;
  #balance: number;

  constructor(ratio: number, burst: number) {
    assert(ratio >= 0 && ratio <= 1, "the ratio must be 0 to 1, got {}", ratio);
    this.#depositUnits = Math.round(ratio * TOKEN_UNITS);
    // A ratio of zero also disables the burst.
    this.#max = this.#depositUnits === 0 ? 0 : burst * TOKEN_UNITS;
    this.#balance = this.#max;
  }

  /** True if `take` can never succeed. */
  get isDisabled(): boolean {
    return this.#depositUnits === 0;
  }

  /** The number of times that `take` would succeed. */
  get available(): number {
    return Math.floor(this.#balance / TOKEN_UNITS);
  }

  /** Records one normal request. */
  deposit(): void {
    this.#balance = Math.min(this.#max, this.#balance + this.#depositUnits);
  }

  /** Spends one token for an extra request. Returns false if none is available. */
  take(): boolean {
    if (this.#balance < TOKEN_UNITS) return false;
    this.#balance -= TOKEN_UNITS;
    return true;
  }
}
