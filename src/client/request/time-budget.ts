/** Shares one timeout among the requests of a call: each request gets the remaining time. */
import type { CallOptions } from "./call-options.ts";
import type { ClientClock } from "./clock.ts";
import { GrammeError } from "./gramme-error.ts";

export class TimeBudget {
  /** A time on the clock, or Infinity if the call has no timeout. */
  readonly deadlineAt: number;
  readonly #clock: ClientClock;
  readonly #startedAt: number;

  constructor(timeoutMs: number | undefined, clock: ClientClock) {
    this.#clock = clock;
    this.#startedAt = clock.now();
    this.deadlineAt = this.#startedAt + (timeoutMs ?? Infinity);
  }

  get elapsedMs(): number {
    return this.#clock.now() - this.#startedAt;
  }

  /** Returns the options for the next request. Throws `TIMED_OUT` if no time remains. */
  withRemaining<Options extends CallOptions>(options: Options): Options {
    if (this.deadlineAt === Infinity) return options;
    const timeoutMs = this.deadlineAt - this.#clock.now();
    if (timeoutMs <= 0) throw timedOut();
    return { ...options, timeoutMs };
  }
}

export function timedOut(): GrammeError {
  return new GrammeError(
    "TIMED_OUT",
    "the call used up timeoutMs before it could send its next request",
  );
}
