/**
 * The metrics that are sampled on each scrape, from the same reports that `gramme status` and
 * `gramme hints` display.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { ClusterHealth } from "../../core/node/reports/cluster-health.ts";
import { backupAgeMs } from "../../core/node/reports/journal-totals.ts";
import { ALL_BUCKETS, bucketOfJournal } from "../../core/journal/reads.ts";
import { PROBLEM_CODES } from "../../core/node/reports/problems.ts";
import type { HintReport } from "../../core/dynamo/handoff/admin.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { OverlayStats } from "../runtime/overlay-service.ts";
import type { TrafficStats } from "../runtime/traffic-stats.ts";
import type { SampledMetric } from "./metric-family.ts";
import type { MetricRegistry } from "./registry.ts";
import { COUNTER_NAMES, COUNTERS, type NodeCounters } from "../../core/node/reports/counters.ts";

/** The data from which the metrics are sampled. */
export interface MetricsSnapshot {
  readonly status: NodeStatus;
  readonly layout: Layout;
  readonly health: ClusterHealth;
  readonly hints: HintReport;
  /** The age of each hold in the commit logs that the node leads. */
  readonly holdAgesMs: readonly number[];
  /** Undefined for a standalone node. */
  readonly traffic: TrafficStats | undefined;
  /** Set for a node with the setting `kademlia`. */
  readonly overlay?: OverlayStats | undefined;
  readonly queues: ReadonlyMap<string, QueueSample>;
}

/** The part of the client's `QueueStats` that the metrics use. */
interface QueueSample {
  readonly counts: Readonly<Record<string, number>>;
  readonly oldestDue: { readonly ageMs: number } | undefined;
}

/** A flag is exported as 0 or 1. A metric without a value has no sample. */
type Value = number | boolean | null | undefined;
type Sample = readonly [value: Value, ...labels: string[]];

interface MetricSpec {
  readonly help: string;
  readonly labels?: readonly string[];
  /** The value while the node has no status, because it waits to join or for its restore check. */
  readonly initial?: number;
  readonly read: (snapshot: MetricsSnapshot) => Value | Sample[];
}

