/**
 * Counts the messages and bytes exchanged with other nodes, by message kind. Outgoing messages are
 * counted when they are encoded; `PeerStatus` reports those that are dropped afterward.
 */
import type { Message } from "../../core/node/messages.ts";

export interface TrafficCounter {
  messages: number;
  bytes: number;
}

type TrafficCounters = ReadonlyMap<Message["kind"], Readonly<TrafficCounter>>;

export class TrafficStats {
  readonly #sent: Map<Message["kind"], TrafficCounter> = new Map();
  readonly #received: Map<Message["kind"], TrafficCounter> = new Map();

  get sent(): TrafficCounters {
    return this.#sent;
  }

  get received(): TrafficCounters {
    return this.#received;
  }

  onSent(kind: Message["kind"], bytes: number): void {
    count(this.#sent, kind, bytes);
  }

  onReceived(kind: Message["kind"], bytes: number): void {
    count(this.#received, kind, bytes);
  }
}

function count(
  counters: Map<Message["kind"], TrafficCounter>,
  kind: Message["kind"],
  bytes: number,
): void {
  const counter = counters.get(kind);
  if (counter === undefined) {
    counters.set(kind, { messages: 1, bytes });
  } else {
    counter.messages++;
    counter.bytes += bytes;
  }
}
