/**
 * Combines all metrics of a node and its process.
 *
 *     events ──▶ counted as they occur ─┐
 *     status ──▶ sampled on each scrape ├─▶ text
 *     process ─▶ both ──────────────────┘
 */
import type { NodeEvent } from "../runtime/events.ts";
import { EventMetrics } from "./event-metrics.ts";
import { MetricRegistry } from "./registry.ts";
import { type MetricsSnapshot, StatusMetrics } from "./status-metrics.ts";

export class NodeMetrics {
  /** Gateways register their own metrics here too. */
  readonly registry: MetricRegistry = new MetricRegistry();
  readonly #events: EventMetrics = new EventMetrics(this.registry);
  readonly #status: StatusMetrics = new StatusMetrics(this.registry);
  readonly #process: ProcessMetrics = new ProcessMetrics(this.registry);

  /** Call this from the `onEvent` option of `startNode`, so that startup events are counted. */
  onEvent(event: NodeEvent): void {
    this.#events.onEvent(event);
  }

  /** Renders all metrics. Pass undefined before the node has started to skip the status metrics. */
  text(report: MetricsSnapshot | undefined): string {
    if (report !== undefined) this.#status.read(report);
    this.#process.read();
    return this.registry.text();
  }

  stop(): void {
    this.#process.stop();
  }
}

/** Long enough to cost almost nothing, and short enough to detect a pause of 250 ms. */
const SAMPLE_INTERVAL_MS = 100;

/**
 * Measures CPU time, memory and event loop delay. A delayed event loop slows down every request,
 * even when the other metrics look healthy.
 */
export class ProcessMetrics {
  readonly #read: () => void;
  readonly #timer: NodeJS.Timeout;

  constructor(registry: MetricRegistry) {
    const delay = registry.histogram(
      "gramme_event_loop_delay_seconds",
      "Event loop delay, sampled ten times per second",
    );
    const cpu = registry.sampledCounter(
      "process_cpu_seconds_total",
      "User and system CPU time of the process",
    );
    const resident = registry.gauge(
      "process_resident_memory_bytes",
      "Resident memory of the process",
    );
    const heap = registry.gauge("nodejs_heap_size_used_bytes", "JavaScript heap in use");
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
