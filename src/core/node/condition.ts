/**
 * What a member can do right now, as far as it knows itself. Every judgment of health starts from
 * these fields. A member sends them to its peers when they change, so they name no key, and all
 * but the request counts stay the same while nothing is wrong.
 */
import type { StandbyNode } from "../cluster/rebalance/admin.ts";
import { formatCount } from "../base/format-count.ts";
import { nodeName } from "../model/node-id.ts";
import type { TombstoneGcReport } from "../repair/tombstone-gc/tombstone-gc.ts";
import type { NodeConfig } from "../protocol/config.ts";
import type { HintReport } from "../dynamo/handoff/admin.ts";
import { hash32OfString } from "../base/hashes/hash.ts";
import type { Key } from "../model/keys/key.ts";

/** The resource that a member lacks for writes that add data. */
export type Shortage = "disk" | "memory";

export type DefaultLevel = NodeConfig["r"];

/** What has become of the recent requests that clients have sent to a member. */
export interface RequestCounts {
  /** This includes results that are not the cluster's fault, such as a conflict. */
  readonly succeeded: number;
  readonly failed: number;
  /** The requests that are still open after the default timeout. */
  readonly overdue: number;
}

/** An unreadable row. If it is a chunk, `headerHash` stands for the key of its collection. */
export type RowDamage = readonly [
  partition: number,
  keyHash: number,
  headerHash: number,
  quorums: "linearizable" | "strict" | "sloppy",
];

/** A scope that has been held for so long that its requests fail. `home` is a partition. */
export type StuckHold = readonly [
  scope: number,
  home: number,
  heldMs: number,
  writtenBuckets: readonly string[],
];

/** The fields that the core knows. */
export interface CoreCondition {
  readonly id: string;
  /** The levels of the requests that set none. */
  readonly r: DefaultLevel;
  readonly w: DefaultLevel;
  /** Without hinted handoff, no fallback counts toward a quorum. */
  readonly usesHints: boolean;
  /** The members that this one cannot send requests to. */
  readonly disconnected: readonly string[];
  readonly full: Shortage | null;
  /** Whether the member responds much more slowly than the others. */
  readonly isSlow: boolean;
  /** Whether its disk is so much slower than the others that it leaves coordination to them. */
  readonly isDiskSlow: boolean;
  /** Whether the member leaves the commit logs to other replicas right now, for any reason. */
  readonly isDegraded: boolean;
  /**
   * How long the oldest pending write has waited, or how long the last one took, if that is half of
   * the request timeout or more. The disk is then stalled. Otherwise this is 0.
   */
  readonly stalledWriteMs: number;
  /** The kinds of background work whose backlog slows down writes. */
  readonly stalledBy: readonly string[];
  /** The partitions that the member has yet to refill. */
  readonly refilling: readonly number[];
  /** The replicas that block the refill, because they are silent or have a damaged row. */
  readonly refillBlockers: readonly string[];
  /** The unreadable rows that the member has found. */
  readonly damaged: readonly RowDamage[];
  /** False for a layout voter that cannot vote yet. */
  readonly hasVote: boolean;
  /** Whether the member has seen that linearizable buckets are in use. */
  readonly usesLogs: boolean;
  /** The partitions whose commit log the member must recover before it votes. */
  readonly recoveringLogs: readonly number[];
  /** Whether most owners of one of those partitions have lost its log. */
  readonly hasLostLogs: boolean;
  /**
   * The stuck holds in the commit logs that the member leads.
   * @maxItems UNLIMITED
   */
  readonly stuckHolds: readonly StuckHold[];
  /** The hints that are blocked, or are too many to be routine. */
  readonly hintBacklogs: readonly (readonly [target: string, count: number])[];
  /** The journals that are on. They are listed only while a member is disconnected. */
  readonly journals: readonly string[];
  /** The named consumers and continuous backups that have reported to this member. */
  readonly consumers: readonly (readonly [journal: string, name: string, isBehind: boolean])[];
  /** The end of a sentence that says why tombstone GC is behind. Empty if it is not. */
  readonly gcDelay: string;
  /** The end of a sentence that says what is wrong with the wall clock. Empty if nothing is. */
  readonly clockProblem: string;
  /** When each silent node is replaced, or why it is not. Only the leader of changes knows. */
  readonly replacements: readonly (readonly [
    node: string,
    sentence: string,
    standby: StandbyNode | null,
  ])[];
}

