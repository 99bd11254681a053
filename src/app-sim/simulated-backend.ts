/** Connects the client API to a simulated cluster. A client can reach every running node. */
import type { Backend, OutcomeCallback } from "../client/request/backend.ts";
import type { Declarer } from "../client/api/buckets/declaration.ts";
import { sleep } from "../client/request/clock.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import type { BucketSettings } from "../core/model/buckets/catalogue.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { NodeId } from "../core/model/node-id.ts";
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
/** It is also the time that the reachable nodes get to adopt a layout. */
const POLL_MS = 100;
const POLLS_MAX = 30;

export class SimulatedBackend implements Backend, Declarer {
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

  /** Like `CatalogueClient.declare`, which repeats the change after a bucket move. */
  async declare(bucket: string, settings: BucketSettings): Promise<void> {
    const sim = this.#sim;
    const startedAt = sim.layout.epoch;
    for (let polls = 0; polls < POLLS_MAX; polls++) {
      const { catalogue } = sim.layout;
      if (catalogue.satisfies(bucket, settings)) return sleep(POLL_MS, this.clock);
      const { endedAt, failure } = catalogue.placementOf(bucket);
      const hasKeys = endedAt > startedAt && failure?.reason === "has-keys";
      const problem = hasKeys
        ? `bucket ${bucket} has keys`
        : catalogue.checkDeclaration(bucket, settings);
      if (problem !== undefined) throw new GrammeError("KIND_MISMATCH", problem);
      const node = this.node as NodeId;
      if (sim.isUp(node)) sim.declareBucket(bucket, settings, node);
      await sleep(POLL_MS, this.clock);
    }
    throw new GrammeError("QUORUM_NOT_MET", "the nodes did not agree in time", { retryable: true });
  }

  cancel(id: number): void {
    this.#cancels.get(id)?.();
    this.#cancels.delete(id);
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
