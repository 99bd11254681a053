/**
 * What strangers make this process hold: bodies that came and are not stored yet, answers that are
 * not taken yet. Together they have a bound, whoever they are from.
 */
import { HttpError } from "./http-error.ts";

export class BufferBudget {
  readonly #max: number;
  #bytes = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** For one request and its answer. */
  lease(): BufferLease {
    return new BufferLease(this);
  }

  /** Throws a Problem when there is no room. One alone is let in, however much it is. */
  acquire(bytes: number): void {
    if (this.#bytes > 0 && this.#bytes + bytes > this.#max) {
      const problem = `${this.#bytes} bytes of requests and answers are open`;
      throw new HttpError("OVERLOADED", problem, "Ask again a little later");
    }
    this.#bytes += bytes;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }
}

export class BufferLease {
  readonly #budget: BufferBudget;
  #bytes = 0;
  #isReleased = false;

  constructor(budget: BufferBudget) {
    this.#budget = budget;
  }

  acquire(bytes: number): void {
    if (this.#isReleased) return;
    this.#budget.acquire(bytes);
    this.#bytes += bytes;
  }

  release(): void {
    this.#isReleased = true;
    this.#budget.release(this.#bytes);
    this.#bytes = 0;
  }
}
