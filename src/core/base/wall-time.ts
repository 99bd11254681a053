/**
 * The wall time of a node, which decides expiry, timestamps and cluster time. It is the reading of
 * the node's own wall clock, unless that is far from the agreed time. The agreed time runs on the
 * monotonic clock, so a wall clock that jumps is ignored from its first reading.
 *
 * `cluster/clocks/clock-agreement.ts` sets the agreed time. See docs/internals/clocks.md.
 */
import type { ClockReading } from "./clock-reading.ts";
import type { Instant } from "./instant.ts";

/** A clock is wrong if it differs from the agreed time by more than this. */
export const CLOCK_TOLERANCE_MS = 1_000;

/** A clock is stored as its origin: its time minus the node's monotonic time. */
export class WallTime {
  #ms = 0;
  #ownOrigin: number | undefined = undefined;
  #agreedOrigin: number | undefined = undefined;
  #isClockWrong = false;
  #correctedAt: Instant = Number.NEGATIVE_INFINITY;

  /** Records a reading of the own wall clock, which the host has taken at `now`. */
  read(now: Instant, clockMs: number): void {
    this.#ownOrigin = clockMs - now;
    const wasWrong = this.#isClockWrong;
    const ms = this.timeAt(now, clockMs);
    this.#isClockWrong = ms !== clockMs;
    // A more exact measurement must not show an expired value again.
    const isRefinement = wasWrong && ms < this.#ms && this.#ms - ms <= CLOCK_TOLERANCE_MS;
    if (!isRefinement) this.#ms = ms;
  }

  agree(now: Instant, origin: number): void {
    const isFirst = !this.isAgreed;
    this.#agreedOrigin = origin;
    if (!this.#isClockWrong && Math.abs(this.offsetMs) <= CLOCK_TOLERANCE_MS) return;
    if (isFirst) this.#correctedAt = now;
    this.read(now, Math.round(now + this.#ownOrigin!));
  }

  /** Returns the wall time for a reading of the own clock, without recording it. */
  timeAt(now: Instant, clockMs: number): number {
    if (this.#agreedOrigin === undefined) return clockMs;
    const agreedMs = Math.floor(now + this.#agreedOrigin);
    // A wrong clock must come closer than the tolerance, so that the time does not alternate.
    const limitMs = this.#isClockWrong ? CLOCK_TOLERANCE_MS / 2 : CLOCK_TOLERANCE_MS;
    return Math.abs(clockMs - agreedMs) > limitMs ? agreedMs : clockMs;
  }

  /** The time as of the latest reading. It goes back if the clocks of a majority do. */
  get ms(): number {
    return this.#ms;
  }

  /** The time for decisions that cannot be undone. It is 0 until the node has an agreed time. */
  get confirmedMs(): number {
    return this.isAgreed ? this.ms : 0;
  }

  /** Returns `ms`, the time at `readAt`, unless that came from a wrong clock at startup. */
  revise(readAt: Instant, ms: number): number {
    return readAt <= this.#correctedAt ? this.ms : ms;
  }

  get isAgreed(): boolean {
    return this.#agreedOrigin !== undefined;
  }

  get isClockWrong(): boolean {
    return this.#isClockWrong;
  }

  get ownOrigin(): number | undefined {
    return this.#ownOrigin;
  }

  get agreedOrigin(): number | undefined {
    return this.#agreedOrigin;
  }

  /** How far the own clock is ahead of the agreed time, or 0 if that is unknown. */
  get offsetMs(): number {
    if (this.#ownOrigin === undefined || this.#agreedOrigin === undefined) return 0;
    return this.#ownOrigin - this.#agreedOrigin;
  }

  reading(now: Instant): ClockReading {
    const timeOf = (origin: number | undefined): number =>
      origin === undefined ? 0 : Math.max(1, Math.round(now + origin));
    return { clockMs: timeOf(this.#ownOrigin), agreedMs: timeOf(this.#agreedOrigin) };
  }
}
