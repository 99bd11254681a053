/**
 * The metrics that are sampled on each scrape, from the same reports that `gramme status` and
 * `gramme hints` display.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { ClusterHealth } from "../../core/node/reports/cluster-health.ts";
import { backupAgeMs } from "../../core/node/reports/journal-totals.ts";
import { ALL_BUCKETS } from "../../core/replication/journal/entry.ts";
import { PROBLEM_CODES } from "../../core/node/reports/problems.ts";
import type { HintReport } from "../../core/replication/handoff/admin.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { OverlayStats } from "../runtime/overlay-service.ts";
import type { TrafficCounter, TrafficStats } from "../runtime/traffic-stats.ts";
import type { SampledMetric } from "./metric-family.ts";
import type { MetricRegistry } from "./registry.ts";
import type { LogActivity } from "../../core/storage/log/log-activity.ts";

/** The data from which the metrics are sampled. */
export interface MetricsSnapshot {
  readonly status: NodeStatus;
  readonly layout: Layout;
  readonly health: ClusterHealth;
  readonly hints: HintReport;
  /** Undefined for a standalone node. */
  readonly traffic: TrafficStats | undefined;
  /** Set for a node with the setting `kademlia`. */
  readonly overlay?: OverlayStats | undefined;
}

type Collector = (report: MetricsSnapshot) => void;

export class StatusMetrics {
  readonly #collectors: readonly Collector[];

  constructor(registry: MetricRegistry) {
    this.#collectors = [
      ...cluster(registry),
      ...disk(registry),
      ...refill(registry),
      ...node(registry),
      ...load(registry),
      ...maintenance(registry),
      ...engine(registry),
      ...memory(registry),
      sizeLimits(registry),
      ...journals(registry),
      single(
        registry.gauge("gramme_client_connections", "Open native client connections"),
        ({ clients }) => clients,
      ),
      ...peers(registry),
      ...messages(registry),
      kademlia(registry),
    ];
  }

  read(report: MetricsSnapshot): void {
    for (const read of this.#collectors) read(report);
  }
}

/** Returns a collector for an unlabeled metric. The sample is omitted while the value is null. */
function single(metric: SampledMetric, value: (status: NodeStatus) => number | null): Collector {
  return ({ status }) => {
    const now = value(status);
    metric.clear();
    if (now !== null) metric.set(now);
  };
}

function memory(registry: MetricRegistry): readonly Collector[] {
  const gauge = (name: string, help: string, field: keyof NodeStatus["memory"]): Collector =>
    single(registry.gauge(name, help), (status) => status.memory[field]);
  return [
    gauge("gramme_memory_limit_bytes", "The node's memory budget", "limitBytes"),
    gauge("gramme_memory_row_bytes", "Memory for stored rows and indexes", "rowBytes"),
    gauge("gramme_memory_row_limit_bytes", "Row memory at which writes fail", "rowBytesMax"),
    gauge("gramme_memory_buffer_bytes", "Memory for client requests and replies", "bufferBytes"),
    gauge(
      "gramme_memory_buffer_limit_bytes",
      "Buffer memory above which connections are closed",
      "bufferBytesMax",
    ),
    single(
      registry.sampledCounter(
        "gramme_memory_evicted_connections_total",
        "Connections closed because the buffer memory was full",
      ),
      (status) => status.memory.evictedConnections,
    ),
  ];
}

function cluster(registry: MetricRegistry): readonly Collector[] {
  const changing = registry.gauge(
    "gramme_layout_changing",
    "1 while a layout change is in progress or paused",
  );
  const withoutQuorum = registry.gauge(
    "gramme_partitions_without_quorum",
    "Partitions in which some reads or writes fail",
  );
  const verdict = registry.gauge(
    "gramme_health",
    "1 for the level of the cluster's verdict, and 0 for the other two",
    "level",
  );
  const problems = registry.gauge("gramme_problems", "Problems of the cluster", "code");
  const affected = registry.gauge(
    "gramme_problem_key_ratio",
    "The largest share of the keys that a problem with this code affects",
    "code",
  );
  return [
    ({ layout }) => changing.set(layout.change === undefined ? 0 : 1),
    ({ health }) => {
      withoutQuorum.set(health.unavailablePartitions.length);
      for (const level of ["healthy", "degraded", "unavailable"]) {
        verdict.set(Number(level === health.verdict.level), level);
      }
      for (const code of PROBLEM_CODES) {
        const found = health.problems.filter((problem) => problem.code === code);
        problems.set(found.length, code);
        affected.set(Math.max(0, ...found.map(({ share }) => share)), code);
      }
    },
  ];
}

