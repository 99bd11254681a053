/**
 * What a node can say of itself at any time, as numbers: read anew whenever somebody asks, from the
 * same documents that `gramme status` and `gramme hints` show.
 */
import type { HintReport } from "../../core/replication/handoff/admin.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import type { TrafficCounter, TrafficStats } from "../runtime/traffic-stats.ts";
import type { SampledMetric } from "./metric-family.ts";
import type { MetricRegistry } from "./registry.ts";
import type { LogActivity } from "../../core/storage/log/log-engine.ts";

/** What a number is read from. */
export interface MetricsSnapshot {
  readonly status: NodeStatus;
  readonly hints: HintReport;
  /** Nothing for a node without others. */
  readonly traffic: TrafficStats | undefined;
}

type Collector = (report: MetricsSnapshot) => void;

export class StatusMetrics {
  readonly #collectors: readonly Collector[];

  constructor(registry: MetricRegistry) {
    this.#collectors = [
      ...node(registry),
      ...load(registry),
      ...maintenance(registry),
      ...engine(registry),
      single(
        registry.gauge("gramme_client_connections", "Connections of native clients now"),
        ({ clients }) => clients,
      ),
      ...peers(registry),
      ...messages(registry),
    ];
  }

  read(report: MetricsSnapshot): void {
    for (const read of this.#collectors) read(report);
  }
}

/** A number without labels. What is not known now is not there. */
function single(metric: SampledMetric, value: (status: NodeStatus) => number | null): Collector {
  return ({ status }) => {
    const now = value(status);
    metric.clear();
    if (now !== null) metric.set(now);
  };
}

function node(registry: MetricRegistry): readonly Collector[] {
  const info = registry.gauge(
    "gramme_node_info",
    "Always 1; its labels say who this is",
    "node",
    "version",
  );
  const state = registry.gauge(
    "gramme_node_running",
    "1 while the node serves, 0 while it waits, stops or has stopped",
  );
  const uptime = registry.gauge("gramme_uptime_seconds", "Since the node was started");
  const epoch = registry.gauge("gramme_layout_epoch", "Of the layout that the node goes by");
  const rows = registry.gauge(
    "gramme_rows",
    "Rows that the node holds: deletions, hints and votes included",
  );
  const bytes = registry.gauge(
    "gramme_row_bytes",
    "Bytes of keys and rows, without the engine's own structures",
  );
  return [
    ({ status: { id, version } }) => {
      info.clear();
      info.set(1, id, version);
    },
    single(state, (status) => (status.state === "running" ? 1 : 0)),
    single(uptime, ({ uptimeMs }) => uptimeMs / 1_000),
    single(epoch, ({ layoutEpoch }) => layoutEpoch),
    single(rows, ({ keys }) => keys),
    single(bytes, (status) => status.bytes),
  ];
}

function load(registry: MetricRegistry): readonly Collector[] {
  const open = registry.gauge("gramme_open_requests", "Requests for which somebody is waited for");
  const inFlight = registry.gauge("gramme_requests_in_flight", "Requests without an answer yet");
  const limit = registry.gauge(
    "gramme_requests_in_flight_limit",
    "So many the node takes now; one more is refused",
  );
  const pressure = registry.gauge(
    "gramme_load_pressure_ratio",
    "How hard it is for clients right now, from 0 to 1",
  );
  const shares = registry.gauge(
    "gramme_background_share_ratio",
    "Of its usual pace, what each kind of background work has: below 1 it gives way to clients",
    "kind",
  );
  const skipped = registry.sampledCounter(
    "gramme_read_repairs_skipped_total",
    "Read repairs that gave way to clients",
  );
  const latency = registry.gauge(
    "gramme_disk_write_latency_seconds",
    "Until a write is durable on the node's own disk, of late",
  );
  const degraded = registry.gauge(
    "gramme_disk_degraded",
    "1 while the disk is so slow that the node leaves coordination to others",
  );
  return [
    single(open, ({ openRequests }) => openRequests),
    single(inFlight, (status) => status.load.inFlight),
    single(limit, (status) => status.load.inFlightLimit),
    single(pressure, (status) => status.load.pressure),
    ({ status }) => {
      for (const { kind, share } of status.load.shares) shares.set(share, kind);
    },
    single(skipped, (status) => status.load.readRepairsSkipped),
    single(latency, (status) => status.load.disk.latencyMs / 1_000),
    single(degraded, (status) => (status.load.disk.isDegraded ? 1 : 0)),
  ];
}

