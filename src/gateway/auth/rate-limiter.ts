/**
 * How much the holders of tokens have asked of late. Each request takes its part of a second, and
 * nobody may be more than a second ahead: so a token's rate is its burst as well.
 */
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { Token } from "./token.ts";

const AHEAD_MS_MAX = 1_000;

export class RateLimiter {
  readonly #usedUntil: Map<string, number> = new Map();

  /** Nothing when there is room for one more request, which then counts. */
  tryAcquire({ name, rate }: Token, now: number): Failed | undefined {
    if (rate === undefined) return undefined;
    const aheadMs = Math.max(0, (this.#usedUntil.get(name) ?? now) - now) + 1_000 / rate;
    if (aheadMs > AHEAD_MS_MAX) {
      const retryAfterMs = Math.ceil(aheadMs - AHEAD_MS_MAX);
      const detail = `the token ${name} allows ${rate} requests a second`;
      return failed("OVERLOADED", detail, { retryAfterMs });
    }
    this.#usedUntil.set(name, now + aheadMs);
    return undefined;
  }
}