function disk(registry: MetricRegistry): readonly Collector[] {
  const size = registry.gauge(
    "gramme_disk_size_bytes",
    "Size of the file system of the data directory",
  );
  const free = registry.gauge(
    "gramme_disk_free_bytes",
    "Free space on the file system of the data directory",
  );
  return [
    single(size, ({ storage }) => storage?.disk?.sizeBytes ?? null),
    single(free, ({ storage }) => storage?.disk?.freeBytes ?? null),
  ];
}

function refill(registry: MetricRegistry): readonly Collector[] {
  const remaining = registry.gauge(
    "gramme_refill_remaining_partitions",
    "Partitions that this node must refill before it serves their reads",
  );
  const completed = registry.sampledCounter(
    "gramme_refill_partitions_total",
    "Partitions that this node has refilled",
  );
  const blockers = registry.gauge(
    "gramme_refill_blocking_members",
    "Replicas that block the refill because they do not respond or have a damaged row",
  );
  return [
    single(remaining, (status) => status.refill.remaining),
    single(completed, (status) => status.refill.completed),
    single(
      blockers,
      ({ refill: { waitsFor, damagedAt } }) => new Set([...waitsFor, ...damagedAt]).size,
    ),
  ];
}

function node(registry: MetricRegistry): readonly Collector[] {
  const info = registry.gauge(
    "gramme_node_info",
    "Always 1; the labels carry the node id and version",
    "node",
    "version",
  );
  const state = registry.gauge(
    "gramme_node_running",
    "1 while the node is running, 0 while it is waiting, stopping or stopped",
  );
  const ready = registry.gauge(
    "gramme_ready",
    "1 once the node has finished starting and refilling, unless it is full and another is not",
  );
  // There is no status while the node waits to join or for its restore check.
  state.set(0);
  ready.set(0);
  const certificate = registry.gauge(
    "gramme_certificate_expiry_timestamp_seconds",
    "Unix time at which the node's TLS certificate expires",
  );
  const uptime = registry.gauge("gramme_uptime_seconds", "Time since the node started");
  const epoch = registry.gauge("gramme_layout_epoch", "Epoch of the node's current layout");
  const rows = registry.gauge(
    "gramme_rows",
    "Rows stored on the node, including tombstones and hints",
  );
  const bytes = registry.gauge(
    "gramme_row_bytes",
    "Total size of keys and rows, excluding the engine's overhead",
  );
  return [
    ({ status: { id, version } }) => {
      info.clear();
      info.set(1, id, version);
    },
    single(state, (status) => (status.state === "running" ? 1 : 0)),
    single(ready, ({ notReady }) => (notReady.length === 0 ? 1 : 0)),
    single(certificate, ({ certificateExpiresAt: at }) =>
      at === null ? null : Date.parse(at) / 1_000,
    ),
    single(uptime, ({ uptimeMs }) => uptimeMs / 1_000),
    single(epoch, ({ layoutEpoch }) => layoutEpoch),
    single(rows, ({ keys }) => keys),
    single(bytes, (status) => status.bytes),
  ];
}

