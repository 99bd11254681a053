/**
 * So many requests a second, half of them reads, whatever becomes of those before: what a story
 * measures its trouble by. Each is sent to an owner of its key, as a client does that knows them.
 */
import type { Random } from "../../core/base/random.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import { keyIn } from "../cluster/clients.ts";
import type { Simulation } from "../cluster/simulation.ts";

export interface SteadyLoadOptions {
  readonly random: Random;
  readonly perSecond: number;
  readonly keys: number;
  readonly valueBytes: number;
  /** No request is sent to these. */
  readonly without?: readonly NodeId[];
}

/** What became of the requests of some time. */
export interface Answered {
  /** The 99th of a hundred took so long. */
  readonly p99Ms: number;
  readonly failed: number;
}

const LAST_ANSWERS_MS = 2_000;

export class SteadyLoad {
  readonly #sim: Simulation;
  readonly #options: SteadyLoadOptions;
  readonly #value: string;

  constructor(sim: Simulation, options: SteadyLoadOptions) {
    this.#sim = sim;
    this.#options = options;
    this.#value = "v".repeat(options.valueBytes);
  }

  during(forMs: number): Answered {
    return this.until(() => false, { within: forMs });
  }

  /** Asks until something is so, and waits for the last answers. */
  until(isOver: () => boolean, { within }: { readonly within: number }): Answered {
    const sim = this.#sim;
    const meanMs = 1_000 / this.#options.perSecond;
    const asked: ClientOperation[] = [];
    let isAsking = true;
    const ask = (): void => {
      if (!isAsking) return;
      asked.push(this.#ask());
      sim.after(this.#options.random.exponential(meanMs), ask);
    };
    ask();
    sim.runUntil(isOver, { within });
    isAsking = false;
    sim.runFor(LAST_ANSWERS_MS);
    return answeredOf(asked);
  }

  #ask(): ClientOperation {
    const { random, keys, without = [] } = this.#options;
    const key = `k${random.integer(keys)}`;
    const owners = this.#sim.owners(keyIn("overwrite", key));
    const node = random.pick(owners.filter((owner) => !without.includes(owner)));
    const client = this.#sim.client("steady");
    return random.chance(0.5) ? client.get(key, { node }) : client.put(key, this.#value, { node });
  }
}

function answeredOf(asked: readonly ClientOperation[]): Answered {
  const tookMs = asked.map(({ entry }) => (entry.completedAt ?? Infinity) - entry.invokedAt);
  tookMs.sort((left, right) => left - right);
  return {
    p99Ms: tookMs[Math.floor(tookMs.length * 0.99)]!,
    failed: asked.filter(({ entry }) => entry.status !== "ok").length,
  };
}
