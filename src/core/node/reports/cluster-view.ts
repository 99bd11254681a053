/**
 * The documents that describe a whole cluster, as the HTTP API returns them. Their size grows with
 * the number of nodes plus the number of partitions, and never with the number of node pairs.
 */
import type { DataSize } from "../../model/ring/changes/plan-report.ts";
import type { PlanReport } from "../../model/ring/changes/plan-report.ts";
import type { JournalReport } from "../../journal/reads.ts";
import type { RequestsStatus } from "./status.ts";
import type { Problem } from "./problems.ts";
import type { NodeCounters } from "./counters.ts";
import type { Count } from "../../base/count.ts";

/** The response of `GET /v1/cluster`. The replicas of each partition are in `GET /v1/layout`. */
export interface ClusterView {
  readonly clusterId: string;
  /** The node that queried the members. Empty if `gramme status` did. */
  readonly servedBy: string;
  /** When the members were queried, in Unix milliseconds. A cached document repeats this time. */
  readonly time: Count;
  /** The layout epoch. */
  readonly epoch: Count;
  /** The number of replicas of a key, in each region that has no number of its own. */
  readonly replicas: Count;
  /** Sorted by name, and empty in a cluster without regions. */
  readonly regions: readonly RegionOverview[];
  /** The number of replicas that a request with the default R or W needs. */
  readonly quorum: Count;
  readonly partitionCount: Count;
  readonly verdict: ClusterVerdict;
  /** The most severe first. */
  readonly problems: readonly Problem[];
  readonly totals: ClusterTotals;
  /** The partitions in which some requests fail, in ascending order. */
  readonly unavailablePartitions: readonly Count[];
  /** All members, sorted by ID. */
  readonly nodes: readonly MemberOverview[];
  /** Pairs of running nodes that are not connected. At most 100 are listed. */
  readonly linksDown: readonly (readonly [string, string])[];
  readonly hints: readonly TargetBacklog[];
  readonly repair: RepairView;
  readonly tombstones: TombstonesView;
  /** Sorted by name. The sizes count every replica. */
  readonly journals: readonly JournalReport[];
  /** The age of the newest moment that the continuous backup can restore. Null without one. */
  readonly backupAgeMs: number | null;
  /** Null unless a layout change is in progress. */
  readonly change: ChangeProgress | null;
  readonly bucketMoves: readonly BucketMoveProgress[];
}

export interface RegionOverview {
  readonly name: string;
  readonly replicas: Count;
  readonly nodes: Count;
  readonly nodesUp: Count;
  /** The number of partitions for which a request with `local-quorum` fails in this region. */
  readonly partitionsWithoutQuorum: Count;
  /** The largest replication lag toward this region. Null if no node of another one responded. */
  readonly lagMs: number | null;
}

export interface ClusterVerdict {
  /** `unavailable` means that some reads or writes fail. */
  readonly level: "healthy" | "degraded" | "unavailable";
  /** One sentence. */
  readonly headline: string;
}

/** The totals of the nodes that responded. Each node counts from its own start. */
export interface ActivityTotals {
  /** Reads and writes, including the failed ones. */
  readonly requests: number;
  readonly failedRequests: number;
  /** Null if there were no reads. */
  readonly meanReadMs: number | null;
  /** Null if there were no writes. */
  readonly meanWriteMs: number | null;
  /** Size of the stored keys and rows. Every replica counts. */
  readonly storedBytes: number;
  /** The share of row reads that the `log` engine served from memory. Null if it had none. */
  readonly cacheHitRate: number | null;
}

export interface ClusterTotals extends ActivityTotals {
  /** The share of the nodes that serve requests, from 0 to 1. */
  readonly availability: number;
}

/** Explains work that is not finished. */
export interface PendingWork {
  /** A sentence that states what the work is doing or waiting for. Empty if no work remains. */
  readonly reason: string;
  /** Null if the work is blocked or there is no estimate yet. */
  readonly etaMs: number | null;
}

/**
 *     up            serves requests
 *     refilling     serves requests, but still lacks some of its partitions
 *     waiting       waits for the check of its restored data
 *     stopping      is shutting down
 *     unreachable   did not respond to this query, but other members are connected to it
 *     down          did not respond, and no responding member is connected to it
 */
export type MemberPresence = "up" | "refilling" | "waiting" | "stopping" | "unreachable" | "down";

export interface MemberOverview {
  readonly id: string;
  readonly address: string;
  readonly region: string;
  readonly zone: string;
  readonly weight: number;
  readonly state: MemberPresence;
  /** 0 if the node responded. Null if no responding member has received data from it. */
  readonly lastSeenMs: number | null;
  /** Null if the node did not respond. */
  readonly stats: MemberStats | null;
}

export interface MemberStats extends NodeCounters {
  readonly version: string;
  readonly uptimeMs: number;
  /** Counted since the node started. Two readings give rates and percentiles. */
  readonly requests: RequestsStatus;
  /** The load pressure, from 0 to 1. */
  readonly pressure: number;
  readonly memoryLimitBytes: Count;
  /** The memory for stored rows and indexes, and the amount at which the node is full. */
  readonly rowBytes: Count;
  readonly rowBytesMax: Count;
  /** Null for a node that stores its data in memory. */
  readonly disk: { readonly sizeBytes: Count; readonly freeBytes: Count } | null;
  readonly tombstones: Count;
  /** Null unless the node is refilling. */
  readonly refill: (PendingWork & CopyProgress) | null;
}

/** The hints that all responding nodes store for one target. */
export interface TargetBacklog extends PendingWork {
  readonly target: string;
  /** The nodes that store the hints. */
  readonly holders: readonly string[];
  readonly keys: Count;
  readonly bytes: Count;
  readonly state: "waiting" | "delivering" | "backing-off" | "dropping";
}

