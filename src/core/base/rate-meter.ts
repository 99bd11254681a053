/** Measures an amount per second over a recent window, or since the amounts began. */
import type { Instant } from "./instant.ts";

const SLOTS = 50;
const SECOND_MS = 1_000;

export class RateMeter {
  readonly #windowMs: number;
  #slots: { readonly startedAt: Instant; amount: number }[] = [];

  constructor(windowMs: number = SECOND_MS) {
    this.#windowMs = windowMs;
  }

  add(now: Instant, amount = 1): void {
    const last = this.#slots.at(-1);
    if (last !== undefined && now < last.startedAt + this.#windowMs / SLOTS) last.amount += amount;
    else this.#slots = [...this.#recent(now), { startedAt: now, amount }];
  }

  perSecond(now: Instant): number {
    const slots = this.#recent(now);
    const total = slots.reduce((sum, { amount }) => sum + amount, 0);
    return Math.round(
      (total * SECOND_MS) / Math.max(SECOND_MS, now - (slots[0]?.startedAt ?? now)),
    );
  }

  #recent(now: Instant): readonly { readonly startedAt: Instant; amount: number }[] {
    return this.#slots.filter(({ startedAt }) => startedAt >= now - this.#windowMs);
  }
}
