/**
 * Minimizes a failing run to fewer nodes, clients, operations and faults, and less time.
 *
 * A reduced run must fail with the same verdict from the same checker. The seed is unchanged, and
 * so are the remaining draws, because each client, link and fault has its own generator. The search
 * is greedy. It first removes whole options, then skips fault injections and client steps in chunks
 * that halve in size:
 *
 *     1 2 3 4 5 6 7 8    fails
 *     · · · · 5 6 7 8    passes: some of 1 to 4 are needed
 *     1 2 3 4 · · · ·    fails: 5 to 8 are dropped
 *     · · 3 4            passes ...
 *
 * It ends when nothing more can be removed or the run limit is reached.
 *
 * A client step is one command of the workload.
 */
import { assert } from "#src/core/base/assert.ts";
import type { NemesisOptions } from "./nemesis.ts";
import { PLANS } from "./nemesis.ts";
import type { Finding, RunHooks, RunResult } from "./run.ts";
import { runSeed } from "./run.ts";
import { FAST_DISK } from "#src/sim/storage/simulated-engine.ts";
import type { RunOptions } from "./swarm.ts";
import { drawRun, withModel } from "./swarm.ts";

/** One attempt to reduce a failing run. */
export interface ShrinkStep {
  /** The number of runs so far. */
  readonly runs: number;
  /** Describes the part that this attempt removed. */
  readonly reduction: string;
  /** True if the reduced run still fails and is kept. */
  readonly isAccepted: boolean;
  /** The smallest failing run so far. */
  readonly smallest: RunResult;
}

/** The options of `shrink`. */
export interface ShrinkOptions extends RunHooks {
  /** The maximum number of runs. Defaults to 500. */
  readonly runsMax?: number;
  /** The options of the failing run. Defaults to those that the seed draws. */
  readonly options?: RunOptions;
}

type Shrinking = Generator<ShrinkStep, void, undefined>;

const RUNS_MAX = 500;

/**
 * Minimizes a failing seed. Yields every attempt and returns the smallest run that fails in the
 * same way. Throws if the seed does not fail.
 *
 * @example
 * ```ts
 * for (const step of shrink(7)) console.log(step.reduction, step.isAccepted);
 * ```
 */
export function* shrink(
  seed: number,
  shrinkOptions: ShrinkOptions = {},
): Generator<ShrinkStep, RunResult, undefined> {
  const search = new Shrinker(seed, shrinkOptions);
  for (let before = -1; before !== search.acceptedCount;) {
    before = search.acceptedCount;
    yield* search.reduceOptions();
    yield* search.injections();
    yield* search.steps();
  }
  return search.smallest;
}

class Shrinker {
  smallest: RunResult;
  /** The number of reductions that were kept. */
  acceptedCount = 0;
  readonly #seed: number;
  readonly #shrinkOptions: ShrinkOptions;
  readonly #failure: Finding;
  #runs = 1;

  constructor(seed: number, shrinkOptions: ShrinkOptions) {
    this.#seed = seed;
    this.#shrinkOptions = shrinkOptions;
    this.smallest = runSeed(seed, shrinkOptions.options ?? drawRun(seed), shrinkOptions);
    const failure = this.smallest.findings[0];
    assert(failure !== undefined, "seed {} does not fail, so there is nothing to shrink", seed);
    this.#failure = failure;
  }

  *reduceOptions(): Shrinking {
    for (const { name, reduce } of REDUCTIONS) {
      // Repeat a successful reduction immediately, so that halving continues as far as possible.
      for (let stillFails = true; stillFails;) {
        const options = reduce(this.smallest.options);
        if (options === undefined) break;
        stillFails = yield* this.#attempt(name, options);
      }
    }
  }

