/** The messages in flight, the log and the event counts of a playground session. */
import type { Flight, LogLine } from "./snapshot.ts";

/** The one-way latency is high, so that requests and timeouts fit on one time scale. */
export const PLAYGROUND_NETWORK = { delayMs: 40, delayMsMean: 3 } as const;
export const FLIGHT_MS: number = PLAYGROUND_NETWORK.delayMs + PLAYGROUND_NETWORK.delayMsMean;

const LOG_LINES_MAX = 60;

export class Activity {
  readonly log: LogLine[] = [];
  /** The number of events of each kind since the current step of the scenario began. */
  readonly counts: Map<string, number> = new Map();
  readonly #now: () => number;
  #flights: { readonly message: object; readonly flight: Flight }[] = [];
  #lastId = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  get flights(): readonly Flight[] {
    this.#expire();
    return this.#flights.map(({ flight }) => flight);
  }

  onSend(message: object, flight: Omit<Flight, "id" | "sentAt">): void {
    this.#expire();
    this.#flights.push({ message, flight: { ...flight, id: ++this.#lastId, sentAt: this.#now() } });
  }

  onReceive(message: object, to: string): void {
    const at = this.#flights.findIndex((sent) => sent.message === message && sent.flight.to === to);
    if (at >= 0) this.#flights.splice(at, 1);
  }

  count(kind: string, amount = 1): void {
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + amount);
  }

  write(topic: LogLine["topic"], text: string): void {
    this.log.push({ id: ++this.#lastId, at: this.#now(), topic, text });
    if (this.log.length > LOG_LINES_MAX) this.log.shift();
  }

  /** Removes the messages that will not arrive, including those that were lost on the way. */
  #expire(): void {
    const now = this.#now();
    this.#flights = this.#flights.filter(
      ({ flight }) => now - flight.sentAt < (flight.isLost ? FLIGHT_MS : 2 * FLIGHT_MS),
    );
  }
}
