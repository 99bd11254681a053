/**
 * A node's view of wall-clock time, which never moves backward. Otherwise expired values would
 * reappear when the clock is corrected.
 */
export class WallTime {
  #ms = 0;

  /** Records a clock reading. */
  observe(ms: number): void {
    if (ms > this.#ms) this.#ms = ms;
  }

  get ms(): number {
    return this.#ms;
  }
}
