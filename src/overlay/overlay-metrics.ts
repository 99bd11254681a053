/**
 * The metrics of an overlay node and its process. As on a cluster node, events are counted as they
 * occur and the status is sampled on each scrape. Contacts are never labels, because any node may
 * join.
 */
import { ProcessMetrics } from "../server/telemetry/node-metrics.ts";
import { MetricRegistry } from "../server/telemetry/registry.ts";
import type { OverlayEvent, OverlayStatus } from "./overlay-host.ts";

type Handlers = {
  readonly [Kind in OverlayEvent["kind"]]?: (event: Extract<OverlayEvent, { kind: Kind }>) => void;
};

type Collector = (status: OverlayStatus) => void;

export class OverlayMetrics {
  /** The HTTP gateway registers its own metrics here too. */
  readonly registry: MetricRegistry = new MetricRegistry();
  readonly #collectors: readonly Collector[] = [...node(this.registry), rpcCounts(this.registry)];
  readonly #handlers: Handlers = {
    ...requests(this.registry),
    ...routing(this.registry),
    ...records(this.registry),
  };
  readonly #process: ProcessMetrics = new ProcessMetrics(this.registry);

  onEvent(event: OverlayEvent): void {
    this.#handlers[event.kind]?.(event as never);
  }

  /** Renders all metrics. Pass undefined before the node has started. */
  text(status: OverlayStatus | undefined): string {
    if (status !== undefined) for (const read of this.#collectors) read(status);
    this.#process.read();
    return this.registry.text();
  }

  stop(): void {
    this.#process.stop();
  }
}

function node(registry: MetricRegistry): readonly Collector[] {
  const gauge = (
    name: string,
    help: string,
    valueOf: (status: OverlayStatus) => number | undefined,
  ): Collector => {
    const metric = registry.gauge(name, help);
    return (status) => {
      const value = valueOf(status);
      metric.clear();
      if (value !== undefined) metric.set(value);
    };
  };
  const info = registry.gauge(
    "gramme_overlay_node_info",
    "Always 1; the labels carry the node id and version",
    "node",
    "version",
  );
  const ready = registry.gauge("gramme_overlay_ready", "1 once the node has joined the overlay");
  ready.set(0);
  return [
    ({ id, version }) => info.set(1, id, version),
    ({ notReady }) => ready.set(notReady.length === 0 ? 1 : 0),
    gauge(
      "gramme_overlay_uptime_seconds",
      "Time since the node started",
      ({ uptimeMs }) => uptimeMs / 1_000,
    ),
    gauge(
      "gramme_overlay_contacts",
      "Nodes in the routing table, including stale ones",
      ({ contacts }) => contacts,
    ),
    gauge(
      "gramme_overlay_records",
      "Records stored on the node, including tombstones",
      (status) => status.records,
    ),
    gauge("gramme_overlay_record_bytes", "Total size of the stored records", ({ bytes }) => bytes),
    gauge(
      "gramme_overlay_open_requests",
      "Requests in progress",
      ({ openRequests }) => openRequests,
    ),
    gauge(
      "gramme_overlay_disk_size_bytes",
      "Size of the file system of the data directory",
      ({ storage }) => storage?.disk?.sizeBytes,
    ),
    gauge(
      "gramme_overlay_disk_free_bytes",
      "Free space on the file system of the data directory",
      ({ storage }) => storage?.disk?.freeBytes,
    ),
  ];
}

function rpcCounts(registry: MetricRegistry): Collector {
  const sent = registry.sampledCounter(
    "gramme_overlay_rpcs_sent_total",
    "RPCs sent, by type: ping, find-node, find-value or store",
    "type",
  );
  const received = registry.sampledCounter(
    "gramme_overlay_rpcs_received_total",
    "RPCs received",
    "type",
  );
  return ({ rpcsSent, rpcsReceived }) => {
    for (const [type, count] of Object.entries(rpcsSent)) sent.set(count, type);
    for (const [type, count] of Object.entries(rpcsReceived)) received.set(count, type);
  };
}

function requests(registry: MetricRegistry): Handlers {
  const completed = registry.counter(
    "gramme_overlay_requests_total",
    "Completed client requests",
    "operation",
    "outcome",
  );
  // These are exported from 0, because `rate` misses the first sample of a series.
  for (const operation of ["get", "put", "delete"]) {
    for (const code of ["QUORUM_NOT_MET", "OUTCOME_UNKNOWN", "OVERLOADED"]) {
      completed.add(0, operation, code);
    }
  }
  const durations = registry.histogram(
    "gramme_overlay_request_duration_seconds",
    "Request latency, including the lookup",
    "operation",
  );
  return {
    "request-completed": ({ operation, outcome, elapsedMs }) => {
      completed.add(1, operation, outcome);
      durations.observe(elapsedMs, operation);
    },
  };
}

function routing(registry: MetricRegistry): Handlers {
  const rpcs = registry.histogram(
    "gramme_overlay_rpc_duration_seconds",
    "Time until another node replied to an RPC",
    "type",
  );
  const failed = registry.counter(
    "gramme_overlay_rpcs_failed_total",
    "RPCs that timed out or whose address was unreachable",
    "type",
  );
  const lookups = registry.histogram(
    "gramme_overlay_lookup_duration_seconds",
    "Duration of lookups, including those that refresh the routing table",
  );
  const hops = registry.counter(
    "gramme_overlay_lookup_hops_total",
    "Hops to the closest node, summed over all lookups",
  );
  const added = registry.counter(
    "gramme_overlay_contacts_added_total",
    "Nodes added to the routing table",
  );
  const stale = registry.counter(
    "gramme_overlay_contacts_stale_total",
    "Contacts that became stale after two failed RPCs",
  );
  return {
    "rpc-completed": ({ type, elapsedMs }) => rpcs.observe(elapsedMs, type),
    "rpc-failed": ({ type }) => failed.add(1, type),
    "lookup-finished": (event) => {
      lookups.observe(event.elapsedMs);
      hops.add(event.hops);
    },
    "contact-added": () => added.add(1),
    "contact-stale": () => stale.add(1),
  };
}

function records(registry: MetricRegistry): Handlers {
  const repairs = registry.counter(
    "gramme_overlay_read_repairs_total",
    "Stale replicas that reads found",
  );
  const republished = registry.counter(
    "gramme_overlay_records_republished_total",
    "Records sent to their closest nodes again",
  );
  const transferred = registry.counter(
    "gramme_overlay_records_transferred_total",
    "Records sent to new neighbors",
  );
  const dropped = registry.counter(
    "gramme_overlay_records_dropped_total",
    "Records removed, by reason: expired or transferred",
    "reason",
  );
  const rejected = registry.counter(
    "gramme_overlay_records_rejected_total",
    "Records from other nodes that were malformed or exceeded a limit or the disk space",
  );
  return {
    "record-repaired": ({ count }) => repairs.add(count),
    "record-republished": () => republished.add(1),
    "records-transferred": ({ count }) => transferred.add(count),
    "record-dropped": ({ reason }) => dropped.add(1, reason),
    "record-rejected": () => rejected.add(1),
  };
}
