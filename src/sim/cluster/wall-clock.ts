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

const EXACT_WALL_CLOCK: WallClockOptions = { offsetMs: 0, driftPpm: 0 };

export class WallClock {
  #offsetMs: number;
  readonly #driftPpm: number;

  constructor(options: WallClockOptions = EXACT_WALL_CLOCK) {
    this.#offsetMs = options.offsetMs;
    this.#driftPpm = options.driftPpm;
  }

  /** Returns the wall time in whole milliseconds. */
  read(now: Instant): number {
    const drifted = now + (now * this.#driftPpm) / 1_000_000;
    return EPOCH_WALL_MS + Math.floor(drifted) + this.#offsetMs;
  }

  /** Moves the clock forward or backward. */
  jump(ms: number): void {
    this.#offsetMs += ms;
  }
}