export interface NodeCondition extends CoreCondition {
  /** The lifecycle stage. A member serves requests while it is `running`. */
  readonly state: "waiting" | "running" | "stopping" | "stopped";
  /** The `headerHash` of each damaged row of a peer that this member reads without a quorum. */
  readonly readsAlone: readonly number[];
  /** What the member still waits for since its start. Empty once it has started. */
  readonly waitsFor: readonly string[];
  /** True for a terminated pod that delays its restart, because the cluster needs it. */
  readonly isWaitingToStop: boolean;
  /** Whether the member's settings let it start a cluster by itself if its disk is empty. */
  readonly startsAlone: boolean;
  /** The number of hints that a stop would lose, because the member has no data directory. */
  readonly volatileHints: number;
  /** Whether the rows and indexes are close to their share of the memory, or fill it. */
  readonly isMemoryLow: boolean;
  /** Whether the member has so many keys that a start after a crash would take long. */
  readonly isStartSlow: boolean;
  /** The group that has most of the rows of a member which is short of space, or else empty. */
  readonly largeGroup: string;
  /** Whether the member has just refused requests for lack of capacity. */
  readonly isOverloaded: boolean;
  /** Whether its machine has just given the member much less CPU time than it could use. */
  readonly isCpuLow: boolean;
  readonly recentReads: RequestCounts;
  readonly recentWrites: RequestCounts;
  /** Null unless the member's certificate expires soon, or has expired. */
  readonly certificate: { readonly expiresAt: string; readonly hasExpired: boolean } | null;
}

export const NO_REQUESTS: RequestCounts = { succeeded: 0, failed: 0, overdue: 0 };

/** A running member without any problem, in a cluster with three replicas. */
export const HEALTHY: Omit<NodeCondition, "id"> = {
  r: "quorum",
  w: "quorum",
  usesHints: true,
  disconnected: [],
  full: null,
  isSlow: false,
  isDiskSlow: false,
  isDegraded: false,
  stalledWriteMs: 0,
  stalledBy: [],
  refilling: [],
  refillBlockers: [],
  damaged: [],
  hasVote: true,
  usesLogs: false,
  recoveringLogs: [],
  hasLostLogs: false,
  stuckHolds: [],
  hintBacklogs: [],
  journals: [],
  consumers: [],
  gcDelay: "",
  clockProblem: "",
  replacements: [],
  state: "running",
  readsAlone: [],
  waitsFor: [],
  isWaitingToStop: false,
  startsAlone: false,
  volatileHints: 0,
  isMemoryLow: false,
  isStartSlow: false,
  largeGroup: "",
  isOverloaded: false,
  isCpuLow: false,
  recentReads: NO_REQUESTS,
  recentWrites: NO_REQUESTS,
  certificate: null,
};

const GC_LAG_REPORTED_MS = 30_000;
/** A slow replica causes hints in normal operation, so a node may be delivering this many. */
const ROUTINE_HINTS_MAX = 100;

/**
 * Returns the end of a sentence that says why a member does not count for writes, or undefined if
 * it counts. The verdict, `safe-to-stop`, the restart gate and readiness all use this rule.
 */
export function writeDefectOf({
  full,
  stalledWriteMs,
}: Pick<CoreCondition, "full" | "stalledWriteMs">): string | undefined {
  if (stalledWriteMs > 0) return "has a stalled disk";
  if (full === null) return undefined;
  return full === "disk" ? "has a full disk" : "is out of memory";
}

export function mostlyFail({ succeeded, failed, overdue }: RequestCounts): boolean {
  return failed + overdue > succeeded;
}

export function keyHashOf(key: Key): number {
  return hash32OfString(key, 0) >>> 0;
}

export function isBacklog({ keys, state, downMs }: HintReport["targets"][number]): boolean {
  const isBlocked = state === "backing-off" || downMs !== undefined;
  return keys > (isBlocked ? 0 : ROUTINE_HINTS_MAX);
}

export function describeGcDelay(report: TombstoneGcReport): string {
  const { state, tombstones, isScanned, lagMs, collectedPerSecond, waitingFor } = report;
  const count = `${isScanned ? "" : "at least "}${formatCount(tombstones, "tombstone")}`;
  if (state === "waiting-for-members") {
    return `keeps ${count} until it can reach ${waitingFor.map(nodeName).join(", ")}`;
  }
  if (state === "blocked") return `keeps ${count} until the replicas agree and no hints remain`;
  if (state === "idle" || lagMs < GC_LAG_REPORTED_MS) return "";
  const seconds = Math.round(lagMs / 1_000);
  return `is ${seconds} s behind with ${count}, and collects ${collectedPerSecond} per second`;
}
