/**
 * The status document of a node. It is sent as JSON in response to a status request, and `gramme
 * status` displays it. Later releases may add fields but never remove them. Code that reads the
 * status of another node must treat such a field as optional.
 */
import type { DataSize } from "../../model/ring/changes/plan-report.ts";
import type { BootReason } from "../../cluster/identity/boot.ts";
import type { LayoutReport } from "../../cluster/rebalance/admin.ts";
import type { RefillReport } from "../../cluster/rebalance/transfers/refill.ts";
import type { LoadReport } from "../../routing/load/load-monitor.ts";
import type { RepairReport } from "../../repair/anti-entropy/admin.ts";
import type { HintReport } from "../../dynamo/handoff/admin.ts";
import type { JournalReport } from "../../journal/reads.ts";
import type { TombstoneGcReport } from "../../repair/tombstone-gc/tombstone-gc.ts";
import type { EngineKind, SyncKind } from "../../storage/engine.ts";
import type { ScrubResult } from "../../storage/log-engine/scrub.ts";
import type { BucketUsageReport } from "../../replica/size-limit/admin.ts";
import type { LogEngineActivity } from "../../storage/log-engine/activity.ts";
import type { RegionLag } from "./region-lag.ts";
import type { NodeCondition } from "../condition.ts";
import type { NodeCounters } from "./counters.ts";
import type { Count } from "../../base/count.ts";

/** The latencies of the requests that were admitted, summed. */
export interface LatencyTotal {
  readonly count: Count;
  readonly totalMs: number;
}

export interface RequestsStatus {
  readonly reads: Count;
  readonly writes: Count;
  /** Number of reads and writes that failed. */
  readonly failed: Count;
  readonly readLatency: LatencyTotal;
  readonly writeLatency: LatencyTotal;
  /**
   * A latency histogram: the counts below 1/8 ms, below 1/4 ms, and so on, doubling each time. The
   * buckets are not cumulative, and the last one counts all slower requests.
   */
  readonly durations: readonly Count[];
  /** The same histogram for whole transactions and updates, including their reruns and waits. */
  readonly transactionDurations: readonly Count[];
  /** How often their callbacks have run again after a conflict. */
  readonly reruns: Count;
}

export interface TransferStatus {
  readonly partitions: number;
  readonly bytes: number;
  /** Time during which at least one of the transfers was running. */
  readonly elapsedMs: number;
}

export type PeerState = "down" | "connecting" | "connected";

/** The classes of outbound messages, from highest to lowest priority. */
export const LANES = ["membership", "requests", "read-repair", "hints", "anti-entropy"] as const;
export type LaneName = (typeof LANES)[number];

/** The state of a node's connection to another member. */
export interface PeerStatus {
  /** The ID of the peer. */
  readonly id: string;
  /** Empty until the address is known. */
  readonly address: string;
  /** The state of the connection. */
  readonly state: PeerState;
  /** The last known reason that the peer is not connected. Empty while it is connected. */
  readonly problem: string;
  /** The protocol version that both nodes use, or null while the peer is not connected. */
  readonly protocol: number | null;
  /** Time since data last arrived from the peer, or null if none has since this node started. */
  readonly lastSeenMs: number | null;
  /** Messages dropped since startup because there was no connection or the send queue was full. */
  readonly droppedCount: number;
  /** Requests that timed out in the send queue and were never sent. */
  readonly expiredCount: number;
  /** Bytes waiting to be sent to the peer. */
  readonly outboundBytes: number;
  /**
   * The part of `outboundBytes` that is queued because the peer reads too slowly, by lane (class of
   * messages).
   */
  readonly queuedBytes: Readonly<Partial<Record<LaneName, number>>>;
}

export interface DiskSpace {
  readonly sizeBytes: number;
  /** The space that new data may still use. It is 0 once the node rejects writes. */
  readonly freeBytes: number;
}

export interface StorageStatus {
  readonly dir: string;
  /** The random ID of the stored rows. A copy of the directory has the same one. */
  readonly id: string;
  readonly engine: EngineKind;
  readonly sync: SyncKind;
  /** The file system of the data directory, or null if it does not report its size. */
  readonly disk: DiskSpace | null;
  /** The state in which this boot found the directory. See `core/cluster/identity/boot.ts`. */
  readonly boot: BootReason;
  /** Describes anything found on disk that a clean shutdown does not leave. Empty if none. */
  readonly findings: string;
  /** The result of the last full scrub, or null if none has finished. */
  readonly scrub: ScrubResult | null;
  /** Paths of restored data that was too old and was moved aside. The node never touches them. */
  readonly quarantined: readonly string[];
}

/** Anti-entropy progress. A pair is one of this node's partitions and one other replica of it. */
export interface AntiEntropyStatus {
  /** The total number of pairs. */
  readonly pairs: number;
  /** Pairs that have been verified as in sync since the node started. */
  readonly verified: number;
  /** Time since the least recently verified pair was verified, or null if there is none. */
  readonly oldestVerifiedMs: number | null;
}

