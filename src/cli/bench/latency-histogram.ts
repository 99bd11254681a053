/** Node's HDR histogram, adapted to milliseconds. Results are accurate to 0.1 % or 1 µs. */
import { createHistogram, type RecordableHistogram } from "node:perf_hooks";

/** About 71 minutes. Longer latencies are recorded as this value. */
const MICROSECONDS_MAX = 2 ** 32 - 1;

export interface LatencySummary {
  readonly count: number;
  readonly meanMs: number;
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

export class LatencyHistogram {
  readonly #microseconds: RecordableHistogram = createHistogram({ highest: MICROSECONDS_MAX });

  get count(): number {
    return this.#microseconds.count;
  }

  record(ms: number): void {
    this.#microseconds.record(Math.min(MICROSECONDS_MAX, Math.max(1, Math.round(ms * 1_000))));
  }

  /** Returns the latency at a quantile between 0 and 1, or 0 if the histogram is empty. */
  quantileMs(quantile: number): number {
    if (this.count === 0) return 0;
    const histogram = this.#microseconds;
    return (quantile === 0 ? histogram.min : histogram.percentile(quantile * 100)) / 1_000;
  }

  summary(): LatencySummary {
    return {
      count: this.count,
      meanMs: this.count === 0 ? 0 : Math.round(this.#microseconds.mean) / 1_000,
      p50Ms: this.quantileMs(0.5),
      p90Ms: this.quantileMs(0.9),
      p99Ms: this.quantileMs(0.99),
      p999Ms: this.quantileMs(0.999),
      maxMs: this.quantileMs(1),
    };
  }
}