function load(registry: MetricRegistry): readonly Collector[] {
  const open = registry.gauge(
    "gramme_open_requests",
    "Operations that a graceful shutdown would wait for",
  );
  const inFlight = registry.gauge(
    "gramme_requests_in_flight",
    "Admitted requests that have no response yet",
  );
  const limit = registry.gauge(
    "gramme_requests_in_flight_limit",
    "Current limit on requests in flight; further requests are rejected",
  );
  const pressure = registry.gauge(
    "gramme_load_pressure_ratio",
    "Load pressure on client requests, from 0 to 1",
  );
  const shares = registry.gauge(
    "gramme_background_share_ratio",
    "Fraction of the node's time that each kind of background work may use",
    "kind",
  );
  const backlogs = registry.gauge(
    "gramme_background_backlog_ratio",
    "Backlog of each kind of background work, relative to the most that is acceptable",
    "kind",
  );
  const stalls = registry.gauge(
    "gramme_write_stall_ratio",
    "How much each kind's growing backlog slows down client writes, from 0 to 2",
    "kind",
  );
  const skipped = registry.sampledCounter(
    "gramme_read_repairs_skipped_total",
    "Read repairs skipped because of load",
  );
  const latency = registry.gauge(
    "gramme_disk_write_latency_seconds",
    "Recent time until a write is durable on the local disk",
  );
  const degraded = registry.gauge(
    "gramme_disk_degraded",
    "1 while the disk is so slow that the node forwards coordination to other replicas",
  );
  const clockOffset = registry.gauge(
    "gramme_clock_offset_seconds",
    "How far the wall clock is ahead of the agreed time, or behind it if negative",
  );
  return [
    single(clockOffset, ({ clockOffsetMs }) => clockOffsetMs / 1_000),
    single(open, ({ openRequests }) => openRequests),
    single(inFlight, (status) => status.load.inFlight),
    single(limit, (status) => status.load.inFlightLimit),
    single(pressure, (status) => status.load.pressure),
    ({ status }) => {
      for (const { kind, share, backlog, writeStall } of status.load.shares) {
        shares.set(share, kind);
        backlogs.set(backlog, kind);
        stalls.set(writeStall, kind);
      }
    },
    single(skipped, (status) => status.load.readRepairsSkipped),
    single(latency, (status) => status.load.disk.latencyMs / 1_000),
    single(degraded, (status) => (status.load.disk.isDegraded ? 1 : 0)),
  ];
}

function maintenance(registry: MetricRegistry): readonly Collector[] {
  const pending = registry.gauge(
    "gramme_hints_pending",
    "Hints currently stored for a replica",
    "target",
  );
  const pendingBytes = registry.gauge(
    "gramme_hints_pending_bytes",
    "Size of the hints currently stored for a replica",
    "target",
  );
  const backingOff = registry.gauge(
    "gramme_hints_backing_off",
    "1 while hint delivery is backing off because the target rejected hints or did not " +
      "respond",
    "target",
  );
  const pairs = registry.gauge(
    "gramme_anti_entropy_pairs",
    "Pairs of a local partition and another replica, by whether they were verified as in sync",
    "state",
  );
  const oldest = registry.gauge(
    "gramme_anti_entropy_oldest_sync_age_seconds",
    "Time since the least recently verified pair was verified",
  );
  const isRecoveringLogs = registry.gauge(
    "gramme_log_recovering",
    "1 while the node is recovering the commit logs of linearizable buckets",
  );
  const scrubbed = registry.gauge(
    "gramme_scrub_damaged_rows",
    "Unreadable rows found by the last full scrub",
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
    ...tombstoneGc(registry),
    single(isRecoveringLogs, ({ condition }) =>
      Number(condition.usesLogs && condition.recoveringLogs.length > 0),
    ),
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
      "writesRejected",
      registry.sampledCounter(
        "gramme_log_writes_rejected_total",
        "Writes rejected for lack of disk space",
      ),
    ),
    of(
      "memoryReads",
      registry.sampledCounter(
        "gramme_log_memory_reads_total",
        "Rows read from the in-memory tail of the log",
      ),
    ),
    of(
      "diskReads",
      registry.sampledCounter("gramme_log_disk_reads_total", "Rows read from segment files"),
    ),
    of(
      "compactions",
      registry.sampledCounter("gramme_log_compactions_total", "Segments compacted"),
    ),
    of(
      "compactionsFailed",
      registry.sampledCounter(
        "gramme_log_compactions_failed_total",
        "Compactions that failed for lack of disk space",
      ),
    ),
    of("segments", registry.gauge("gramme_log_segments", "Segment files in the log")),
    of(
      "isFull",
      registry.gauge("gramme_log_full", "1 while writes are rejected for lack of disk space"),
    ),
  ];
}

