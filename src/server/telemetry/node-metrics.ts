/**
 * All metrics of a node and its process.
 *
 *     facts ──▶ counted at once ─┐
 *     status ──▶ read when asked ├─▶ text
 *     process ─▶ both ───────────┘
 */
import type { HostFact } from "../runtime/host-fact.ts";
import { FactMetrics } from "./fact-metrics.ts";
import { ProcessMetrics } from "./process-metrics.ts";
import { Registry } from "./registry.ts";
import { type NodeReport, StatusMetrics } from "./status-metrics.ts";

export class NodeMetrics {
  /** Also for what the doors of the node count themselves. */
  readonly registry: Registry = new Registry();
  readonly #facts: FactMetrics = new FactMetrics(this.registry);
  readonly #status: StatusMetrics = new StatusMetrics(this.registry);
  readonly #process: ProcessMetrics = new ProcessMetrics(this.registry);

  /** From the first fact on: `onFact` of `startNode`. */
  onFact(fact: HostFact): void {
    this.#facts.onFact(fact);
  }

  /** Without a report, while there is no node yet, all but what that says. */
  text(report: NodeReport | undefined): string {
    if (report !== undefined) this.#status.read(report);
    this.#process.read();
    return this.registry.text();
  }

  stop(): void {
    this.#process.stop();
  }
}
