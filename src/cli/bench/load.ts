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
import type { Target } from "./target.ts";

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
  readonly percentiles: readonly { readonly share: number; readonly ms: number }[];
  /** Of what was answered in each of equal stretches of the time. */
  readonly stretches: readonly LatencySummary[];
}

const STRETCHES = 50;
/** Up to 99.999 %, eight for each nine. */
const SHARES = Array.from({ length: 41 }, (_, step) => 1 - 10 ** (-step / 8));

/** Every key is stored once, so that reads find what they ask for. */
export async function fill(target: Target, plan: LoadPlan): Promise<void> {
  await new Load(target, { ...plan, operation: "put", rate: undefined, seconds: Infinity }).run();
}

export async function runLoad(target: Target, plan: LoadPlan): Promise<LoadResult> {
  await new Load(target, { ...plan, seconds: plan.warmUpSeconds }).run();
  return new Load(target, plan).run();
}

class Load {
  readonly #target: Target;
  readonly #plan: LoadPlan;
  readonly #all: LatencyHistogram = new LatencyHistogram();
  readonly #stretches: LatencyHistogram[] = Array.from(
    { length: STRETCHES },
    () => new LatencyHistogram(),
  );
  readonly #failures: Map<string, number> = new Map();
  readonly #startedAt: number = performance.now();
  #sent = 0;
  #open = 0;
  #onEnd: () => void = () => {};

  constructor(target: Target, plan: LoadPlan) {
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
      percentiles: SHARES.map((share) => ({ share, ms: this.#all.quantileMs(share) })),
      stretches: this.#stretches.map((stretch) => stretch.summary()),
    };
  }

  get #elapsedMs(): number {
    return performance.now() - this.#startedAt;
  }

  get #isFilling(): boolean {
    return this.#plan.seconds === Infinity;
  }

  #sendDue(nowMs: number = this.#elapsedMs): void {
    const { rate, inFlight, keys, seconds } = this.#plan;
    while (this.#open < inFlight) {
      const dueMs = rate === undefined ? nowMs : (this.#sent * 1_000) / rate;
      // What is late has a second more. A door that stores nothing is not asked for every key.
      const isOver = this.#isFilling
        ? this.#sent >= keys || (this.#all.count === 0 && this.#sent >= 2 * inFlight)
        : Math.max(Math.min(dueMs, nowMs), nowMs - 1_000) >= seconds * 1_000;
      if (isOver && this.#open === 0) this.#onEnd();
      if (isOver || dueMs > nowMs) return;
      this.#send(dueMs);
    }
  }

  /** Walks the keys with a stride that has no factor in common with most counts. */
  #send(dueMs: number): void {
    const { operation, keys } = this.#plan;
    const sequence = this.#sent++;
    // What one walk writes, the next one reads.
    const turn = keys % 2 === 0 ? sequence + Math.floor(sequence / keys) : sequence;
    const isPut = operation === "put" || (operation === "mixed" && turn % 2 === 0);
    const key = this.#isFilling ? sequence : (sequence * 7_919) % keys;
    this.#open++;
    this.#target.send(isPut, key, (failure) => this.#onAnswer(dueMs, failure));
  }

  #onAnswer(dueMs: number, failure: string | undefined): void {
    const nowMs = this.#elapsedMs;
    this.#open--;
    if (failure === undefined) {
      const stretch = Math.floor((nowMs * STRETCHES) / (this.#plan.seconds * 1_000));
      this.#all.record(nowMs - dueMs);
      this.#stretches[stretch]?.record(nowMs - dueMs);
    } else this.#failures.set(failure, (this.#failures.get(failure) ?? 0) + 1);
    this.#sendDue(nowMs);
  }
}
