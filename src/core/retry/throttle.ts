/**
 * Client-side adaptive throttling: the client drops some requests locally while the nodes reject
 * many of them as overloaded.
 *
 *     requests = accepted + rejected, over the last 24 seconds
 *     p        = max(0, (requests − 2 · accepted) / (requests + 1))
 *
 *     accepted  100  100  100     A request is dropped with probability p and counts as rejected.
 *     rejected    0  100  300     The client therefore sends about twice as many requests as the
 *     p           0    0  0.50    nodes accept, which is enough to notice their recovery.
 *
 * The window length determines how long the client keeps throttling after an overload ends. That
 * took up to 52 s with a two-minute window, and takes 20 to 25 s with this one.
 *
 * Only the OVERLOADED of a whole node counts as rejected. Any other response counts as accepted,
 * and a timeout counts as neither.
 */
import type { Instant } from "../base/instant.ts";
import {
  BUCKET_CLOSED_DETAIL,
  COLLECTION_BUSY_DETAIL,
  EVICTION_BEHIND_DETAIL,
  INDEX_UNUSABLE_DETAIL,
  KEYS_BUSY_DETAIL,
} from "../protocol/outcomes.ts";
import { type CallFailure, type CallOutcome, throttledFailure } from "./call-outcome.ts";

const INTERVALS = 12;
const INTERVAL_MS = 2_000;
const RETRY_AFTER_MS = 100;
const DETAILS_OF_ONE_BUCKET = [
  BUCKET_CLOSED_DETAIL,
  COLLECTION_BUSY_DETAIL,
  EVICTION_BEHIND_DETAIL,
  INDEX_UNUSABLE_DETAIL,
  KEYS_BUSY_DETAIL,
];

export class Throttle {
  /** The counts per interval, in a ring buffer. `#accepted` and `#rejected` are their sums. */
  readonly #acceptedIn: number[] = new Array<number>(INTERVALS).fill(0);
  readonly #rejectedIn: number[] = new Array<number>(INTERVALS).fill(0);
  #accepted = 0;
  #rejected = 0;
  #interval = 0;
  #intervalEndsAt: Instant = Number.NEGATIVE_INFINITY;

  /**
   * Returns a failure if the request should be dropped. `draw` returns a random number in [0, 1).
   */
  rejection(now: Instant, draw: () => number): CallFailure | undefined {
    this.#advanceTo(now);
    if (this.#rejected <= this.#accepted) return undefined;
    if (draw() >= this.probability) return undefined;
    const { requests } = this;
    const detail =
      "the client did not send the request, because the cluster is overloaded: it " +
      `accepted ${this.#accepted} of the last ${requests} requests`;
    this.onRejected();
    const numbers = { needed: requests, got: this.#accepted, retryAfterMs: RETRY_AFTER_MS };
    return throttledFailure("throttle", "OVERLOADED", detail, numbers);
  }

  /** Counts an accepted request in the current interval, which avoids reading the clock. */
  onAccepted(): void {
    this.#accepted++;
    this.#acceptedIn[this.#interval]!++;
  }

  onRejected(): void {
    this.#rejected++;
    this.#rejectedIn[this.#interval]!++;
  }

  get requests(): number {
    return this.#accepted + this.#rejected;
  }

  get probability(): number {
    return Math.max(0, (this.#rejected - this.#accepted) / (this.requests + 1));
  }

  #advanceTo(now: Instant): void {
    if (now < this.#intervalEndsAt) return;
    const late = Math.floor((now - this.#intervalEndsAt) / INTERVAL_MS);
    // After a long idle period, and on the first request, every interval is cleared.
    const steps = Math.min(INTERVALS, late + 1);
    for (let step = 0; step < steps; step++) {
      this.#interval = (this.#interval + 1) % INTERVALS;
      this.#accepted -= this.#acceptedIn[this.#interval]!;
      this.#rejected -= this.#rejectedIn[this.#interval]!;
      this.#acceptedIn[this.#interval] = 0;
      this.#rejectedIn[this.#interval] = 0;
    }
    this.#intervalEndsAt =
      steps === INTERVALS ? now + INTERVAL_MS : this.#intervalEndsAt + steps * INTERVAL_MS;
  }
}

/** The refusals of one bucket must not make a client drop its requests to other buckets. */
export function isOverload(outcome: CallOutcome): boolean {
  if (outcome.kind !== "failed" || outcome.code !== "OVERLOADED") return false;
  return !DETAILS_OF_ONE_BUCKET.some((text) => outcome.detail.includes(text));
}
