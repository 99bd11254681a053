/**
 * One metric by name: its numbers, one for each combination of labels.
 *
 *     gramme_requests_total    get, found      12
 *                              put, stored      7
 *
 * Labels are few and short lists: operations, reasons, members. Never a key or a value. Should one
 * grow all the same, what is new is counted under "other" (law 7). Two labels are enough for all,
 * and as arguments they cost no allocation.
 */
import { BOUNDS_MS, DurationBuckets } from "./duration-buckets.ts";

export type MetricType = "counter" | "gauge" | "histogram";

export interface MetricDescriptor {
  readonly name: string;
  readonly type: MetricType;
  /** What it counts, as a phrase. */
  readonly help: string;
  readonly labels: readonly string[];
}

const SERIES_MAX = 1_024;
const OTHER = "other";

abstract class MetricFamily<Series> implements MetricDescriptor {
  abstract readonly type: MetricType;
  readonly name: string;
  readonly help: string;
  readonly labels: readonly string[];
  readonly #series: Map<string, Map<string, Series>> = new Map();
  #count = 0;

  constructor(name: string, help: string, labels: readonly string[]) {
    this.name = name;
    this.help = help;
    this.labels = labels;
  }

  /** As Prometheus reads it. */
  *lines(): Iterable<string> {
    yield `# HELP ${this.name} ${this.help}`;
    yield `# TYPE ${this.name} ${this.type}`;
    // What counts without labels is there from the beginning, so that the first event is a step.
    if (this.labels.length === 0 && this.type !== "gauge") this.seriesFor("", "");
    for (const [label1, others] of this.#series) {
      for (const [label2, seriesFor] of others) {
        yield* this.linesOf(this.#formatLabels(label1, label2), seriesFor);
      }
    }
  }

  protected abstract createSeries(): Series;
  protected abstract linesOf(labels: string, seriesFor: Series): Iterable<string>;

  protected seriesFor(label1: string, label2: string): Series {
    const known = this.#series.get(label1)?.get(label2);
    if (known !== undefined) return known;
    const isFull = this.#count >= SERIES_MAX && label1 !== OTHER;
    return isFull ? this.seriesFor(OTHER, label2 === "" ? "" : OTHER) : this.#add(label1, label2);
  }

  protected reset(): void {
    this.#series.clear();
    this.#count = 0;
  }

  #add(label1: string, label2: string): Series {
    let others = this.#series.get(label1);
    if (others === undefined) this.#series.set(label1, (others = new Map()));
    const seriesFor = this.createSeries();
    others.set(label2, seriesFor);
    this.#count++;
    return seriesFor;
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

/** Events, counted where they are noticed. */
export class CounterMetric extends ScalarFamily {
  override readonly type = "counter";

  add(amount: number, label1 = "", label2 = ""): void {
    this.seriesFor(label1, label2).value += amount;
  }
}

/** What is known elsewhere, and looked at when somebody asks. */
export class SampledMetric extends ScalarFamily {
  override readonly type: "counter" | "gauge";

  constructor(
    type: "counter" | "gauge",
    ...descriptor: ConstructorParameters<typeof ScalarFamily>
  ) {
    super(...descriptor);
    this.type = type;
  }

  set(value: number, label1 = "", label2 = ""): void {
    this.seriesFor(label1, label2).value = value;
  }

  /** Before it is read anew: who is gone has no number any more. */
  clear(): void {
    this.reset();
  }
}

export class HistogramMetric extends MetricFamily<DurationBuckets> {
  override readonly type = "histogram";

  observe(ms: number, label1 = "", label2 = ""): void {
    this.seriesFor(label1, label2).observe(ms);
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
