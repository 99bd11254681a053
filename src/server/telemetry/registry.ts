/**
 * All metrics of a process in the order in which they were declared, and their text for Prometheus.
 *
 * Whoever counts something declares it here with its meaning, which is also what `docs/reference/metrics.md`
 * says: a test compares the two.
 */
import { assert } from "../../core/base/assert.ts";
import {
  CounterMetric,
  type MetricDescriptor,
  HistogramMetric,
  SampledMetric,
} from "./metric-family.ts";

/** The version of the text format. */
export const METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

export class MetricRegistry {
  readonly #families: Map<string, CounterMetric | SampledMetric | HistogramMetric> = new Map();

  counter(name: string, help: string, ...labels: readonly string[]): CounterMetric {
    return this.#register(new CounterMetric(name, help, labels));
  }

  /** Events that somebody else counts. */
  sampledCounter(name: string, help: string, ...labels: readonly string[]): SampledMetric {
    return this.#register(new SampledMetric("counter", name, help, labels));
  }

  gauge(name: string, help: string, ...labels: readonly string[]): SampledMetric {
    return this.#register(new SampledMetric("gauge", name, help, labels));
  }

  histogram(name: string, help: string, ...labels: readonly string[]): HistogramMetric {
    return this.#register(new HistogramMetric(name, help, labels));
  }

  get descriptors(): readonly MetricDescriptor[] {
    return [...this.#families.values()];
  }

  text(): string {
    let text = "";
    for (const family of this.#families.values()) {
      for (const line of family.lines()) text += `${line}\n`;
    }
    return text;
  }

  #register<Family extends CounterMetric | SampledMetric | HistogramMetric>(
    family: Family,
  ): Family {
    assert(!this.#families.has(family.name), `two metrics are called ${family.name}`);
    assert(family.labels.length <= 2, `${family.name} has more than two labels`);
    this.#families.set(family.name, family);
    return family;
  }
}