function peers(registry: MetricRegistry): readonly Collector[] {
  const connected = registry.gauge(
    "gramme_peer_connected",
    "1 while the peer is connected",
    "peer",
  );
  const outbound = registry.gauge(
    "gramme_peer_outbound_bytes",
    "Bytes waiting to be sent to the peer",
    "peer",
  );
  const dropped = registry.sampledCounter(
    "gramme_peer_messages_dropped_total",
    "Messages dropped because the peer was disconnected or its send queue was full",
    "peer",
  );
  const expired = registry.sampledCounter(
    "gramme_peer_messages_expired_total",
    "Requests that timed out in the send queue and were never sent",
    "peer",
  );
  const lag = registry.gauge(
    "gramme_region_lag_seconds",
    "Time since the other region last had all writes of this node",
    "region",
  );
  return [
    ({ status }) => {
      for (const metric of [connected, outbound, dropped, expired, lag]) metric.clear();
      for (const { region, lagMs } of status.regionLag) lag.set(lagMs / 1_000, region);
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
    "Messages sent to other nodes",
    "kind",
  );
  const sentBytes = registry.sampledCounter(
    "gramme_messages_sent_bytes_total",
    "Bytes sent to other nodes",
    "kind",
  );
  const received = registry.sampledCounter(
    "gramme_messages_received_total",
    "Messages received from other nodes",
    "kind",
  );
  const receivedBytes = registry.sampledCounter(
    "gramme_messages_received_bytes_total",
    "Bytes received from other nodes",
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

function sizeLimits(registry: MetricRegistry): Collector {
  const gauges = [
    ["gramme_bucket_keys", "Live keys in the cluster, for each bucket with a size limit", "keys"],
    [
      "gramme_bucket_bytes",
      "Live bytes in the cluster, for each bucket with a size limit",
      "bytes",
    ],
  ] as const;
  const sizes = gauges.map(
    ([name, help, field]) => [registry.gauge(name, help, "bucket"), field] as const,
  );
  return ({ status }) => {
    for (const [gauge, field] of sizes) {
      gauge.clear();
      for (const usage of status.buckets) gauge.set(usage[field], usage.bucket);
    }
  };
}

function journals(registry: MetricRegistry): readonly Collector[] {
  const size = registry.gauge(
    "gramme_journal_bytes",
    "Size of a bucket's journal on this node; the bucket * is the journal of backups",
    "bucket",
  );
  const lag = registry.gauge(
    "gramme_consumer_lag_seconds",
    "Age of the cursor that a named consumer has committed",
    "bucket",
    "consumer",
  );
  const backupAge = registry.gauge(
    "gramme_backup_age_seconds",
    "Age of the newest moment that the continuous backup can restore",
  );
  return [
    ({ status }) => {
      size.clear();
      lag.clear();
      for (const { name, bytes, consumers } of status.journals) {
        size.set(bytes, name);
        if (name === ALL_BUCKETS) continue;
        for (const consumer of consumers) lag.set(consumer.lagMs / 1_000, name, consumer.name);
      }
    },
    single(backupAge, (status) => {
      const ageMs = backupAgeMs(status.journals);
      return ageMs === null ? null : ageMs / 1_000;
    }),
  ];
}

function tombstoneGc(registry: MetricRegistry): readonly Collector[] {
  const tombstones = registry.gauge(
    "gramme_tombstones",
    "Uncollected tombstones and expired keys for which this node is the preferred coordinator",
  );
  const blocked = registry.gauge(
    "gramme_tombstone_gc_blocked_keys",
    "Keys that wait for a retry because their replicas differed or had hints",
  );
  const lag = registry.gauge(
    "gramme_tombstone_gc_lag_seconds",
    "Time that the oldest collectable row has been waiting for a GC round",
  );
  const blockers = registry.gauge(
    "gramme_tombstone_gc_blocking_members",
    "Members that must return before tombstones can be collected",
  );
  return [
    single(tombstones, (status) => status.tombstones.tombstones),
    single(blocked, (status) => status.tombstones.blocked),
    single(lag, (status) => status.tombstones.lagMs / 1_000),
    single(blockers, (status) => status.tombstones.waitingFor.length),
  ];
}

function kademlia(registry: MetricRegistry): Collector {
  const contacts = registry.gauge(
    "gramme_overlay_contacts",
    "Nodes in the routing table that respond",
  );
  const records = registry.gauge("gramme_overlay_records", "Overlay records stored on the node");
  const total = (name: string, help: string): SampledMetric =>
    registry.sampledCounter(`gramme_overlay_${name}_total`, help, "type");
  const sent = total("rpcs_sent", "Kademlia requests sent: ping, find-node, find-value or store");
  const failed = total("rpcs_failed", "Kademlia requests sent that got no reply");
  const seconds = total("rpc_seconds", "Time that the sent Kademlia requests have taken");
  const received = total("rpcs_received", "Kademlia requests received");
  return ({ overlay }) => {
    if (overlay === undefined) return;
    contacts.set(overlay.contacts);
    records.set(overlay.records);
    for (const [type, counts] of Object.entries(overlay.rpcs)) {
      sent.set(counts.sent, type);
      failed.set(counts.failed, type);
      seconds.set(counts.elapsedMs / 1_000, type);
      received.set(counts.received, type);
    }
  };
}