/** A metric is a counter if its name ends in `_total`, and otherwise a gauge. */
const METRICS: Readonly<Record<string, MetricSpec>> = {
  ...Object.fromEntries(COUNTER_NAMES.flatMap(counterMetric)),
  gramme_node_info: {
    help: "Always 1; the labels carry the node id and version",
    labels: ["node", "version"],
    read: ({ status }) => [[1, status.id, status.version]],
  },
  gramme_node_running: {
    help: "1 while the node is running, 0 while it is waiting, stopping or stopped",
    initial: 0,
    read: ({ status }) => status.state === "running",
  },
  gramme_ready: {
    help: "1 once the node has started and refilled, unless it is full and another is not",
    initial: 0,
    read: ({ status }) => status.notReady.length === 0,
  },
  gramme_certificate_expiry_timestamp_seconds: {
    help: "Unix time at which the node's TLS certificate expires",
    read: ({ status }) =>
      status.certificateExpiresAt === null
        ? null
        : seconds(Date.parse(status.certificateExpiresAt)),
  },
  gramme_clock_offset_seconds: {
    help: "How far the wall clock is ahead of the agreed time, or behind it if negative",
    read: ({ status }) => seconds(status.clockOffsetMs),
  },

  gramme_health: {
    help: "1 for the level of the cluster's verdict, and 0 for the other two",
    labels: ["level"],
    read: ({ health }) =>
      ["healthy", "degraded", "unavailable"].map((level) => [
        level === health.verdict.level,
        level,
      ]),
  },
  gramme_problems: {
    help: "Problems of the cluster",
    labels: ["code"],
    read: ({ health }) =>
      PROBLEM_CODES.map((code) => [
        health.problems.filter((each) => each.code === code).length,
        code,
      ]),
  },
  gramme_partitions_without_quorum: {
    help: "Partitions in which some reads or writes fail",
    read: ({ health }) => health.unavailablePartitions.length,
  },
  gramme_layout_changing: {
    help: "1 while a layout change is in progress or paused",
    read: ({ layout }) => layout.change !== undefined,
  },

  gramme_requests_in_flight: {
    help: "Admitted requests that have no response yet",
    read: ({ status }) => status.load.inFlight,
  },
  gramme_requests_in_flight_limit: {
    help: "Current limit on requests in flight; further requests are rejected",
    read: ({ status }) => status.load.inFlightLimit,
  },
  gramme_held_scopes: {
    help: "Slots and groups that transactions across partitions hold on this node",
    read: ({ holdAgesMs }) => holdAgesMs.length,
  },
  gramme_oldest_hold_age_seconds: {
    help: "Time for which this node has had the oldest of those holds, or 0 if it has none",
    read: ({ holdAgesMs }) => seconds(Math.max(0, ...holdAgesMs)),
  },
  gramme_background_share_ratio: {
    help: "Fraction of the node's time that each kind of background work may use",
    labels: ["kind"],
    read: ({ status }) => status.load.shares.map(({ share, kind }) => [share, kind]),
  },
  gramme_background_backlog_ratio: {
    help: "Backlog of each kind of background work, relative to the most that is acceptable",
    labels: ["kind"],
    read: ({ status }) => status.load.shares.map(({ backlog, kind }) => [backlog, kind]),
  },
  gramme_write_stall_ratio: {
    help: "How much each kind's growing backlog slows down client writes, from 0 to 2",
    labels: ["kind"],
    read: ({ status }) => status.load.shares.map(({ writeStall, kind }) => [writeStall, kind]),
  },
  gramme_read_repairs_skipped_total: {
    help: "Read repairs skipped because of load",
    read: ({ status }) => status.load.readRepairsSkipped,
  },

  gramme_disk_size_bytes: {
    help: "Size of the file system of the data directory",
    read: ({ status }) => status.storage?.disk?.sizeBytes,
  },
  gramme_disk_free_bytes: {
    help: "Free space on the file system of the data directory",
    read: ({ status }) => status.storage?.disk?.freeBytes,
  },
  gramme_disk_write_latency_seconds: {
    help: "Recent time until a write is durable on the local disk",
    read: ({ status }) => seconds(status.load.disk.latencyMs),
  },
  gramme_disk_degraded: {
    help: "1 while the disk is so slow that the node forwards coordination to other replicas",
    read: ({ status }) => status.load.disk.isDegraded,
  },
  gramme_scrub_damaged_rows: {
    help: "Unreadable rows found by the last full scrub",
    read: ({ status }) => status.storage?.scrub?.damagedRows,
  },
  gramme_log_memory_reads_total: {
    help: "Rows read from the in-memory tail of the log",
    read: ({ status }) => status.log?.memoryReads,
  },
  gramme_log_disk_reads_total: {
    help: "Rows read from segment files",
    read: ({ status }) => status.log?.diskReads,
  },
  gramme_log_compactions_total: {
    help: "Segments compacted",
    read: ({ status }) => status.log?.compactions,
  },

  gramme_memory_limit_bytes: {
    help: "The node's memory budget",
    read: ({ status }) => status.memory.limitBytes,
  },
  gramme_memory_row_bytes: {
    help: "Memory for stored rows and indexes",
    read: ({ status }) => status.memory.rowBytes,
  },
  gramme_memory_row_limit_bytes: {
    help: "Row memory at which writes fail",
    read: ({ status }) => status.memory.rowBytesMax,
  },
  gramme_memory_buffer_bytes: {
    help: "Memory for client requests and replies",
    read: ({ status }) => status.memory.bufferBytes,
  },
  gramme_memory_buffer_limit_bytes: {
    help: "Buffer memory above which connections are closed",
    read: ({ status }) => status.memory.bufferBytesMax,
  },
  gramme_memory_evicted_connections_total: {
    help: "Connections closed because the buffer memory was full",
    read: ({ status }) => status.memory.evictedConnections,
  },

  gramme_refill_remaining_partitions: {
    help: "Partitions that this node must refill before it serves their reads",
    read: ({ status }) => status.refill.remaining,
  },
  gramme_refill_blocking_members: {
    help: "Replicas that block the refill because they do not respond or have a damaged row",
    read: ({ status }) => new Set([...status.refill.waitsFor, ...status.refill.damagedAt]).size,
  },
  gramme_hints_pending: {
    help: "Hints currently stored for a replica",
    labels: ["target"],
    read: ({ hints }) => hints.targets.map(({ keys, target }) => [keys, target]),
  },
  gramme_hints_backing_off: {
    help: "1 while delivery pauses because the target rejected hints or did not respond",
    labels: ["target"],
    read: ({ hints }) =>
      hints.targets.map(({ state, target }) => [state === "backing-off", target]),
  },
  gramme_anti_entropy_pairs: {
    help: "Pairs of a local partition and another replica, by whether they were verified",
    labels: ["state"],
    read: ({ status }) => [
      [status.repair.verified, "verified"],
      [status.repair.pairs - status.repair.verified, "unverified"],
    ],
  },
  gramme_anti_entropy_oldest_sync_age_seconds: {
    help: "Time since the least recently verified pair was verified",
    read: ({ status }) => seconds(status.repair.oldestVerifiedMs),
  },
  gramme_tombstones: {
    help: "Uncollected tombstones and expired keys whose preferred coordinator is this node",
    read: ({ status }) => status.tombstones.tombstones,
  },
  gramme_tombstone_gc_lag_seconds: {
    help: "Time that the oldest collectable row has been waiting for a GC round",
    read: ({ status }) => seconds(status.tombstones.lagMs),
  },

  gramme_bucket_keys: {
    help: "Live keys in the cluster, for each bucket with a size limit",
    labels: ["bucket"],
    read: ({ status }) => status.buckets.map(({ keys, bucket }) => [keys, bucket]),
  },
  gramme_bucket_bytes: {
    help: "Live bytes in the cluster, for each bucket with a size limit",
    labels: ["bucket"],
    read: ({ status }) => status.buckets.map(({ bytes, bucket }) => [bytes, bucket]),
  },
  gramme_consumer_lag_seconds: {
    help: "Age of the cursor that a named consumer has committed",
    labels: ["bucket", "consumer"],
    read: ({ status }) =>
      status.journals
        .filter(({ name }) => name !== ALL_BUCKETS)
        .flatMap(({ name, consumers }) =>
          consumers.map((each): Sample => [seconds(each.lagMs), bucketOfJournal(name)!, each.name]),
        ),
  },
  gramme_queue_jobs: {
    help: "Jobs of a queue in the whole cluster, up to 10,000 in each state",
    labels: ["queue", "state"],
    read: ({ queues }) =>
      [...queues].flatMap(([queue, { counts }]) =>
        Object.entries(counts).map(([state, count]): Sample => [count, queue, state]),
      ),
  },
  gramme_queue_oldest_due_age_seconds: {
    help: "Time for which the oldest due job of a queue has waited, or 0 if none is due",
    labels: ["queue"],
    read: ({ queues }) => byKey(queues, ({ oldestDue }) => seconds(oldestDue?.ageMs ?? 0)),
  },
  gramme_backup_age_seconds: {
    help: "Age of the newest moment that the continuous backup can restore",
    read: ({ status }) => seconds(backupAgeMs(status.journals)),
  },

  gramme_peer_connected: {
    help: "1 while the peer is connected",
    labels: ["peer"],
    read: ({ status }) => status.peers.map(({ state, id }) => [state === "connected", id]),
  },
  gramme_region_lag_seconds: {
    help: "Time since the other region last had all writes of this node",
    labels: ["region"],
    read: ({ status }) => status.regionLag.map(({ lagMs, region }) => [seconds(lagMs), region]),
  },
  gramme_messages_sent_total: {
    help: "Messages sent to other nodes",
    labels: ["kind"],
    read: ({ traffic }) => byKey(traffic?.sent, ({ messages }) => messages),
  },
  gramme_messages_sent_bytes_total: {
    help: "Bytes sent to other nodes",
    labels: ["kind"],
    read: ({ traffic }) => byKey(traffic?.sent, ({ bytes }) => bytes),
  },
  gramme_messages_received_total: {
    help: "Messages received from other nodes",
    labels: ["kind"],
    read: ({ traffic }) => byKey(traffic?.received, ({ messages }) => messages),
  },
  gramme_messages_received_bytes_total: {
    help: "Bytes received from other nodes",
    labels: ["kind"],
    read: ({ traffic }) => byKey(traffic?.received, ({ bytes }) => bytes),
  },

  gramme_overlay_contacts: {
    help: "Nodes in the routing table that respond",
    read: ({ overlay }) => overlay?.contacts,
  },
  gramme_overlay_records: {
    help: "Overlay records stored on the node",
    read: ({ overlay }) => overlay?.records,
  },
  gramme_overlay_rpcs_sent_total: {
    help: "Kademlia requests sent: ping, find-node, find-value or store",
    labels: ["type"],
    read: ({ overlay }) => byKey(overlay && Object.entries(overlay.rpcs), ({ sent }) => sent),
  },
  gramme_overlay_rpcs_received_total: {
    help: "Kademlia requests received",
    labels: ["type"],
    read: ({ overlay }) =>
      byKey(overlay && Object.entries(overlay.rpcs), ({ received }) => received),
  },
  gramme_overlay_rpc_seconds_total: {
    help: "Time that the sent Kademlia requests have taken",
    labels: ["type"],
    read: ({ overlay }) =>
      byKey(overlay && Object.entries(overlay.rpcs), ({ elapsedMs }) => seconds(elapsedMs)),
  },
};

