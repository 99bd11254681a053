/**
 * An adaptive limit on the number of commands in flight across all connections.
 *
 * Redis clients pipeline thousands of commands and expect each to run, however long it takes.
 * Rejecting excess load, as the node does for native clients, would lose those commands. The
 * gateway therefore starts only as many as complete quickly, and the rest wait in the receive
 * buffers. Every connection may always have one command in flight, so none starves.
 */
import { InFlightLimit } from "../../../core/replication/coordinator/in-flight-limit.ts";

/**
 * The limit starts low because a node is slow just after startup. It rises soon if latency is low.
 */
const IN_FLIGHT_INITIAL = 256;
const IN_FLIGHT_MAX = 1_024;
/** The latency budget. Half of it counts as slow, unless that is the best latency observed. */
const LIMIT_MS = 400;

export class ConcurrencyLimit {
  readonly #limit: InFlightLimit;
  #inFlight = 0;

  /** Uses at most half of the node's `inFlightMax`, which leaves the rest for other clients. */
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

  /** `startedAt` is the mean start time of the commands. */
  onCompleted(count: number, startedAt: number): void {
    this.#inFlight -= count;
    const now = performance.now();
    for (let i = 0; i < count; i++) this.#limit.onCompleted(now, now - startedAt, LIMIT_MS);
  }
}
