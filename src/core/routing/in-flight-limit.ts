/**
 * The adaptive limit on requests in flight. It converges on the number that the node can serve in
 * time, and never exceeds the configured maximum.
 *
 *     limit  4096 ┐                                       ┌── …  up by 1/8 per window,
 *                 └ 900 ┐            ┌ 570 ── 641 ── 721 ─┘      while there is demand
 *                       └ 675 ─ 506 ─┘
 *                    slow   slow   slow   in time              down by 1/4 after a slow window
 *
 * A window lasts 100 ms. It is slow if its requests used more than half of their timeouts on
 * average, and also took more than four times as long as the best window of the last 10 to 20 s.
 * The first condition leaves a fast cluster alone: 20 ms with 1,000 requests in flight is the load
 * that the clients chose. The second handles latency that is not caused by concurrency. If few
 * requests are as slow as many, as with a slow disk, that latency becomes the new best and the
 * limit rises again.
 *
 * A reduced limit lasts only as long as the overload. It returns to the maximum when the node is
 * idle, or has not needed it for half a second. A request above it is still admitted if its own
 * timeout leaves enough time.
 *
 * The limit starts at its maximum, because a burst on a healthy cluster is not an overload. See
 * `docs/internals/overload.md#admission-control`.
 */
import type { Instant } from "../base/instant.ts";

const WINDOW_MS = 100;
const BEST_PERIOD_MS = 10_000;
/** A window with fewer samples does not count toward the best latency. */
const SAMPLES_MIN = 8;
const SLOW_FACTOR = 4;
const SLOW_TIMEOUT_RATIO = 1 / 2;
const DECREASE_FACTOR = 0.75;
const INCREASE_RATIO = 1 / 8;
const RECOVERY_MS = 500;
const FLOOR = 32;
const RETRY_MS_MIN = 5;
/** The latency of a node that was cut off says nothing about the moment when it returns. */
const RETRY_MS_MAX = 200;
/** The latency assumed for `retryAfterMs` before any request has completed. */
const LATENCY_MS_INITIAL = 20;

export class InFlightLimit {
  /** The current limit, an integer. */
  value: number;
  #max: number;
  #windowEndsAt: Instant = 0;
  #samples = 0;
  #sumMs = 0;
  /** The sum of the fractions of their timeouts that the requests used. */
  #sumRatios = 0;
  #peak = 0;
  #rejected = 0;
  #meanMs = LATENCY_MS_INITIAL;
  #bestMs = Infinity;
  #bestMsBefore = Infinity;
  #periodEndsAt: Instant = 0;
  /** The end of the last window that was slow, or in which more than half of the limit was used. */
  #neededAt: Instant = 0;
  /** The end of the last window in which the limit was reached. */
  #reachedAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(max: number) {
    this.#max = max;
    this.value = max;
  }

  /** Changes the maximum. A limit that is reduced by an overload does not rise with it. */
  setMax(max: number): void {
    this.value = this.value === this.#max ? max : Math.min(this.value, max);
    this.#max = max;
  }

  get #floor(): number {
    return Math.min(FLOOR, this.#max);
  }

  /** Returns the limit, taking into account the time that has passed without requests. */
  valueAt(now: Instant): number {
    return now >= this.#neededAt + RECOVERY_MS ? this.#max : this.value;
  }

  /** Whether a request with this timeout may join `inFlight` others. */
  admits(now: Instant, inFlight: number, timeoutMs: number): boolean {
    if (now >= this.#windowEndsAt) this.#closeWindow(now);
    // If the limit was just reached, an empty node may be between two batches of one overload.
    if (inFlight === 0 && now >= this.#reachedAt + WINDOW_MS) {
      this.value = this.#max;
      this.#sumRatios = 0;
    }
    if (inFlight < this.value) return true;
    const expectedMs = (this.#meanMs * inFlight) / this.value;
    return inFlight < this.#max && expectedMs < timeoutMs * SLOW_TIMEOUT_RATIO;
  }

  /** Records an admission. `inFlight` includes the new request. */
  onAdmitted(inFlight: number): void {
    if (inFlight > this.#peak) this.#peak = inFlight;
    if (inFlight * 2 > this.value) this.#neededAt = this.#windowEndsAt;
    if (inFlight >= this.value) this.#reachedAt = this.#windowEndsAt;
  }

  /** Records a request that took `elapsedMs` and had a timeout of `limitMs`. */
  onCompleted(now: Instant, elapsedMs: number, limitMs: number): void {
    if (now >= this.#windowEndsAt) this.#closeWindow(now);
    this.#samples++;
    this.#sumMs += elapsedMs;
    this.#sumRatios += elapsedMs / limitMs;
  }

  onRejected(): void {
    this.#rejected++;
    this.#reachedAt = this.#neededAt = this.#windowEndsAt;
  }

  /**
   * Estimates when there will be capacity: after the requests in flight, and those rejected earlier
   * in this window, have completed.
   */
  get retryAfterMs(): number {
    const ms = Math.ceil(this.#meanMs * (1 + this.#rejected / this.value));
    return Math.min(Math.max(ms, RETRY_MS_MIN), RETRY_MS_MAX);
  }

  /** The mean latency of the last window that had samples. */
  get latencyMs(): number {
    return this.#meanMs;
  }

  /** The lowest mean latency of the recent windows, or Infinity if there is none. */
  get bestMs(): number {
    return Math.min(this.#bestMs, this.#bestMsBefore);
  }

  #closeWindow(now: Instant): void {
    const samples = this.#samples;
    if (samples > 0) this.#adjust(this.#sumMs / samples, this.#sumRatios / samples);
    this.value = this.valueAt(now);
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
      this.#neededAt = this.#windowEndsAt;
      const used = Math.min(this.value, Math.max(this.#peak, this.#floor));
      this.value = Math.max(this.#floor, Math.floor(used * DECREASE_FACTOR));
    } else if (this.#peak * 2 > this.value) {
      this.value = Math.min(this.#max, this.value + Math.ceil(this.value * INCREASE_RATIO));
    }
  }
}
