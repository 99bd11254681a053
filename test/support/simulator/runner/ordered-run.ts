/**
 * Runs on tuple keys, in which clients page through ranges alongside the normal workload. They are
 * for `npm run sim -- --ordered`.
 *
 *     drawn from the seed   network, clients, levels, fault kinds and rates
 *     overridden            enough keys under few first parts to fill several pages; many deletes
 */
import type { Random } from "#src/core/base/random.ts";
import { RANGE_END, decodeRangeResult, rangeAfter } from "#src/core/protocol/range.ts";
import type { RangeQuery } from "#src/core/protocol/range.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { RunOptions } from "./swarm.ts";
import { plainKeysOf, type WorkloadKey } from "./key-groups.ts";
import type { WorkloadOptions } from "./workload-options.ts";

const KEYS = 16;
const FIRST_PARTS = 2;
const DELETES_PER_PUT_MIN = 0.5;
/** About a quarter of these are batches. */
const OPERATIONS_MIN = 400;
const READERS = 2;
const PAGE_LIMITS = [1, 1, 2, 3, 5, 100];
const PAUSE_MS_MEAN = 40;
const RANGE_PAGES_MAX = 400;

export function withOrderedKeys(drawn: RunOptions): RunOptions {
  const { workload } = drawn;
  const deletes = Math.max(workload.deletes, DELETES_PER_PUT_MIN * workload.puts);
  const operationsMax = Math.max(workload.operationsMax, OPERATIONS_MIN);
  const changes = { keys: KEYS, firstParts: FIRST_PARTS, deletes, operationsMax };
  return { ...drawn, workload: { ...workload, ...changes } };
}

export function startRanges(sim: Simulation, random: Random, options: WorkloadOptions): void {
  for (let number = 0; number < READERS; number++) {
    const client = sim.client(`range${number + 1}`);
    new RangeReader(sim, client, random.fork(`reader ${number}`), options).start();
  }
}

/** Reads one range after another to its end. It requests a failed page again. */
class RangeReader {
  readonly #sim: Simulation;
  readonly #client: Client;
  readonly #random: Random;
  readonly #options: WorkloadOptions;
  readonly #targets: readonly WorkloadKey[];
  #pagesLeft = RANGE_PAGES_MAX;

  constructor(sim: Simulation, client: Client, random: Random, options: WorkloadOptions) {
    this.#sim = sim;
    this.#client = client;
    this.#random = random;
    this.#options = options;
    this.#targets = plainKeysOf(options);
  }

  start(): void {
    const random = this.#random;
    const { key, bucket } = random.pick(this.#targets);
    const prefix = JSON.stringify((JSON.parse(key) as unknown[]).slice(0, 1));
    const prefixKey = keyIn(bucket, prefix);
    const suffixes = this.#targets
      .filter(({ id }) => id.startsWith(prefixKey))
      .map(({ id }) => id.slice(prefixKey.length));
    const [low, high] = [random.pick(suffixes), random.pick(suffixes)].toSorted();
    this.#readLater(prefix, bucket, {
      from: random.chance(0.3) ? low! : "",
      to: random.chance(0.3) ? high! : RANGE_END,
      reverse: random.chance(0.5),
      limit: random.pick(PAGE_LIMITS),
    });
  }

  #readLater(prefix: string, bucket: WorkloadKey["bucket"], query: RangeQuery): void {
    const random = this.#random;
    this.#sim.after(random.exponential(PAUSE_MS_MEAN), () => {
      if (this.#sim.phase !== "safety" || this.#pagesLeft-- === 0) return;
      const page = this.#client.range(prefix, query, { bucket, r: random.pick(this.#options.r) });
      const proceed = (): void => {
        if (page.outcome?.kind !== "result") return this.#readLater(prefix, bucket, query);
        const { next } = decodeRangeResult(page.outcome.result)!;
        if (next === undefined) this.start();
        else this.#readLater(prefix, bucket, rangeAfter(query, next));
      };
      if (page.isDone) proceed();
      else page.onDone = proceed;
    });
  }
}
