/**
 * An open-loop background load for scenarios: a set request rate, half of it reads. Each request
 * goes to a replica of its key, as with a client that knows the layout.
 */
import type { Random } from "#src/core/base/random.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

export interface SteadyLoadOptions {
  readonly random: Random;
  readonly perSecond: number;
  readonly keys: number;
  readonly valueBytes: number;
  /** Nodes that receive no client requests. */
  readonly excludedNodes?: readonly NodeId[];
}

/** The results of the requests in one period. */
export interface LoadStats {
  /** The 99th percentile latency. */
  readonly p99Ms: number;
  readonly failed: number;
}

const DRAIN_MS = 2_000;

export class SteadyLoad {
  readonly #sim: Simulation;
  readonly #options: SteadyLoadOptions;
  readonly #value: string;

  constructor(sim: Simulation, options: SteadyLoadOptions) {
    this.#sim = sim;
    this.#options = options;
    this.#value = "v".repeat(options.valueBytes);
  }

  during(forMs: number): LoadStats {
    return this.until(() => false, { within: forMs });
  }

  /** Sends requests until `isDone` returns true, then waits for the remaining responses. */
  until(isDone: () => boolean, { within }: { readonly within: number }): LoadStats {
    const sim = this.#sim;
    const meanMs = 1_000 / this.#options.perSecond;
    const requests: ClientOperation[] = [];
    let isRunning = true;
    const sendRequest = (): void => {
      if (!isRunning) return;
      requests.push(this.#sendRequest());
      sim.after(this.#options.random.exponential(meanMs), sendRequest);
    };
    sendRequest();
    sim.runUntil(isDone, { within });
    isRunning = false;
    sim.runFor(DRAIN_MS);
    return statsOf(requests);
  }

  #sendRequest(): ClientOperation {
    const { random, keys, excludedNodes = [] } = this.#options;
    const bucket = "strict";
    const key = `k${random.integer(keys)}`;
    const owners = this.#sim.replicas(keyIn(bucket, key));
    const node = random.pick(owners.filter((owner) => !excludedNodes.includes(owner)));
    const client = this.#sim.client("steady", { bucket });
    return random.chance(0.5) ? client.get(key, { node }) : client.put(key, this.#value, { node });
  }
}

function statsOf(requests: readonly ClientOperation[]): LoadStats {
  const latenciesMs = requests.map(
    ({ entry }) => (entry.completedAt ?? Infinity) - entry.invokedAt,
  );
  latenciesMs.sort((left, right) => left - right);
  return {
    p99Ms: latenciesMs[Math.floor(latenciesMs.length * 0.99)]!,
    failed: requests.filter(({ entry }) => entry.status !== "ok").length,
  };
}
