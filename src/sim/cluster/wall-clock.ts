/**
 * The wall clock of one simulated machine, with offset, drift and jumps.
 *
 * Nodes use it only for timestamps. Ordering comes from dots, so no clock error may cause the loss
 * of an acknowledged write.
 */
import type { Instant } from "../../core/base/instant.ts";

/** The wall time at which every run starts. */
export const EPOCH_WALL_MS = 1_700_000_000_000;

export interface WallClockOptions {
  readonly offsetMs: number;
  /** The drift in parts per million. A negative value makes the clock run slow. */
  readonly driftPpm: number;
}

/** The times of a node that a checker compares. */
export interface NodeClocks {
  /** The time by which the node removes expired data, or 0 if it removes none. */
  readonly confirmedMs: number;
  /** What the machine's clock would read if it had never gone back or run slow. */
  readonly highestMs: number;
}

const EXACT_WALL_CLOCK: WallClockOptions = { offsetMs: 0, driftPpm: 0 };

export class WallClock {
  #offsetMs: number;
  #offsetMsMax: number;
  readonly #driftPpm: number;

  constructor(options: WallClockOptions = EXACT_WALL_CLOCK) {
    this.#offsetMsMax = this.#offsetMs = options.offsetMs;
    this.#driftPpm = options.driftPpm;
  }

  /** Returns the wall time in whole milliseconds. */
  read(now: Instant): number {
    const drifted = now + (now * this.#driftPpm) / 1_000_000;
    return EPOCH_WALL_MS + Math.floor(drifted) + this.#offsetMs;
  }

  /** Returns a bound on every reading so far, when it is carried forward to `now`. */
  highest(now: Instant): number {
    return EPOCH_WALL_MS + now * (1 + Math.max(0, this.#driftPpm) / 1_000_000) + this.#offsetMsMax;
  }

  /** Moves the clock forward or backward. */
  jump(ms: number): void {
    this.#offsetMs += ms;
    this.#offsetMsMax = Math.max(this.#offsetMsMax, this.#offsetMs);
  }
}
