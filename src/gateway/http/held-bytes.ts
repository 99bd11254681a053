/**
 * What strangers make this process hold: bodies that came and are not stored yet, answers that are
 * not taken yet. Together they have a bound, whoever they are from.
 */
import { Problem } from "./problem.ts";

export class HeldBytes {
  readonly #max: number;
  #bytes = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** For one request and its answer. */
  share(): Share {
    return new Share(this);
  }

  /** Throws a Problem when there is no room. One alone is let in, however much it is. */
  take(bytes: number): void {
    if (this.#bytes > 0 && this.#bytes + bytes > this.#max) {
      const problem = `${this.#bytes} bytes of requests and answers are open`;
      throw new Problem("OVERLOADED", problem, "Ask again a little later");
    }
    this.#bytes += bytes;
  }

  give(bytes: number): void {
    this.#bytes -= bytes;
  }
}

export class Share {
  readonly #held: HeldBytes;
  #bytes = 0;
  #isOver = false;

  constructor(held: HeldBytes) {
    this.#held = held;
  }

  take(bytes: number): void {
    if (this.#isOver) return;
    this.#held.take(bytes);
    this.#bytes += bytes;
  }

  end(): void {
    this.#isOver = true;
    this.#held.give(this.#bytes);
    this.#bytes = 0;
  }
}