  *steps(): Shrinking {
    yield* this.#without(
      "steps",
      () => this.smallest.steps,
      (options, omitted) => {
        const skipped = [...options.workload.skipped, ...omitted];
        return withWorkload(options, { skipped });
      },
    );
  }

  *injections(): Shrinking {
    yield* this.#without(
      "injections",
      () => this.smallest.injections,
      (options, omitted) => {
        const skipped = [...options.nemesis.skipped, ...omitted];
        return { ...options, nemesis: { ...options.nemesis, skipped } };
      },
    );
  }

  /** Tries to omit chunks of consecutive items, halving the chunk size on each pass. */
  *#without<Item>(
    name: string,
    items: () => readonly Item[],
    omit: (options: RunOptions, omitted: readonly Item[]) => RunOptions,
  ): Shrinking {
    for (let size = Math.ceil(items().length / 2); size >= 1; size = Math.floor(size / 2)) {
      for (let at = 0; at < items().length;) {
        const omitted = items().slice(at, at + size);
        const options = omit(this.smallest.options, omitted);
        const stillFails = yield* this.#attempt(`${omitted.length} ${name}`, options);
        if (!stillFails) at += size;
        if (this.#isExhausted) return;
      }
    }
  }

  *#attempt(reduction: string, options: RunOptions): Generator<ShrinkStep, boolean, undefined> {
    if (this.#isExhausted) return false;
    const attempt = runSeed(this.#seed, options, this.#shrinkOptions);
    this.#runs++;
    const isAccepted = attempt.findings.some(
      ({ verdict, checker }) =>
        verdict === this.#failure.verdict && checker === this.#failure.checker,
    );
    if (isAccepted) {
      this.smallest = attempt;
      this.acceptedCount++;
    }
    yield { runs: this.#runs, reduction, isAccepted, smallest: this.smallest };
    return isAccepted;
  }

  get #isExhausted(): boolean {
    return this.#runs >= (this.#shrinkOptions.runsMax ?? RUNS_MAX);
  }
}

interface Reduction {
  readonly name: string;
  /** Returns smaller options, or undefined if this reduction no longer applies. */
  readonly reduce: (options: RunOptions) => RunOptions | undefined;
}

const NETWORK_RATES = ["lossRate", "duplicateRate", "lateRate", "spikeRate"] as const;

const REDUCTIONS: readonly Reduction[] = [
  ...PLANS.map((plan) => ({
    name: `all ${plan}`,
    reduce: (options: RunOptions) => withoutPlan(options, plan),
  })),
  ...NETWORK_RATES.map((rate) => ({
    name: rate,
    reduce: (options: RunOptions) => withoutRate(options, rate),
  })),
  { name: "log storage", reduce: withoutLog },
  { name: "the wire codec", reduce: withoutWire },
  { name: "a slow disk", reduce: withFastDisk },
  { name: "retries", reduce: withoutRetries },
  { name: "updates", reduce: withoutUpdates },
  { name: "one client", reduce: oneClientLess },
  { name: "half the time", reduce: halfTheTime },
  { name: "half the keys", reduce: halfTheKeys },
  { name: "one node", reduce: oneNodeLess },
];

function withoutPlan(options: RunOptions, plan: keyof NemesisOptions): RunOptions | undefined {
  if (options.nemesis[plan] === undefined) return undefined;
  return { ...options, nemesis: { ...options.nemesis, [plan]: undefined } };
}

function withoutRate(
  options: RunOptions,
  rate: (typeof NETWORK_RATES)[number],
): RunOptions | undefined {
  const { network } = options.simulation;
  if (network?.[rate] === undefined || network[rate] === 0) return undefined;
  return withSimulation(options, { network: { ...network, [rate]: 0 } });
}

function withoutWire(options: RunOptions): RunOptions | undefined {
  return options.simulation.wire === true ? withSimulation(options, { wire: false }) : undefined;
}

function withoutLog(options: RunOptions): RunOptions | undefined {
  return options.simulation.storage === "log" ? withModel(options) : undefined;
}

function withFastDisk(options: RunOptions): RunOptions | undefined {
  const isFast = options.simulation.disk === FAST_DISK;
  return isFast ? undefined : withSimulation(options, { disk: FAST_DISK });
}

function withoutRetries(options: RunOptions): RunOptions | undefined {
  const retries = Math.max(...options.workload.retries);
  return retries === 0 ? undefined : withWorkload(options, { retries: [0] });
}

function withoutUpdates(options: RunOptions): RunOptions | undefined {
  return options.workload.updateRate === 0 ? undefined : withWorkload(options, { updateRate: 0 });
}

function halfTheTime(options: RunOptions): RunOptions | undefined {
  const safetyMs = Math.ceil(options.safetyMs / 2);
  return safetyMs < 100 ? undefined : { ...options, safetyMs };
}

/** Step numbers depend on the client count, so this applies only before any step is skipped. */
function oneClientLess(options: RunOptions): RunOptions | undefined {
  const { clients, skipped } = options.workload;
  if (clients === 1 || skipped.length > 0) return undefined;
  return withWorkload(options, { clients: clients - 1 });
}

function halfTheKeys(options: RunOptions): RunOptions | undefined {
  const keys = Math.floor(options.workload.keys / 2);
  return keys < 1 ? undefined : withWorkload(options, { keys });
}

function oneNodeLess(options: RunOptions): RunOptions | undefined {
  const nodes = (options.simulation.nodes ?? 5) - 1;
  const { replicas = 3 } = options.simulation;
  return nodes < replicas ? undefined : withSimulation(options, { nodes });
}

function withWorkload(options: RunOptions, workload: Partial<RunOptions["workload"]>): RunOptions {
  return { ...options, workload: { ...options.workload, ...workload } };
}

function withSimulation(
  options: RunOptions,
  simulation: Partial<RunOptions["simulation"]>,
): RunOptions {
  return { ...options, simulation: { ...options.simulation, ...simulation } };
}
