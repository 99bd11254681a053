/**
 * How many commands are open at a time, over all connections.
 *
 * Redis clients send thousands of commands together, and expect each to be done however long it
 * takes: to refuse what a node cannot answer in time, as native clients are refused, would lose
 * them. So no more are begun than are answered quickly, and the others wait where they were
 * received. Each connection may always have one, so nobody is forgotten.
 */
import { InFlightLimit } from "../../../core/replication/coordinator/in-flight-limit.ts";

/** A node that has just started is slow; where it is quick there are soon more. */
const OPEN_FIRST = 256;
const OPEN_MAX = 512;
/** Half of it is late, unless it is the best there is. */
const LIMIT_MS = 400;

export class Pace {
  readonly #limit: InFlightLimit;
  #open = 0;

  /** Half of what the node takes at a time is left to others. */
  constructor(inFlightMax: number) {
    const max = Math.max(1, Math.min(OPEN_MAX, Math.floor(inFlightMax / 2)));
    this.#limit = new InFlightLimit(max);
    this.#limit.value = Math.min(OPEN_FIRST, max);
  }

  get isFull(): boolean {
    return this.#open >= this.#limit.value;
  }

  onBegun(): void {
    this.#limit.onAdmitted(++this.#open);
  }

  onAnswered(begunAt: number): void {
    this.#open--;
    const now = performance.now();
    this.#limit.onAnswered(now, now - begunAt, LIMIT_MS);
  }
}
