/**
 * How many requests a node has in flight at most: as many as it can answer in time, found out by
 * trying, and never more than it was configured with.
 *
 *     limit  4096 ┐                                       ┌── …  an eighth more in each window,
 *                 └ 900 ┐            ┌ 570 ── 641 ── 721 ─┘      while they are asked for
 *                       └ 675 ─ 506 ─┘
 *                    late   late   late   in time              a quarter less when it is late
 *
 * A window is a tenth of a second. Its answers are late when they took more than half of their time
 * limits, on average, and more than four times the best window of the last 10 to 20 s. The first
 * keeps a quick cluster out of this: 20 ms at a thousand in flight is what the clients asked for.
 * The second is for latency with another cause than the number in flight: where few are as slow as
 * many, as with a slow disk, few become the best there is, and the limit rises again.
 *
 * It begins at its most (decision 13): a burst at a cluster that is well is no overload.
 */
import type { Instant } from "../../base/instant.ts";

const WINDOW_MS = 100;
const BEST_PERIOD_MS = 10_000;
/** Fewer answers than this say nothing of what is usual. */
const SAMPLES_MIN = 8;
const SLOW_FACTOR = 4;
const SLOW_TIMEOUT_RATIO = 1 / 2;
const DECREASE_FACTOR = 0.75;
const INCREASE_RATIO = 1 / 8;
const FLOOR = 32;
const RETRY_MS_MIN = 5;
const RETRY_MS_MAX = 1_000;
/** What a client is told before anything was answered. */
const LATENCY_MS_INITIAL = 20;

export class InFlightLimit {
  /** Whole requests. */
  value: number;
  readonly #max: number;
  readonly #floor: number;
  #windowEndsAt: Instant = 0;
  #samples = 0;
  #sumMs = 0;
  /** Of the time that each had, what it took. */
  #sumRatios = 0;
  #peak = 0;
  #rejected = 0;
  #meanMs = LATENCY_MS_INITIAL;
  #bestMs = Infinity;
  #bestMsBefore = Infinity;
  #periodEndsAt: Instant = 0;

  constructor(max: number) {
    this.#max = max;
    this.#floor = Math.min(FLOOR, max);
    this.value = max;
  }

  /** A request was admitted, and so many are in flight with it. */
  onAdmitted(inFlight: number): void {
    if (inFlight > this.#peak) this.#peak = inFlight;
  }

  /** After so long, of so long that the request had. */
  onCompleted(now: Instant, elapsedMs: number, limitMs: number): void {
    if (now >= this.#windowEndsAt) this.#closeWindow(now);
    this.#samples++;
    this.#sumMs += elapsedMs;
    this.#sumRatios += elapsedMs / limitMs;
  }

  onRejected(): void {
    this.#rejected++;
  }

  /**
   * When there may be room: those in flight are gone after the time that an answer takes, and who
   * was refused before in this window comes first.
   */
  get retryAfterMs(): number {
    const ms = Math.ceil(this.#meanMs * (1 + this.#rejected / this.value));
    return Math.min(Math.max(ms, RETRY_MS_MIN), RETRY_MS_MAX);
  }

  /** Of the last window with answers. */
  get latencyMs(): number {
    return this.#meanMs;
  }

  /** What a window with this load has at best; Infinity before the first. */
  get bestMs(): number {
    return Math.min(this.#bestMs, this.#bestMsBefore);
  }

  #closeWindow(now: Instant): void {
    const samples = this.#samples;
    if (samples > 0) this.#adjust(this.#sumMs / samples, this.#sumRatios / samples);
    this.#windowEndsAt = now + WINDOW_MS;
    this.#samples = 0;
    this.#sumMs = 0;
    this.#sumRatios = 0;
    this.#peak = 0;
    this.#rejected = 0;
    if (now < this.#periodEndsAt) return;
    const isLong = now >= this.#periodEndsAt + BEST_PERIOD_MS;
    this.#bestMsBefore = isLong ? Infinity : this.#bestMs;
    this.#bestMs = Infinity;
    this.#periodEndsAt = now + BEST_PERIOD_MS;
  }

  #adjust(meanMs: number, meanRatio: number): void {
    this.#meanMs = meanMs;
    const isSlow = meanRatio > SLOW_TIMEOUT_RATIO && meanMs > SLOW_FACTOR * this.bestMs;
    if (this.#samples >= SAMPLES_MIN) this.#bestMs = Math.min(this.#bestMs, meanMs);
    if (isSlow) {
      const used = Math.min(this.value, Math.max(this.#peak, this.#floor));
      this.value = Math.max(this.#floor, Math.floor(used * DECREASE_FACTOR));
    } else if (this.#peak * 2 > this.value) {
      this.value = Math.min(this.#max, this.value + Math.ceil(this.value * INCREASE_RATIO));
    }
  }
}