/** A snapshot of one node's state, as returned by `Store.status`. */
export interface NodeStatus extends NodeCounters {
  /** The ID of the node. */
  readonly id: string;
  /** The node's "host:port" for peers and native clients. */
  readonly address: string;
  /** The ID of the node's cluster. */
  readonly clusterId: string;
  /** The Gramme version that the node runs. */
  readonly version: string;
  /** The format version of the data that the node writes. Finalizing an upgrade raises it. */
  readonly formatVersion: Count;
  /** The highest format version that the node supports. */
  readonly formatMax: Count;
  /** How far the node's wall clock is ahead of the agreed time. It is negative if it is behind. */
  readonly clockOffsetMs: number;
  /** The ID of the node's process. */
  readonly pid: Count;
  /** The lifecycle stage. A node serves requests while it is `running`. */
  readonly state: "waiting" | "running" | "stopping" | "stopped";
  /** Explains why the node is waiting for the check of its restored data. Otherwise null. */
  readonly restoreCheck: string | null;
  /** The reasons that a running node is not ready yet. Empty when it is ready. */
  readonly notReady: readonly string[];
  /** What the node can do right now. With several processes, this is the condition of the first. */
  readonly condition: NodeCondition;
  /** The first keys whose rows are unreadable on this node, as `bucket/key`. */
  readonly damagedKeys: readonly string[];
  /** The progress of the refill after a start with an empty or restored disk. */
  readonly refill: RefillReport;
  /** The actor ID in the dots of the writes that the node coordinates, as 16 hex digits. */
  readonly actor: string;
  /** Identifies this boot of the node. A later boot has a higher generation. */
  readonly generation: Count;
  /** The epoch of the node's current layout. */
  readonly layoutEpoch: Count;
  /** The connections to the other members. */
  readonly peers: readonly PeerStatus[];
  /** Request counts and latencies. */
  readonly requests: RequestsStatus;
  /** Use of the node's memory budget. */
  readonly memory: MemoryStatus;
  /** The replication lag to each other region. Empty in a cluster with at most one region. */
  readonly regionLag: readonly RegionLag[];
  /** Anti-entropy progress. */
  readonly repair: AntiEntropyStatus;
  /** The current load, and how much background work is throttled. */
  readonly load: LoadReport;
  /** Uncollected tombstones of the keys for which this node is the preferred coordinator. */
  readonly tombstones: TombstoneGcReport;
  /** The cluster-wide size of each bucket that has a size limit. */
  readonly buckets: readonly BucketUsageReport[];
  /** The size of the rows that the node stores of each grouped bucket that has any. */
  readonly grouped: readonly { readonly bucket: string; readonly bytes: Count }[];
  /** The journals that the node stores, with the lag of their named consumers. */
  readonly journals: readonly JournalReport[];
  /** The most recent partition transfers that this node received, or null if there were none. */
  readonly lastTransfer: TransferStatus | null;
  /** Expiry of the node's certificate in ISO 8601 format, or null without TLS. */
  readonly certificateExpiresAt: string | null;
  /** The addresses of the gateways, by protocol name. */
  readonly listeners: Readonly<Record<string, string>>;
  /** Number of native client connections. */
  readonly clients: Count;
  /** Activity of the `log` engine, or null for other engines. */
  readonly log: LogEngineActivity | null;
  /** Time since the node started. */
  readonly uptimeMs: number;
  /** Null for a node that stores its data in memory. */
  readonly storage: StorageStatus | null;
}

/** The details of a node's background work, which would make its status too large. */
export interface WorkReport {
  readonly hints: HintReport;
  readonly repair: RepairReport;
  readonly layout: LayoutReport;
  /**
   * The partitions that the node has verified with all other replicas, and the time since.
   * @maxItems PARTITION_COUNT_MAX
   */
  readonly verified: readonly (readonly [partition: Count, ageMs: Count])[];
  /**
   * The partitions that the member holds, except empty ones.
   * @maxItems PARTITION_COUNT_MAX
   */
  readonly sizes: readonly (readonly [partition: Count, keys: Count, bytes: Count])[];
  /** The recent rate at which the member has stored the blocks of streams. */
  readonly incomingBytesPerSecond: Count;
  /**
   * For each bucket move, the member's rows in their old place, and the share that it has sent.
   * @maxItems UNLIMITED
   */
  readonly bucketMoves: readonly (DataSize & { readonly bucket: string; readonly share: number })[];
  /** @maxItems UNLIMITED */
  readonly groupUses: readonly GroupUse[];
}

/** A member forgets a use after a week without another one. */
export const GROUP_USE_KEPT_MS: number = 7 * 24 * 60 * 60 * 1000;

/** The recent requests of one kind that would fail or lose their atomicity in a sharded bucket. */
export interface GroupUse {
  readonly bucket: string;
  readonly kind: "range" | "query" | "batch" | "script";
  readonly count: Count;
  /** The time since the last one. */
  readonly agoMs: Count;
}

/** The use of a node's memory budget. */
export interface MemoryStatus {
  /** The whole budget, as set by `maxMemory`. */
  readonly limitBytes: number;
  /** Memory for stored rows and indexes. */
  readonly rowBytes: number;
  /** The value of `rowBytes` at which the node counts as out of memory. */
  readonly rowBytesMax: number;
  /** Memory for the requests and replies of clients on all ports. */
  readonly bufferBytes: number;
  /** The value of `bufferBytes` above which connections are closed. */
  readonly bufferBytesMax: number;
  /** Number of connections closed for that reason since the node started. */
  readonly evictedConnections: number;
}

/** Removes the names of keys, which may be secrets, for a caller without the `admin` grant. */
export function withoutKeys(status: NodeStatus): NodeStatus {
  return { ...status, damagedKeys: [], refill: { ...status.refill, damagedKeys: [] } };
}
