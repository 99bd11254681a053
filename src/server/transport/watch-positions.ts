/**
 * The change feed positions that a connection has been sent and has not polled from yet. Each
 * response allows one poll from its position, which continues a watch. Any other poll starts one.
 */
export class WatchPositions {
  readonly #positionsMax: number;
  /** The number of unused responses per position, oldest position first. */
  readonly #counts: Map<number, number> = new Map();

  constructor(positionsMax: number) {
    this.#positionsMax = positionsMax;
  }

  add(position: number): void {
    this.#counts.set(position, (this.#counts.get(position) ?? 0) + 1);
    // A closed watch never takes its last position.
    if (this.#counts.size > this.#positionsMax) {
      this.#counts.delete(this.#counts.keys().next().value!);
    }
  }

  /** Returns whether a poll from the position continues a watch. */
  take(position: number): boolean {
    const count = this.#counts.get(position);
    if (count === undefined) return false;
    if (count === 1) this.#counts.delete(position);
    else this.#counts.set(position, count - 1);
    return true;
  }
}
