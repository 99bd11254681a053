/**
 * Per-token rate limiting. Each request reserves 1/rate seconds, and a token may reserve at most
 * one second ahead. A token's rate is therefore also its burst size.
 */
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { Token } from "./token.ts";

const AHEAD_MS_MAX = 1_000;

export class RateLimiter {
  readonly #usedUntil: Map<string, number> = new Map();

  /**
   * Counts the requests and returns undefined, or returns OVERLOADED if the rate is exceeded. Only
   * `needed` of them must fit, and the others delay the token's later requests.
   */
  tryAcquire(
    { name, rate }: Token,
    now: number,
    count = 1,
    needed: number = count,
  ): Failed | undefined {
    if (rate === undefined) return undefined;
    const aheadMs = Math.max(0, (this.#usedUntil.get(name) ?? now) - now) + (needed * 1_000) / rate;
    if (aheadMs > AHEAD_MS_MAX) {
      const retryAfterMs = Math.ceil(aheadMs - AHEAD_MS_MAX);
      const detail =
        `token ${name} is limited to ${rate} requests per second on each port of a ` +
        "node; send requests more slowly";
      return failed("OVERLOADED", detail, { retryAfterMs });
    }
    this.#usedUntil.set(name, now + aheadMs + ((count - needed) * 1_000) / rate);
    return undefined;
  }
}
