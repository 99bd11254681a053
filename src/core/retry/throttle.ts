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
 * Only OVERLOADED counts as rejected. Any other response counts as accepted, and a timeout counts
 * as neither.
 */
import type { Instant } from "../base/instant.ts";
import { type CallFailure, throttledFailure } from "./call-outcome.ts";

const SLOTS = 12;
const SLOT_MS = 2_000;
const RETRY_AFTER_MS = 100;

export class Throttle {
  /** Counts per two-second slot, in a ring buffer. `#accepted` and `#rejected` are their sums. */
  readonly #acceptedIn: number[] = new Array<number>(SLOTS).fill(0);
  readonly #rejectedIn: number[] = new Array<number>(SLOTS).fill(0);
  #accepted = 0;
  #rejected = 0;
  #slot = 0;
  #slotEndsAt: Instant = Number.NEGATIVE_INFINITY;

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

  /** Counts an accepted request in the current slot, which avoids reading the clock. */
  onAccepted(): void {
    this.#accepted++;
    this.#acceptedIn[this.#slot]!++;
  }

  onRejected(): void {
    this.#rejected++;
    this.#rejectedIn[this.#slot]!++;
  }

  get requests(): number {
    return this.#accepted + this.#rejected;
  }

  get probability(): number {
    return Math.max(0, (this.#rejected - this.#accepted) / (this.requests + 1));
  }

  #advanceTo(now: Instant): void {
    if (now < this.#slotEndsAt) return;
    const late = Math.floor((now - this.#slotEndsAt) / SLOT_MS);
    // After a long idle period, and on the first request, every slot is cleared.
    const steps = Math.min(SLOTS, late + 1);
    for (let step = 0; step < steps; step++) {
      this.#slot = (this.#slot + 1) % SLOTS;
      this.#accepted -= this.#acceptedIn[this.#slot]!;
      this.#rejected -= this.#rejectedIn[this.#slot]!;
      this.#acceptedIn[this.#slot] = 0;
      this.#rejectedIn[this.#slot] = 0;
    }
    this.#slotEndsAt = steps === SLOTS ? now + SLOT_MS : this.#slotEndsAt + steps * SLOT_MS;
  }
}
