/**
 * A node's view of wall-clock time, which never moves backward. Otherwise expired values would
 * reappear when the clock is corrected.
 */
export class WallTime {
  #ms = 0;
  #lastReadingMs = 0;

  /** Records a clock reading. */
  observe(ms: number): void {
    this.#lastReadingMs = ms;
    if (ms > this.#ms) this.#ms = ms;
  }

  /**
   * The most recent reading, which follows a correction of the clock. It is for the commit log,
   * where consensus keeps an expired value from reappearing.
   */
  get lastReadingMs(): number {
    return this.#lastReadingMs;
  }

  get ms(): number {
    return this.#ms;
  }
}
