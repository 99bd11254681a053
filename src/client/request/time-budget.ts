/** Shares one timeout among the requests of a call: each request gets the remaining time. */
import type { CallOptions } from "./call-options.ts";
import { GrammeError } from "./gramme-error.ts";

export class TimeBudget {
  /** A `performance.now()` time, or Infinity if the call has no timeout. */
  readonly deadlineAt: number;

  constructor(timeoutMs: number | undefined) {
    this.deadlineAt = timeoutMs === undefined ? Infinity : performance.now() + timeoutMs;
  }

  /** Returns the options for the next request. Throws `TIMED_OUT` if no time remains. */
  withRemaining<Options extends CallOptions>(options: Options): Options {
    if (this.deadlineAt === Infinity) return options;
    const timeoutMs = this.deadlineAt - performance.now();
    if (timeoutMs <= 0) throw timedOut();
    return { ...options, timeoutMs };
  }
}

export function timedOut(): GrammeError {
  return new GrammeError(
    "TIMED_OUT",
    "update, getMany or batch used up timeoutMs before it could send this request",
  );
}
