/**
 * All metrics of a process in the order in which they were declared, and their text for Prometheus.
 *
 * Whoever counts something declares it here with its meaning, which is also what `docs/metrics.md`
 * says: a test compares the two.
 */
import { assert } from "../../core/base/assert.ts";
import { Counter, type Described, Histogram, Reading } from "./family.ts";

/** The version of the text format. */
export const METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

export class Registry {
  readonly #families: Map<string, Counter | Reading | Histogram> = new Map();

  counter(name: string, meaning: string, ...labels: readonly string[]): Counter {
    return this.#declare(new Counter(name, meaning, labels));
  }

  /** Events that somebody else counts. */
  total(name: string, meaning: string, ...labels: readonly string[]): Reading {
    return this.#declare(new Reading("counter", name, meaning, labels));
  }

  gauge(name: string, meaning: string, ...labels: readonly string[]): Reading {
    return this.#declare(new Reading("gauge", name, meaning, labels));
  }

  histogram(name: string, meaning: string, ...labels: readonly string[]): Histogram {
    return this.#declare(new Histogram(name, meaning, labels));
  }

  get described(): readonly Described[] {
    return [...this.#families.values()];
  }

  text(): string {
    let text = "";
    for (const family of this.#families.values()) {
      for (const line of family.lines()) text += `${line}\n`;
    }
    return text;
  }

  #declare<Family extends Counter | Reading | Histogram>(family: Family): Family {
    assert(!this.#families.has(family.name), `two metrics are called ${family.name}`);
    assert(family.labels.length <= 2, `${family.name} has more than two labels`);
    this.#families.set(family.name, family);
    return family;
  }
}
