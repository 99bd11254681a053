/**
 * Estimates how long a message has been queued when it is read right after this process stalled.
 *
 *     ├────────── stalled for 2 s ─────────┤
 *       ▲  ▲ ▲   ▲     ▲  ▲   ▲   ▲  ▲  ▲   read now: they have waited 1 s on average
 *
 * A message carries the time that its request had left when it was sent. After a pause or a long
 * tick, a process finds all messages of that period in its sockets and cannot determine their age.
 * The expected age is half of the stall. A request that had less time left is dropped: its sender
 * has probably timed out, and running all those messages would make fresh requests late too. A
 * dropped write is equivalent to a lost message. The coordinator treats the replica as
 * unresponsive, and the replica is repaired later.
 */
import type { Instant } from "../../base/instant.ts";

/** Shorter event loop lags do not count as stalls. */
const STALL_MS_MIN = 100;
const EXPECTED_WAIT_RATIO = 1 / 2;
/**
 * The queue is assumed to be read within this fraction of the stall, up to `DRAIN_MS_MAX`. Socket
 * buffers are bounded, so messages that arrive after that are new.
 */
const DRAIN_RATIO = 1 / 10;
const DRAIN_MS_MAX = 250;

export class MessageAge {
  #waitedMs = 0;
  #drainUntil: Instant = Number.NEGATIVE_INFINITY;

  /** Records that the event loop handled a deadline `lagMs` late. */
  onEventLoopLag(now: Instant, lagMs: number): void {
    if (lagMs < STALL_MS_MIN) return;
    this.#waitedMs = lagMs * EXPECTED_WAIT_RATIO;
    this.#drainUntil = now + Math.min(lagMs * DRAIN_RATIO, DRAIN_MS_MAX);
  }

  /** Whether a message read now has expired, given the time that it had left when it was sent. */
  hasExpired(now: Instant, remainingMs: number): boolean {
    if (remainingMs === 0) return true;
    return now < this.#drainUntil && remainingMs <= this.#waitedMs;
  }
}
