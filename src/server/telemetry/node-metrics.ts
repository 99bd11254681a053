/** All metrics of a node. Events are counted as they occur, and the status is read on a scrape. */
import type { NodeEvent } from "../runtime/events.ts";
import { EventMetrics } from "./event-metrics.ts";
import { MetricRegistry } from "./registry.ts";
import { type MetricsSnapshot, StatusMetrics } from "./status-metrics.ts";

/** Long enough to cost almost nothing, and short enough to detect a pause of 250 ms. */
const SAMPLE_INTERVAL_MS = 100;

export class NodeMetrics {
  readonly registry: MetricRegistry = new MetricRegistry();
  readonly #events: EventMetrics = new EventMetrics(this.registry);
  readonly #status: StatusMetrics = new StatusMetrics(this.registry);
  readonly #http = this.registry.counter(
    "gramme_http_requests_total",
    "Completed HTTP requests",
    "route",
    "status",
  );
  readonly #timer: NodeJS.Timeout;

  constructor() {
    const delay = this.registry.histogram(
      "gramme_event_loop_delay_seconds",
      "Event loop delay, sampled ten times per second",
    );
    let dueAt = performance.now() + SAMPLE_INTERVAL_MS;
    this.#timer = setInterval(() => {
      const now = performance.now();
      delay.observe(Math.max(0, now - dueAt));
      dueAt = now + SAMPLE_INTERVAL_MS;
    }, SAMPLE_INTERVAL_MS).unref();
  }

  /** The label is the route and never the path, which may contain a key. */
  onHttpResponse(route: string, status: string): void {
    this.#http.add(1, route, status);
  }

  /** Call this from the `onEvent` option of `startNode`, so that startup events are counted. */
  onEvent(event: NodeEvent): void {
    this.#events.onEvent(event);
  }

  /** Renders all metrics. Pass undefined before the node has started to skip the status metrics. */
  text(report: MetricsSnapshot | undefined): string {
    if (report !== undefined) this.#status.read(report);
    return this.registry.text();
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
