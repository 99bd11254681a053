/**
 * A node's view of wall-clock time. It moves backward only if the clock does. It must follow the
 * clock then, or a clock that once ran ahead would expire every later value at once.
 */
export class WallTime {
  #ms = 0;

  /** Records a reading that the host has just taken. */
  set(ms: number): void {
    this.#ms = ms;
  }

  /** Records the reading in a request, which may have waited since it was taken. */
  observe(ms: number): void {
    if (ms > this.#ms) this.#ms = ms;
  }

  get ms(): number {
    return this.#ms;
  }
}
