/** Connects the client API to a simulated cluster. A client can reach every running node. */
import type { Backend, OutcomeCallback } from "../client/request/backend.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import type { CallOutcome } from "../core/retry/call-outcome.ts";
import type { Client } from "../sim/cluster/client.ts";
import type { Simulation } from "../sim/cluster/simulation.ts";
import type { VirtualTime } from "./virtual-time.ts";

/** One attempt of a request. It has no outcome while it is open. */
export interface Exchange {
  readonly request: ClientRequest;
  readonly node: string;
  outcome: CallOutcome | undefined;
}

/** The time that a request takes to reach its node. */
const LATENCY_MS = 0.25;

export class SimulatedBackend implements Backend {
  readonly clock: VirtualTime;
  readonly #sim: Simulation;
  readonly #client: Client;
  readonly #cancels = new Map<number, () => void>();
  #node = "n1";
  #exchanges: Exchange[] = [];
  #lastId = 0;

  constructor(sim: Simulation, clock: VirtualTime, name: string) {
    this.#sim = sim;
    this.clock = clock;
    this.#client = sim.client(name, { bypassThrottle: true });
  }

  /** The preferred node if it is up, or else the next one that is. */
  get node(): string {
    const { nodes } = this.#sim;
    const first = nodes.findIndex((node) => node === this.#node);
    const order = [...nodes.slice(first), ...nodes.slice(0, first)];
    return order.find((node) => this.#sim.isUp(node)) ?? this.#node;
  }

  /** Prefers this node for the following requests. Returns the list in which they are recorded. */
  begin(node: string): readonly Exchange[] {
    this.#node = node;
    return (this.#exchanges = []);
  }

  wallMs(): number {
    return this.clock.wallMs();
  }

  layout(): Layout {
    return this.#sim.layout;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const id = ++this.#lastId;
    const exchange: Exchange = { request, node: this.node, outcome: undefined };
    this.#exchanges.push(exchange);
    const { fire, cancel } = this.clock.expect(() => {
      this.#cancels.delete(id);
      settle(exchange.outcome!);
    });
    this.#cancels.set(id, cancel);
    this.#sim.after(LATENCY_MS, () => {
      const operation = this.#client.send(request, exchange.node);
      operation.onDone = () => {
        exchange.outcome = operation.outcome;
        fire();
      };
      if (operation.isDone) operation.onDone();
    });
    return id;
  }

  cancel(id: number): void {
    this.#cancels.get(id)?.();
    this.#cancels.delete(id);
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
