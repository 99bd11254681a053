/**
 * Requests, as fast as they are answered or at a rate.
 *
 *     closed    so many are in flight, and whenever one is answered the next is sent
 *     open      each is due at its moment, and takes from then on: also while it waits for a place
 *               among those in flight, so that a stall counts for all whom it would have met
 *
 * The first part of the time warms up the machines' code and is not counted. A failure is counted
 * by its code and is no reason to stop; what counts as done was answered without one.
 */
import { LatencyHistogram, type LatencySummary } from "./latency-histogram.ts";
import type { BenchTarget } from "./target.ts";

export type LoadOperation = "put" | "get" | "mixed";

export interface LoadPlan {
  readonly operation: LoadOperation;
  readonly inFlight: number;
  /** Requests a second; without it a closed loop. */
  readonly rate?: number | undefined;
  readonly keys: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
}

export interface LoadResult {
  readonly operationsPerSecond: number;
  readonly seconds: number;
  readonly latency: LatencySummary;
  /** How many failed, by code. */
  readonly failures: Readonly<Record<string, number>>;
  /** Those that were due and had found no place when the time was over. */
  readonly unsent: number;
  /** What took no longer than so long, for shares that come ever closer to all. */
  readonly percentiles: readonly { readonly quantile: number; readonly ms: number }[];
  /** Of what was answered in each of equal stretches of the time. */
  readonly intervals: readonly LatencySummary[];
}

const INTERVALS = 50;
/** Up to 99.999 %, eight for each nine. */
const QUANTILES = Array.from({ length: 41 }, (_, step) => 1 - 10 ** (-step / 8));

/** Every key is stored once, so that reads find what they ask for. */
export async function preload(target: BenchTarget, plan: LoadPlan): Promise<void> {
  await new LoadGenerator(target, {
    ...plan,
    operation: "put",
    rate: undefined,
    seconds: Infinity,
  }).run();
}

export async function runLoad(target: BenchTarget, plan: LoadPlan): Promise<LoadResult> {
  await new LoadGenerator(target, { ...plan, seconds: plan.warmUpSeconds }).run();
  return new LoadGenerator(target, plan).run();
}

class LoadGenerator {
  readonly #target: BenchTarget;
  readonly #plan: LoadPlan;
  readonly #all: LatencyHistogram = new LatencyHistogram();
  readonly #intervals: LatencyHistogram[] = Array.from(
    { length: INTERVALS },
    () => new LatencyHistogram(),
  );
  readonly #failures: Map<string, number> = new Map();
  readonly #startedAt: number = performance.now();
  #sent = 0;
  #inFlight = 0;
  #onEnd: () => void = () => {};

  constructor(target: BenchTarget, plan: LoadPlan) {
    this.#target = target;
    this.#plan = plan;
  }

  async run(): Promise<LoadResult> {
    const { rate = 0, seconds } = this.#plan;
    const ticks = rate === 0 ? undefined : setInterval(() => this.#sendDue(), 1);
    await new Promise<void>((resolve) => {
      this.#onEnd = resolve;
      this.#sendDue();
    });
    clearInterval(ticks);
    const elapsedMs = this.#elapsedMs;
    return {
      operationsPerSecond: Math.round((this.#all.count * 1_000) / elapsedMs),
      seconds: Math.round(elapsedMs) / 1_000,
      latency: this.#all.summary(),
      failures: Object.fromEntries(this.#failures),
      unsent: rate === 0 ? 0 : Math.max(0, Math.floor(rate * seconds) - this.#sent),
      percentiles: QUANTILES.map((quantile) => ({ quantile, ms: this.#all.quantileMs(quantile) })),
      intervals: this.#intervals.map((interval) => interval.summary()),
    };
  }

  get #elapsedMs(): number {
    return performance.now() - this.#startedAt;
  }

  get #isPreloading(): boolean {
    return this.#plan.seconds === Infinity;
  }

  #sendDue(nowMs: number = this.#elapsedMs): void {
    const { rate, inFlight, keys, seconds } = this.#plan;
    while (this.#inFlight < inFlight) {
      const dueMs = rate === undefined ? nowMs : (this.#sent * 1_000) / rate;
      // What is late has a second more. A door that stores nothing is not asked for every key.
      const isDone = this.#isPreloading
        ? this.#sent >= keys || (this.#all.count === 0 && this.#sent >= 2 * inFlight)
        : Math.max(Math.min(dueMs, nowMs), nowMs - 1_000) >= seconds * 1_000;
      if (isDone && this.#inFlight === 0) this.#onEnd();
      if (isDone || dueMs > nowMs) return;
      this.#send(dueMs);
    }
  }

  /** Walks the keys with a stride that has no factor in common with most counts. */
  #send(dueMs: number): void {
    const { operation, keys } = this.#plan;
    const sequence = this.#sent++;
    // What one walk writes, the next one reads.
    const step = keys % 2 === 0 ? sequence + Math.floor(sequence / keys) : sequence;
    const isPut = operation === "put" || (operation === "mixed" && step % 2 === 0);
    const key = this.#isPreloading ? sequence : (sequence * 7_919) % keys;
    this.#inFlight++;
    this.#target.send(isPut, key, (failure) => this.#onResponse(dueMs, failure));
  }

  #onResponse(dueMs: number, failure: string | undefined): void {
    const nowMs = this.#elapsedMs;
    this.#inFlight--;
    if (failure === undefined) {
      const interval = Math.floor((nowMs * INTERVALS) / (this.#plan.seconds * 1_000));
      this.#all.record(nowMs - dueMs);
      this.#intervals[interval]?.record(nowMs - dueMs);
    } else this.#failures.set(failure, (this.#failures.get(failure) ?? 0) + 1);
    this.#sendDue(nowMs);
  }
}