function maintenance(registry: MetricRegistry): readonly Collector[] {
  const pending = registry.gauge("gramme_hints_pending", "Writes kept for an owner now", "target");
  const pendingBytes = registry.gauge(
    "gramme_hints_pending_bytes",
    "Bytes of writes kept for an owner now",
    "target",
  );
  const backingOff = registry.gauge(
    "gramme_hints_backing_off",
    "1 while the owner has refused them, or did not answer, and is left in peace",
    "target",
  );
  const pairs = registry.gauge(
    "gramme_anti_entropy_pairs",
    "Partitions of the node, once for each other owner, by whether they were proven in sync",
    "state",
  );
  const oldest = registry.gauge(
    "gramme_anti_entropy_oldest_sync_age_seconds",
    "How long ago the oldest of the last proofs of being in sync was",
  );
  const tombstones = registry.gauge(
    "gramme_tombstones",
    "Deletions that are not forgotten yet, of keys whose home is the node",
  );
  const blockers = registry.gauge(
    "gramme_tombstone_gc_blocking_members",
    "Members that must come back before deletions can be forgotten",
  );
  const casRecovering = registry.gauge(
    "gramme_cas_recovering",
    "1 while the node has to learn its votes on registers of cas buckets again",
  );
  const scrubbed = registry.gauge(
    "gramme_scrub_damaged_rows",
    "Unreadable rows that the last look at the whole disk has found",
  );
  return [
    ({ hints }) => {
      for (const metric of [pending, pendingBytes, backingOff]) metric.clear();
      for (const { target, keys, bytes, state } of hints.targets) {
        pending.set(keys, target);
        pendingBytes.set(bytes, target);
        backingOff.set(state === "backing-off" ? 1 : 0, target);
      }
    },
    ({ status: { repair } }) => {
      pairs.set(repair.verified, "verified");
      pairs.set(repair.pairs - repair.verified, "unverified");
    },
    single(
      oldest,
      ({ repair: { oldestVerifiedMs } }) => oldestVerifiedMs && oldestVerifiedMs / 1_000,
    ),
    single(tombstones, (status) => status.tombstones.tombstones),
    single(blockers, (status) => status.tombstones.waitingFor.length),
    single(casRecovering, (status) => (status.casRecovering ? 1 : 0)),
    single(scrubbed, ({ storage }) => storage?.scrub?.damagedRows ?? null),
  ];
}

function engine(registry: MetricRegistry): readonly Collector[] {
  const of = (field: keyof LogActivity, metric: SampledMetric): Collector =>
    single(metric, ({ log }) => log && Number(log[field]));
  return [
    of(
      "rowsWritten",
      registry.sampledCounter("gramme_log_rows_written_total", "Rows appended to the log"),
    ),
    of(
      "memoryReads",
      registry.sampledCounter(
        "gramme_log_memory_reads_total",
        "Rows that were read from what was written of late",
      ),
    ),
    of(
      "diskReads",
      registry.sampledCounter("gramme_log_disk_reads_total", "Rows that were read from files"),
    ),
    of(
      "compactions",
      registry.sampledCounter("gramme_log_compactions_total", "Segments that were compacted"),
    ),
    of(
      "compactionsFailed",
      registry.sampledCounter(
        "gramme_log_compactions_failed_total",
        "Compactions that found no room",
      ),
    ),
    of("segments", registry.gauge("gramme_log_segments", "Files of the log")),
    of("isFull", registry.gauge("gramme_log_full", "1 while writes are refused for lack of room")),
  ];
}

function peers(registry: MetricRegistry): readonly Collector[] {
  const connected = registry.gauge(
    "gramme_peer_connected",
    "1 while there is a connection with the peer",
    "peer",
  );
  const outbound = registry.gauge(
    "gramme_peer_outbound_bytes",
    "Bytes that wait for the peer",
    "peer",
  );
  const dropped = registry.sampledCounter(
    "gramme_peer_messages_dropped_total",
    "Messages for the peer that found no connection or no room",
    "peer",
  );
  const expired = registry.sampledCounter(
    "gramme_peer_messages_expired_total",
    "Requests for the peer that were not sent, since their time passed while they waited",
    "peer",
  );
  return [
    ({ status }) => {
      for (const metric of [connected, outbound, dropped, expired]) metric.clear();
      for (const peer of status.peers) {
        connected.set(peer.state === "connected" ? 1 : 0, peer.id);
        outbound.set(peer.outboundBytes, peer.id);
        dropped.set(peer.droppedCount, peer.id);
        expired.set(peer.expiredCount, peer.id);
      }
    },
  ];
}

function messages(registry: MetricRegistry): readonly Collector[] {
  const sent = registry.sampledCounter(
    "gramme_messages_sent_total",
    "Messages to other nodes",
    "kind",
  );
  const sentBytes = registry.sampledCounter(
    "gramme_messages_sent_bytes_total",
    "Bytes of messages to other nodes",
    "kind",
  );
  const received = registry.sampledCounter(
    "gramme_messages_received_total",
    "Messages from other nodes",
    "kind",
  );
  const receivedBytes = registry.sampledCounter(
    "gramme_messages_received_bytes_total",
    "Bytes of messages from other nodes",
    "kind",
  );
  const copy = (
    counters: ReadonlyMap<string, Readonly<TrafficCounter>> | undefined,
    counts: SampledMetric,
    bytes: SampledMetric,
  ): void => {
    for (const [kind, counter] of counters ?? []) {
      counts.set(counter.messages, kind);
      bytes.set(counter.bytes, kind);
    }
  };
  return [
    ({ traffic }) => copy(traffic?.sent, sent, sentBytes),
    ({ traffic }) => copy(traffic?.received, received, receivedBytes),
  ];
}
