/**
 * Counters, gauges and histograms. A metric family has one series per combination of labels.
 *
 *     gramme_requests_total    get, found, carts      12
 *                              put, stored, carts      7
 *
 * Label values come from small sets such as operations, reasons and members, never from keys or
 * values. If a family still exceeds `SERIES_MAX`, new combinations are counted under "other", which
 * keeps memory bounded. There are at most three labels, passed as arguments to avoid allocation.
 */
import { BOUNDS_MS, DurationBuckets } from "./duration-buckets.ts";

export type MetricType = "counter" | "gauge" | "histogram";

export interface MetricDescriptor {
  readonly name: string;
  readonly type: MetricType;
  /** The HELP text, as a phrase without a final period. */
  readonly help: string;
  readonly labels: readonly string[];
}

const SERIES_MAX = 4_096;
const OTHER = "other";

/** The series that differ only in their third label. Most uses need the one that was used last. */
interface SeriesGroup<Series> {
  readonly byThird: Map<string, Series>;
  lastLabel: string;
  last: Series;
}

abstract class MetricFamily<Series> implements MetricDescriptor {
  abstract readonly type: MetricType;
  readonly name: string;
  readonly help: string;
  readonly labels: readonly string[];
  readonly #series: Map<string, Map<string, SeriesGroup<Series>>> = new Map();
  #count = 0;

  constructor(name: string, help: string, labels: readonly string[]) {
    this.name = name;
    this.help = help;
    this.labels = labels;
  }

  /** Yields the lines of the Prometheus text format. */
  *lines(): Iterable<string> {
    yield `# HELP ${this.name} ${this.help}`;
    yield `# TYPE ${this.name} ${this.type}`;
    // Export unlabeled counters and histograms from zero, so that the first event shows as an
    // increase.
    if (this.labels.length === 0 && this.type !== "gauge") this.seriesFor("", "", "");
    for (const [label1, bySecond] of this.#series) {
      for (const [label2, { byThird }] of bySecond) {
        for (const [label3, series] of byThird) {
          yield* this.linesOf(this.#formatLabels(label1, label2, label3), series);
        }
      }
    }
  }

  protected abstract createSeries(): Series;
  protected abstract linesOf(labels: string, seriesFor: Series): Iterable<string>;

  protected seriesFor(label1: string, label2: string, label3: string): Series {
    const group = this.#series.get(label1)?.get(label2);
    if (group?.lastLabel === label3) return group.last;
    const known = group?.byThird.get(label3);
    if (group !== undefined && known !== undefined) {
      group.lastLabel = label3;
      return (group.last = known);
    }
    const isFull = this.#count >= SERIES_MAX && label1 !== OTHER;
    if (isFull) return this.seriesFor(OTHER, label2 && OTHER, label3 && OTHER);
    return this.#add(label1, label2, label3);
  }

  protected reset(): void {
    this.#series.clear();
    this.#count = 0;
  }

  #add(label1: string, label2: string, label3: string): Series {
    let bySecond = this.#series.get(label1);
    if (bySecond === undefined) this.#series.set(label1, (bySecond = new Map()));
    const series = this.createSeries();
    const group = bySecond.get(label2) ?? { byThird: new Map(), lastLabel: label3, last: series };
    group.byThird.set(label3, series);
    bySecond.set(label2, group);
    this.#count++;
    return series;
  }

  #formatLabels(...values: readonly string[]): string {
    return this.labels
      .map((label, index) => `${label}="${escapeLabelValue(values[index]!)}"`)
      .join(",");
  }
}

interface Value {
  value: number;
}

abstract class ScalarFamily extends MetricFamily<Value> {
  protected override createSeries(): Value {
    return { value: 0 };
  }

  protected override *linesOf(labels: string, { value }: Value): Iterable<string> {
    yield `${this.name}${labels === "" ? "" : `{${labels}}`} ${value}`;
  }
}

/** A counter that is incremented when an event occurs. */
export class CounterMetric extends ScalarFamily {
  override readonly type = "counter";

  add(amount: number, label1 = "", label2 = "", label3 = ""): void {
    this.seriesFor(label1, label2, label3).value += amount;
  }
}

/** A gauge or counter whose value is maintained elsewhere and copied in with `set`. */
export class SampledMetric extends ScalarFamily {
  override readonly type: "counter" | "gauge";

  constructor(
    type: "counter" | "gauge",
    ...descriptor: ConstructorParameters<typeof ScalarFamily>
  ) {
    super(...descriptor);
    this.type = type;
  }

  set(value: number, label1 = "", label2 = "", label3 = ""): void {
    this.seriesFor(label1, label2, label3).value = value;
  }

  /**
   * Removes all series before resampling, so that obsolete labels, such as removed peers,
   * disappear.
   */
  clear(): void {
    this.reset();
  }
}

export class HistogramMetric extends MetricFamily<DurationBuckets> {
  override readonly type = "histogram";

  observe(ms: number, label1 = "", label2 = "", label3 = ""): void {
    this.seriesFor(label1, label2, label3).observe(ms);
  }

  protected override createSeries(): DurationBuckets {
    return new DurationBuckets();
  }

  protected override *linesOf(labels: string, durations: DurationBuckets): Iterable<string> {
    const { counts, count, sumMs } = durations;
    const head = labels === "" ? "" : `${labels},`;
    let cumulative = 0;
    for (const [index, boundMs] of BOUNDS_MS.entries()) {
      cumulative += counts[index]!;
      yield `${this.name}_bucket{${head}le="${boundMs / 1_000}"} ${cumulative}`;
    }
    yield `${this.name}_bucket{${head}le="+Inf"} ${count}`;
    const tail = labels === "" ? "" : `{${labels}}`;
    yield `${this.name}_sum${tail} ${sumMs / 1_000}`;
    yield `${this.name}_count${tail} ${count}`;
  }
}

function escapeLabelValue(value: string): string {
  return value.replace(/[\\"\n]/g, (char) => (char === "\n" ? "\\n" : `\\${char}`));
}