/** Anti-entropy on all responding nodes. A pair is a node's partition and one other replica. */
export interface RepairView extends PendingWork {
  readonly pairs: Count;
  /** Pairs that were verified as in sync since their node started. */
  readonly verified: Count;
  /** Pairs for which a repair was requested and has not finished. */
  readonly pending: Count;
  /** By partition, the time since all of its replicas were verified, or null if they never were. */
  readonly verifiedMs: readonly (number | null)[];
}

export interface TombstonesView extends PendingWork {
  /** Tombstones that are not collected yet. Each deleted key counts once. */
  readonly count: Count;
}

/** Each replica that receives or sends a key counts it once. */
export interface CopyProgress extends Pick<PendingWork, "etaMs"> {
  readonly copied: DataSize;
  readonly total: DataSize;
}

export interface BucketMoveProgress extends Omit<CopyProgress, "etaMs"> {
  readonly bucket: string;
  /** Whether the bucket is sharded after the move. */
  readonly isSharded: boolean;
  /** The kind that the bucket gets, or null if it keeps its kind. */
  readonly newKind: "dynamo" | "linearizable" | null;
}

export interface ChangeProgress extends PendingWork, CopyProgress {
  /** Stays the same while the change runs, and changes if it is reverted. */
  readonly id: Count;
  readonly isPaused: boolean;
  readonly joining: readonly string[];
  readonly leaving: readonly string[];
  /** The number of partitions in each stage. */
  readonly stages: {
    readonly waiting: Count;
    readonly transferring: Count;
    readonly draining: Count;
    readonly moved: Count;
  };
  readonly transfers: readonly TransferView[];
}

export interface TransferView {
  readonly partition: Count;
  /** The node whose rows the receiver is waiting for, if any. */
  readonly from: string | null;
  readonly to: string;
  readonly rows: Count;
  readonly bytes: Count;
  /** The rows that were read only to check the copy. */
  readonly checkedRows: Count;
}

export const EVENT_LEVELS = ["info", "warn", "error"] as const;

/** An event is listed if it meets every condition that is given. */
export interface EventFilter {
  /**
   * The node recorded the event, or the event is about it.
   * @schema NODE_ID
   */
  readonly node?: string | undefined;
  /** The lowest level. */
  readonly level?: EventEntry["level"] | undefined;
  /** @maxLength 256 */
  readonly kind?: string | undefined;
  /**
   * The message contains this text, in upper or lower case.
   * @maxLength 256
   */
  readonly text?: string | undefined;
}

export interface EventList {
  /**
   * The newest comes first.
   * @maxItems EVENTS_MAX
   */
  readonly events: readonly EventEntry[];
  /**
   * The kinds of all stored events, including those that the filter excludes.
   * @maxItems EVENTS_MAX
   */
  readonly kinds: readonly string[];
}

/** The response of `GET /v1/events`. */
export interface EventsView extends EventList {
  /** The nodes that did not respond, and whose events are therefore missing. */
  readonly unreachable: readonly string[];
}

export interface EventEntry {
  /** Unix milliseconds, by the clock of `node`. */
  readonly time: Count;
  /**
   * The node that recorded the event.
   * @schema NODE_ID
   */
  readonly node: string;
  readonly level: (typeof EVENT_LEVELS)[number];
  /** The name of the event in the node's log. */
  readonly kind: string;
  /** A sentence. It never contains a key. */
  readonly message: string;
}

/** The response of `GET /v1/locate/{bucket}/{key}`. */
export interface KeyLocation {
  readonly slot: Count;
  readonly partition: Count;
  /** The position on the ring, from 0 to 1. */
  readonly position: number;
  /** The partition's replicas, starting with the preferred coordinator. */
  readonly replicas: readonly string[];
  /** Nodes that become replicas when the layout change in progress completes. */
  readonly pending: readonly string[];
  /** The first nodes that store hints for unavailable replicas, in the order of use. */
  readonly fallbacks: readonly string[];
}

/** The response of `GET /v1/grants`. */
export interface GrantsView {
  /** False if the gateway accepts requests without a token. */
  readonly isTokenRequired: boolean;
  /** As in the token file, such as `read carts/*` or `admin`. Empty without a valid token. */
  readonly grants: readonly string[];
}

/** The desired layout. An omitted number, or 0, keeps the current value. */
export interface DesiredLayoutInput {
  readonly members: readonly DesiredMemberInput[];
  readonly replicas?: number;
  /** By region. A region that is omitted keeps its number, and 0 resets it to `replicas`. */
  readonly regionReplicas?: Readonly<Record<string, number>>;
  readonly isForced?: boolean;
}

export interface DesiredMemberInput {
  readonly id: string;
  readonly address?: string;
  readonly weight?: number;
  readonly zone?: string | undefined;
  readonly region?: string;
  readonly processes?: number;
}

/** The response of `POST /v1/layout/plan`. Sizes and times are estimates. */
export interface LayoutPlan extends Pick<PlanReport, "moved" | "movedMin" | "movedBytes"> {
  readonly epoch: Count;
  readonly isNoop: boolean;
  readonly members: PlanReport["nodes"][number][];
  readonly etaMs: number;
  readonly risks: string[];
}

/** The epoch at which a change was committed. Data may still be moving. */
export interface CommittedEpoch {
  readonly epoch: Count;
}

/** The result of a command that starts background work. */
export interface RemainingWork {
  /** The pairs that are not verified yet, or the hints that are still stored. */
  readonly remaining: Count;
  /** For a command to all members: those that did not confirm it. */
  readonly unreachable?: readonly string[];
}

export type ClusterCommandResult = Required<RemainingWork>;