export class StatusMetrics {
  readonly #metrics: Map<SampledMetric, MetricSpec["read"]> = new Map();

  constructor(registry: MetricRegistry) {
    for (const [name, { help, labels = [], initial, read }] of Object.entries(METRICS)) {
      const metric = registry[name.endsWith("_total") ? "sampledCounter" : "gauge"](
        name,
        help,
        ...labels,
      );
      if (initial !== undefined) metric.set(initial);
      this.#metrics.set(metric, read);
    }
  }

  read(snapshot: MetricsSnapshot): void {
    for (const [metric, read] of this.#metrics) {
      const result = read(snapshot);
      const samples: Sample[] = Array.isArray(result) ? result : [[result]];
      metric.clear();
      for (const [value, ...labels] of samples) {
        if (value !== null && value !== undefined) metric.set(Number(value), ...labels);
      }
    }
  }
}

function counterMetric(counter: keyof NodeCounters): [string, MetricSpec][] {
  const { metric, unit } = COUNTERS[counter];
  if (metric === undefined) return [];
  const [name, help] = metric;
  return [[name, { help, read: ({ status }) => status[counter] / (unit === "ms" ? 1_000 : 1) }]];
}

function seconds(ms: number | null): number | null {
  return ms === null ? null : ms / 1_000;
}

function byKey<Item>(
  entries: Iterable<[string, Item]> | undefined,
  valueOf: (item: Item) => Value,
): Sample[] {
  return Array.from(entries ?? [], ([key, item]) => [valueOf(item), key]);
}
