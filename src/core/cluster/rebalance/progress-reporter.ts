/**
 * When a member tells the voters how far it is.
 *
 *     soon     it has something new to say: now
 *     again    somebody seems not to have heard it: when it would be repeated anyway
 *
 * Voters who are ahead answer whatever an earlier layout says with the present one. Who then told
 * them again for each of those answers would be answered by all of them, and while layouts follow
 * each other quickly there would be five times as many messages with every one.
 */
import type { Instant } from "../../base/instant.ts";

const NEVER = Number.POSITIVE_INFINITY;

export class ProgressReporter {
  readonly #intervalMs: number;
  #nextAt: Instant = NEVER;
  #lastAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  get nextAt(): Instant {
    return this.#nextAt;
  }

  scheduleNow(now: Instant): void {
    this.#nextAt = Math.min(this.#nextAt, now);
  }

  scheduleRepeat(now: Instant): void {
    this.#nextAt = Math.min(this.#nextAt, Math.max(now, this.#lastAt + this.#intervalMs));
  }

  /** It has been told, and is repeated if that is worth it. */
  onReported(now: Instant, isRepeated: boolean): void {
    this.#lastAt = now;
    this.#nextAt = isRepeated ? now + this.#intervalMs : NEVER;
  }
}
