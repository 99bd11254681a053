/**
 * Simulates the connections between nodes, which a transport reports as `hello` and `goodbye`
 * messages.
 *
 *     both up, link not cut ──connectMs──▶ hello to both
 *     one stops ──disconnectMs──▶ goodbye to the peer, unless the crash is silent or the link cut
 *     link cut or silent crash ──▶ nothing, or a goodbye after `timeoutMs` if that is set
 *     heal or restart ──▶ reconnect; a goodbye that was blocked is delivered now
 *
 * Connections are numbered, so the end of an old connection is never applied to its successor.
 */
import type { Message } from "../../core/node/messages.ts";
import { GOODBYE } from "../../core/protocol/messages.ts";
import type { Network } from "./network.ts";
import type { Scheduler } from "./scheduler.ts";

/** The timing of simulated connections, in virtual milliseconds. */
export interface SimulatedConnectionOptions {
  /** The time to establish a connection. */
  readonly connectMs: number;
  /** The time until a peer notices that a node has stopped. */
  readonly disconnectMs: number;
  /** How long a connection survives a cut link or a silent crash. Undefined means forever. */
  readonly timeoutMs: number | undefined;
}

export const DEFAULT_CONNECTIONS: SimulatedConnectionOptions = {
  connectMs: 2,
  disconnectMs: 1,
  timeoutMs: undefined,
};

/** The nodes at the ends of the connections. */
export interface Endpoints {
  readonly count: number;
  isUp(node: number): boolean;
  helloOf(node: number): Message;
  receive(source: number, target: number, message: Message): void;
}

class Pair {
  readonly one: number;
  readonly other: number;
  number = 0;
  isOpen = false;
  isConnecting = false;
  isTimeoutPending = false;
  /** The survivor that has not received its goodbye yet, or -1. */
  unnotified = -1;

  constructor(one: number, other: number) {
    this.one = one;
    this.other = other;
  }
}

export class Connections {
  readonly #scheduler: Scheduler;
  readonly #network: Network;
  readonly #endpoints: Endpoints;
  readonly #options: SimulatedConnectionOptions;
  readonly #pairs: Pair[] = [];

  constructor(
    scheduler: Scheduler,
    network: Network,
    {
      endpoints,
      options,
    }: { readonly endpoints: Endpoints; readonly options: SimulatedConnectionOptions },
  ) {
    this.#scheduler = scheduler;
    this.#network = network;
    this.#endpoints = endpoints;
    this.#options = options;
    for (let one = 0; one < endpoints.count; one++) {
      for (let other = one + 1; other < endpoints.count; other++) {
        this.#pairs.push(new Pair(one, other));
      }
    }
  }

  /** Updates all connections. Call it whenever a node starts or links are cut or healed. */
  refresh(): void {
    for (const pair of this.#pairs) {
      const isReachable = this.#network.isConnected(pair.one, pair.other);
      if (pair.isOpen && !isReachable) this.#startTimeout(pair);
      if (!pair.isOpen && isReachable && this.#bothUp(pair)) this.#startConnecting(pair);
      if (pair.unnotified >= 0 && isReachable) {
        this.#notifyDisconnect(pair, pair.unnotified, this.#options.disconnectMs);
      }
    }
  }

  /** Closes the connections of a stopped node. If `silent`, peers only notice after the timeout. */
  onStopped(node: number, { silent }: { readonly silent: boolean }): void {
    for (const pair of this.#pairs) {
      if (pair.one !== node && pair.other !== node) continue;
      if (!pair.isOpen) continue;
      pair.isOpen = false;
      const delayMs = silent ? this.#options.timeoutMs : this.#options.disconnectMs;
      const survivor = pair.one === node ? pair.other : pair.one;
      if (delayMs !== undefined) this.#notifyDisconnect(pair, survivor, delayMs);
    }
  }

  #startConnecting(pair: Pair): void {
    if (pair.isConnecting) return;
    pair.isConnecting = true;
    this.#scheduler.schedule(this.#options.connectMs, () => {
      pair.isConnecting = false;
      const { one, other } = pair;
      if (pair.isOpen || !this.#bothUp(pair) || !this.#network.isConnected(one, other)) return;
      pair.isOpen = true;
      pair.number++;
      pair.unnotified = -1;
      this.#endpoints.receive(one, other, this.#endpoints.helloOf(one));
      this.#endpoints.receive(other, one, this.#endpoints.helloOf(other));
    });
  }

  #startTimeout(pair: Pair): void {
    const { timeoutMs } = this.#options;
    if (timeoutMs === undefined || pair.isTimeoutPending) return;
    pair.isTimeoutPending = true;
    const { number, one, other } = pair;
    this.#scheduler.schedule(timeoutMs, () => {
      pair.isTimeoutPending = false;
      if (!pair.isOpen || pair.number !== number) return this.refresh();
      if (this.#network.isConnected(one, other)) return;
      pair.isOpen = false;
      this.#endpoints.receive(one, other, GOODBYE);
      this.#endpoints.receive(other, one, GOODBYE);
    });
  }

  #notifyDisconnect(pair: Pair, survivor: number, delayMs: number): void {
    const { number } = pair;
    pair.unnotified = -1;
    this.#scheduler.schedule(delayMs, () => {
      if (pair.isOpen || pair.number !== number) return;
      if (!this.#network.isConnected(pair.one, pair.other)) {
        pair.unnotified = survivor;
        return;
      }
      this.#endpoints.receive(survivor === pair.one ? pair.other : pair.one, survivor, GOODBYE);
    });
  }

  #bothUp(pair: Pair): boolean {
    return this.#endpoints.isUp(pair.one) && this.#endpoints.isUp(pair.other);
  }
}
