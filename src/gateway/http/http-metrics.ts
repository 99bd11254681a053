/** What the HTTP door counts: by route, never by path. */
import type { Counter, Histogram, Reading } from "../../server/telemetry/family.ts";
import type { Registry } from "../../server/telemetry/registry.ts";

export class HttpMetrics {
  readonly #requests: Counter;
  readonly #durations: Histogram;
  readonly #connections: Reading;
  #open = 0;

  constructor(registry: Registry) {
    this.#requests = registry.counter(
      "gramme_http_requests_total",
      "Requests over HTTP that were answered",
      "route",
      "status",
    );
    this.#durations = registry.histogram(
      "gramme_http_request_duration_seconds",
      "From the head of a request over HTTP to the end of its answer",
      "route",
    );
    this.#connections = registry.gauge("gramme_http_connections", "Connections over HTTP now");
    this.#connections.set(0);
  }

  onAnswered(route: string, status: string, elapsedMs: number): void {
    this.#requests.add(1, route, status);
    this.#durations.observe(elapsedMs, route);
  }

  onConnection(change: 1 | -1): void {
    this.#open += change;
    this.#connections.set(this.#open);
  }
}
