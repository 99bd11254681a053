/**
 * How soon a node answers this client of late, so that one that is much slower than another owner
 * can be left alone.
 *
 *     expected = the longer of   a mean of the last answers, each a sixteenth of it
 *                                the time since anything came, while something is waited for
 *
 * The second is for a node that stands still: it gives no late answers, it gives none. A node that
 * refuses counts with the time after which it would have room, or it would look quick.
 *
 *     well ── slower than another for 10 ms ──▶ left alone for 500 ms … 8 s ──▶ one trial
 *      ▲                                              ▲                           │ │
 *      └────────────── answered like the others ──────┼───────────────────────────┘ │
 *                                                     └──── slow again: twice as long
 *
 * So to find out that it is still slow costs one request. Slow is always slower than another: when
 * all are, nobody is left alone.
 */
import type { Instant } from "../../core/base/instant.ts";

/** Whoever takes longer than this, and so many times as long as another, is slow. */
const SLOW_MS = 10;
const SLOW_FACTOR = 4;
/** After this process stood still, the answers of one node are read before those of the next. */
const SLOW_CONFIRM_MS = 10;
const SAMPLE_WEIGHT = 1 / 16;
const AVOID_MS_MIN = 500;
const AVOID_MS_MAX = 8_000;
/** Whoever was well for so long is left alone as shortly as at the first time. */
const BACKOFF_RESET_MS = 10_000;

export class LatencyTracker {
  #open = 0;
  #meanMs = 0;
  /** When it last answered, or when the first of those was sent that it has not answered. */
  #lastActivityAt: Instant = 0;
  #suspectedAt: Instant | undefined = undefined;
  #isSlow = false;
  #avoidMs = AVOID_MS_MIN;
  #avoidUntil: Instant = 0;
  #triedAt: Instant = 0;
  /** What the trial may take. */
  #trialMs = 0;

  get isSlow(): boolean {
    return this.#isSlow;
  }

  expectedMs(now: Instant): number {
    return this.#open === 0 ? this.#meanMs : Math.max(this.#meanMs, now - this.#lastActivityAt);
  }

  /** Whether it has to be compared with another one at all. */
  isSuspect(now: Instant): boolean {
    if (this.#isSlow || this.expectedMs(now) > SLOW_MS) return true;
    this.#suspectedAt = undefined;
    return false;
  }

  /** Whether this request goes to another one, of which an answer is expected after so long. */
  isAvoided(now: Instant, otherMs: number): boolean {
    const thresholdMs = Math.max(SLOW_MS, SLOW_FACTOR * otherMs);
    if (this.#isSlow) return otherMs !== Infinity && !this.#mayTry(now, thresholdMs);
    if (this.expectedMs(now) <= thresholdMs) this.#suspectedAt = undefined;
    else this.#suspectedAt ??= now;
    if (this.#suspectedAt === undefined || now - this.#suspectedAt < SLOW_CONFIRM_MS) return false;
    if (now > this.#avoidUntil + BACKOFF_RESET_MS) this.#avoidMs = AVOID_MS_MIN;
    this.#isSlow = true;
    this.#triedAt = Infinity;
    this.#avoid(now);
    return true;
  }

  onSent(now: Instant): void {
    if (this.#open++ === 0) this.#lastActivityAt = now;
  }

  onResponse(now: Instant, elapsedMs: number): void {
    this.#lastActivityAt = now;
    this.onTimeout(now, elapsedMs);
  }

  /** It has not answered for so long, and is not waited for any more. */
  onTimeout(now: Instant, elapsedMs: number): void {
    this.onAbandoned();
    if (!this.#isSlow) {
      this.#meanMs += (elapsedMs - this.#meanMs) * SAMPLE_WEIGHT;
    } else if (now - elapsedMs >= this.#triedAt && elapsedMs <= this.#trialMs) {
      this.#isSlow = false;
      this.#meanMs = elapsedMs;
      this.#suspectedAt = undefined;
    }
  }

  /** Nobody waits for it any more, whatever it would have said. */
  onAbandoned(): void {
    if (this.#open > 0) this.#open--;
  }

  /** The connection is gone, with all that was waited for. */
  onLost(): void {
    this.#open = 0;
  }

  #mayTry(now: Instant, trialMs: number): boolean {
    if (now < this.#avoidUntil) return false;
    this.#triedAt = now;
    this.#trialMs = trialMs;
    this.#avoid(now);
    return true;
  }

  #avoid(now: Instant): void {
    this.#avoidUntil = now + this.#avoidMs;
    this.#avoidMs = Math.min(this.#avoidMs * 2, AVOID_MS_MAX);
  }
}
