/**
 * Holds the metrics of a process and renders them in the Prometheus text format, in the order of
 * registration.
 *
 * `npm run docs` writes the table in `docs/reference/metrics.md` from the help strings.
 */
import { assert } from "../../core/base/assert.ts";
import {
  CounterMetric,
  type MetricDescriptor,
  HistogramMetric,
  SampledMetric,
} from "./metric-family.ts";

/** The content type of the Prometheus text format. */
export const METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

export class MetricRegistry {
  readonly #families: Map<string, CounterMetric | SampledMetric | HistogramMetric> = new Map();

  counter(name: string, help: string, ...labels: readonly string[]): CounterMetric {
    return this.#register(new CounterMetric(name, help, labels));
  }

  /** Registers a counter whose total is maintained elsewhere. */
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
    assert(!this.#families.has(family.name), `metric ${family.name} is already registered`);
    assert(family.labels.length <= 3, `${family.name} has more than three labels`);
    this.#families.set(family.name, family);
    return family;
  }
}
