/**
 * A shared limit on the memory that HTTP clients can occupy. It counts request bodies that are not
 * stored yet and responses that have not been read yet, across all clients.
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

  /** Creates a lease that tracks the bytes of one request and its response. */
  lease(): BufferLease {
    return new BufferLease(this);
  }

  /** Throws OVERLOADED if the budget would be exceeded. An unused budget accepts any size. */
  acquire(bytes: number): void {
    if (this.#bytes > 0 && this.#bytes + bytes > this.#max) {
      const problem =
        `the HTTP gateway is already buffering ${this.#bytes} bytes for all of its ` +
        "clients, and has no room for this request";
      throw new HttpError("OVERLOADED", problem, "Retry after a short delay");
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
