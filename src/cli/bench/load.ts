/**
 * The load generator of `gramme bench` and the benchmarks. It runs in one of two modes:
 *
 *     closed loop   a fixed number of requests is in flight; each response triggers the next
 *     open loop     requests are scheduled at a fixed rate, and latency is measured from the
 *                   scheduled time, so a stall counts against every request that it delays
 *
 * A warm-up period lets the JIT compilers optimize and is not measured. Failures are counted by
 * code and do not stop the run. Only successful requests count toward throughput and latency.
 */
import { LatencyHistogram, type LatencySummary } from "./latency-histogram.ts";
import type { BenchTarget } from "./target.ts";

export type LoadOperation = "put" | "get" | "mixed";

export interface LoadPlan {
  readonly operation: LoadOperation;
  readonly inFlight: number;
  /** Requests per second. If unset, the load is a closed loop. */
  readonly rate?: number | undefined;
  readonly keys: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  /** Ends the run early. */
  readonly signal?: AbortSignal;
}

export interface LoadResult {
  readonly operationsPerSecond: number;
  readonly seconds: number;
  readonly latency: LatencySummary;
  /** The number of failed requests, by code. */
  readonly failures: Readonly<Record<string, number>>;
  /** The number of scheduled requests that were still unsent when the run ended. */
  readonly unsent: number;
}

type LoadTarget = Pick<BenchTarget, "send">;

/** Writes every key once, so that reads find a value. */
export async function preload(target: LoadTarget, plan: LoadPlan): Promise<void> {
  await new LoadGenerator(target, {
    ...plan,
    operation: "put",
    rate: undefined,
    seconds: Infinity,
  }).run();
}

export async function runLoad(target: LoadTarget, plan: LoadPlan): Promise<LoadResult> {
  await new LoadGenerator(target, { ...plan, seconds: plan.warmUpSeconds }).run();
  return new LoadGenerator(target, plan).run();
}

class LoadGenerator {
  readonly #target: LoadTarget;
  readonly #plan: LoadPlan;
  readonly #latencies: LatencyHistogram = new LatencyHistogram();
  readonly #failures: Map<string, number> = new Map();
  readonly #startedAt: number = performance.now();
  #sent = 0;
  #inFlight = 0;
  #onEnd: () => void = () => {};

  constructor(target: LoadTarget, plan: LoadPlan) {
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
      operationsPerSecond: Math.round((this.#latencies.count * 1_000) / elapsedMs),
      seconds: Math.round(elapsedMs) / 1_000,
      latency: this.#latencies.summary(),
      failures: Object.fromEntries(this.#failures),
      unsent: rate === 0 ? 0 : Math.max(0, Math.floor(rate * seconds) - this.#sent),
    };
  }

  get #elapsedMs(): number {
    return performance.now() - this.#startedAt;
  }

  get #isPreloading(): boolean {
    return this.#plan.seconds === Infinity;
  }

  #sendDue(nowMs: number = this.#elapsedMs): void {
    const { rate, inFlight, keys, seconds, signal } = this.#plan;
    while (this.#inFlight < inFlight) {
      const dueMs = rate === undefined ? nowMs : (this.#sent * 1_000) / rate;
      // Late requests get one extra second. Preloading stops early if no write succeeds.
      const isComplete = this.#isPreloading
        ? this.#sent >= keys || (this.#latencies.count === 0 && this.#sent >= 2 * inFlight)
        : Math.max(Math.min(dueMs, nowMs), nowMs - 1_000) >= seconds * 1_000;
      const isDone = isComplete || signal?.aborted === true;
      if (isDone && this.#inFlight === 0) this.#onEnd();
      if (isDone || dueMs > nowMs) return;
      this.#send(dueMs);
    }
  }

  /** Steps through the keys with a prime stride, which is coprime to most key counts. */
  #send(dueMs: number): void {
    const { operation, keys } = this.#plan;
    const sequence = this.#sent++;
    // Alternate the operation per pass, so that a key written in one pass is read in the next.
    const step = keys % 2 === 0 ? sequence + Math.floor(sequence / keys) : sequence;
    const isPut = operation === "put" || (operation === "mixed" && step % 2 === 0);
    const key = this.#isPreloading ? sequence : (sequence * 7_919) % keys;
    this.#inFlight++;
    this.#target.send(isPut, key, (failure) => this.#onResponse(dueMs, failure));
  }

  #onResponse(dueMs: number, failure: string | undefined): void {
    const nowMs = this.#elapsedMs;
    this.#inFlight--;
    if (failure === undefined) this.#latencies.record(nowMs - dueMs);
    else this.#failures.set(failure, (this.#failures.get(failure) ?? 0) + 1);
    this.#sendDue(nowMs);
  }
}
