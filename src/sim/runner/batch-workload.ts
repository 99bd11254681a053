/** The clients of an ordered run that write atomic batches to the keys of the normal workload. */
import type { Random } from "../../core/base/random.ts";
import { plainKeyOf } from "../../core/model/ring/key.ts";
import type { Client } from "../cluster/client.ts";
import type { BatchInput } from "../cluster/clients.ts";
import type { Simulation } from "../cluster/simulation.ts";
import { RandomWorkload, type WorkloadKey, type WorkloadOptions } from "./workload.ts";

const WRITERS = 2;
const BATCHES_MAX = 60;
const ITEMS_MAX = 4;
const DELETE_RATE = 0.3;
const PAUSE_MS_MEAN = 100;

export function startBatches(sim: Simulation, random: Random, options: WorkloadOptions): void {
  for (let number = 0; number < WRITERS; number++) {
    const client = sim.client(`batch${number + 1}`);
    new BatchWriter(sim, client, random.fork(`writer ${number}`), options).start();
  }
}

class BatchWriter {
  readonly #sim: Simulation;
  readonly #client: Client;
  readonly #random: Random;
  readonly #options: WorkloadOptions;
  readonly #targets: readonly WorkloadKey[];
  /** The context of this client's last write of each key. */
  readonly #contexts: Map<WorkloadKey, Uint8Array> = new Map();
  #count = 0;

  constructor(sim: Simulation, client: Client, random: Random, options: WorkloadOptions) {
    this.#sim = sim;
    this.#client = client;
    this.#random = random;
    this.#options = options;
    this.#targets = RandomWorkload.targets(options);
  }

  start(): void {
    this.#sim.after(this.#random.exponential(PAUSE_MS_MEAN), () => this.#write());
  }

  #write(): void {
    if (this.#sim.phase !== "safety" || this.#count++ === BATCHES_MAX) return;
    const random = this.#random;
    const { r, w, timeoutMs, retries, sessionRate } = this.#options;
    const { id, mode } = random.pick(this.#targets);
    const related = this.#targets.filter((each) => plainKeyOf(each.id) === plainKeyOf(id));
    const targets = [...new Set(Array.from({ length: ITEMS_MAX }, () => random.pick(related)))];
    const batch = this.#client.atomicBatch(
      targets.map((target, index) => this.#drawWrite(target, index)),
      {
        mode,
        r: random.pick(r),
        w: random.pick(w),
        timeoutMs: random.pick(timeoutMs),
        retries: random.pick(retries),
        session: random.chance(sessionRate),
      },
    );
    const proceed = (): void => {
      for (const [index, { sealed }] of batch.entry.batch!.entries()) {
        if (sealed.length > 0) this.#contexts.set(targets[index]!, sealed);
      }
      this.start();
    };
    if (batch.isDone) proceed();
    else batch.onDone = proceed;
  }

  #drawWrite(target: WorkloadKey, index: number): BatchInput {
    const random = this.#random;
    const { contextRate, expiryRate, ttlMsMax } = this.#options;
    const context = random.chance(contextRate) ? this.#contexts.get(target) : undefined;
    const write = { key: target.key, ...(context && { context }) };
    if (random.chance(DELETE_RATE)) return { ...write, value: undefined };
    const ttlMs = random.chance(expiryRate) ? 1 + random.integer(ttlMsMax) : 0;
    return { ...write, value: `${this.#client.name}.${this.#count}.${index}`, ttlMs };
  }
}
