/**
 * Cluster time: microseconds since 1970, in an order that respects causality. The transport sends
 * a member's time ahead of its messages, so whatever a message causes has a later time than
 * whatever caused the message. The entries of all journals up to one time are therefore a state
 * that the cluster could have had.
 *
 * The clock never goes back and is never behind the node's `WallTime`, so it follows the fastest
 * clock that is not wrong. While it is ahead of the local one, it keeps running, so that an idle
 * member stays level with the others. It then runs slightly slow, and so returns to the wall time
 * after the clocks have been set back.
 */
import type { Instant } from "../base/instant.ts";

export const US_PER_MS = 1_000;
const US_PER_MS_WHILE_AHEAD = 999;
/** The differences between right clocks cause smaller steps than this. */
const JUMP_US = 5_000 * US_PER_MS;

export class ClusterClock {
  /** The latest time that this member has used or seen. It is 0 until a journal is used. */
  latest = 0;
  /** When the clock was first set, or has last jumped ahead. */
  jumpedAt: Instant = 0;
  /** The clock reads `#base + now * US_PER_MS_WHILE_AHEAD`. */
  #base = Number.NEGATIVE_INFINITY;

  /** Records a reading of the wall clock, which was taken at `now` or before. */
  onWall(now: Instant, wallMs: number): void {
    this.#advance(now, wallMs * US_PER_MS);
  }

  observe(now: Instant, time: number): void {
    this.latest = Math.max(this.latest, time);
    this.#advance(now, time);
  }

  #advance(now: Instant, time: number): void {
    const base = time - now * US_PER_MS_WHILE_AHEAD;
    if (base > this.#base + JUMP_US) this.jumpedAt = now;
    this.#base = Math.max(this.#base, base);
  }

  /** Returns a time that is later than all earlier ones. */
  next(now: Instant): number {
    const running = Math.floor(this.#base + now * US_PER_MS_WHILE_AHEAD);
    return (this.latest = Math.max(this.latest + 1, running));
  }
}
