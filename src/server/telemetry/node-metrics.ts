/**
 * All metrics of a node and its process.
 *
 *     facts ──▶ counted at once ─┐
 *     status ──▶ read when asked ├─▶ text
 *     process ─▶ both ───────────┘
 */
import type { NodeEvent } from "../runtime/events.ts";
import { EventMetrics } from "./event-metrics.ts";
import { MetricRegistry } from "./registry.ts";
import { type MetricsSnapshot, StatusMetrics } from "./status-metrics.ts";

export class NodeMetrics {
  /** Also for what the doors of the node count themselves. */
  readonly registry: MetricRegistry = new MetricRegistry();
  readonly #events: EventMetrics = new EventMetrics(this.registry);
  readonly #status: StatusMetrics = new StatusMetrics(this.registry);
  readonly #process: ProcessMetrics = new ProcessMetrics(this.registry);

  /** From the first fact on: `onFact` of `startNode`. */
  onEvent(event: NodeEvent): void {
    this.#events.onEvent(event);
  }

  /** Without a report, while there is no node yet, all but what that says. */
  text(report: MetricsSnapshot | undefined): string {
    if (report !== undefined) this.#status.read(report);
    this.#process.read();
    return this.registry.text();
  }

  stop(): void {
    this.#process.stop();
  }
}

/**
 * What the process costs the machine, and how late its event loop is: a node that comes late to
 * everything is slow for all, whatever else it measures.
 */

/** Seldom enough to cost nothing, often enough that a pause of a quarter of a second is met. */
const SAMPLE_INTERVAL_MS = 100;

class ProcessMetrics {
  readonly #read: () => void;
  readonly #timer: NodeJS.Timeout;

  constructor(registry: MetricRegistry) {
    const delay = registry.histogram(
      "gramme_event_loop_delay_seconds",
      "How late the event loop came to a timer, ten times a second",
    );
    const cpu = registry.sampledCounter(
      "process_cpu_seconds_total",
      "Processor time of the process",
    );
    const resident = registry.gauge("process_resident_memory_bytes", "Memory of the process");
    const heap = registry.gauge("nodejs_heap_size_used_bytes", "Memory of its JavaScript objects");
    this.#read = () => {
      const { user, system } = process.cpuUsage();
      const { rss, heapUsed } = process.memoryUsage();
      cpu.set((user + system) / 1e6);
      resident.set(rss);
      heap.set(heapUsed);
    };
    let dueAt = performance.now() + SAMPLE_INTERVAL_MS;
    this.#timer = setInterval(() => {
      const now = performance.now();
      delay.observe(Math.max(0, now - dueAt));
      dueAt = now + SAMPLE_INTERVAL_MS;
    }, SAMPLE_INTERVAL_MS).unref();
  }

  read(): void {
    this.#read();
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
