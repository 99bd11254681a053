/** Connects the client API to a simulated cluster. A client can reach every running node. */
import type { Backend, OutcomeCallback } from "../client/request/backend.ts";
import type { Declarer } from "../client/api/declaration.ts";
import { sleep } from "../client/request/clock.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import type { BucketSettings } from "../core/model/ring/catalogue.ts";
import { withBucketSettings } from "../core/model/ring/changes/change-steps.ts";
import { bucketOf, type Key } from "../core/model/ring/key.ts";
import { writtenItemsOf } from "../core/protocol/atomic-batch.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import { type ClientRequest, isReadOnly } from "../core/protocol/requests.ts";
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
const DECLARATION_MS = 3_000;
const POLL_MS = 10;
/** The time that the reachable nodes get to adopt a layout. */
const ADOPTION_MS = 100;

export class SimulatedBackend implements Backend, Declarer {
  readonly clock: VirtualTime;
  readonly #sim: Simulation;
  readonly #client: Client;
  /** The buckets to which any client of the run has written. */
  readonly #written: Set<string>;
  readonly #cancels = new Map<number, () => void>();
  #node = "n1";
  #exchanges: Exchange[] = [];
  #lastId = 0;

  constructor(sim: Simulation, clock: VirtualTime, name: string, written: Set<string>) {
    this.#written = written;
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
    for (const key of writtenKeysOf(request)) this.#written.add(bucketOf(key));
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

  /** Like a real declaration, it fails if the bucket would change its kind although it has keys. */
  async declare(bucket: string, settings: BucketSettings): Promise<void> {
    const sim = this.#sim;
    const next = withBucketSettings(sim.layout, bucket, settings);
    if ("problem" in next) throw new GrammeError("INVALID_ARGUMENT", next.problem);
    if (next.catalogue.moves.has(bucket) && this.#written.has(bucket)) {
      throw new GrammeError("INVALID_ARGUMENT", `bucket ${bucket} has keys`);
    }
    if (sim.isUp(this.node as NodeId)) sim.changeBucket(bucket, settings, this.node);
    for (let waitedMs = 0; waitedMs < DECLARATION_MS; waitedMs += POLL_MS) {
      await sleep(POLL_MS, this.clock);
      if (sim.layout.catalogue.satisfies(bucket, settings)) return sleep(ADOPTION_MS, this.clock);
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

function writtenKeysOf(request: ClientRequest): Key[] {
  if (request.operation === "batch") return writtenItemsOf(request.body).map(({ key }) => key);
  return isReadOnly(request.operation) ? [] : [request.key];
}
