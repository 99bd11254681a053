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
const IN_FLIGHT_INITIAL = 256;
const IN_FLIGHT_MAX = 512;
/** Half of it is late, unless it is the best there is. */
const LIMIT_MS = 400;

export class ConcurrencyLimit {
  readonly #limit: InFlightLimit;
  #inFlight = 0;

  /** Half of what the node takes at a time is left to others. */
  constructor(inFlightMax: number) {
    const max = Math.max(1, Math.min(IN_FLIGHT_MAX, Math.floor(inFlightMax / 2)));
    this.#limit = new InFlightLimit(max);
    this.#limit.value = Math.min(IN_FLIGHT_INITIAL, max);
  }

  get isFull(): boolean {
    return this.#inFlight >= this.#limit.value;
  }

  onStarted(): void {
    this.#limit.onAdmitted(++this.#inFlight);
  }

  onCompleted(startedAt: number): void {
    this.#inFlight--;
    const now = performance.now();
    this.#limit.onCompleted(now, now - startedAt, LIMIT_MS);
  }
}
