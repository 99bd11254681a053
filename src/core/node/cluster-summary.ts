/** Computes the availability and the totals of a cluster from the status of its members. */
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { assessCluster, type MemberSignals } from "./cluster-health.ts";
import type { ClusterVerdict, RegionOverview } from "./cluster-view.ts";
import type { LatencyTotal, NodeStatus, RequestsStatus } from "./status.ts";
import type { LogActivity } from "../storage/log/log-activity.ts";

/** The part of a member's status that the summary depends on. */
export type MemberActivity = MemberSignals &
  Pick<NodeStatus, "bytes"> & {
    readonly requests: Omit<RequestsStatus, "durations">;
    readonly log: Pick<LogActivity, "memoryReads" | "diskReads"> | null;
  };

/** The totals of one or more nodes. Each node counts from its own start. */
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

export interface MemberPresence {
  readonly id: string;
  readonly isUp: boolean;
  /**
   * 0 for a member that responded. Otherwise the time since any responding member received data
   * from it, or null if none has since it started.
   */
  readonly lastSeenMs: number | null;
}

export interface ClusterSummary extends ActivityTotals {
  readonly verdict: ClusterVerdict;
  /** The share of the members that are up, from 0 to 1. */
  readonly availability: number;
  /** Partitions with too few replicas that are usable and connected for the default R and W. */
  readonly partitionsWithoutQuorum: number;
  /** Empty in a cluster without regions. */
  readonly regions: readonly RegionOverview[];
  readonly members: readonly MemberPresence[];
}

/** `responses` holds the members that responded. All others count as down. */
export function summarizeCluster(
  layout: Layout,
  responses: readonly MemberActivity[],
  isoTime: string,
): ClusterSummary {
  const health = assessCluster(layout, responses, isoTime);
  const members = health.members.map(({ id, state, lastSeenMs }) => {
    return { id, isUp: state === "up" || state === "refilling", lastSeenMs };
  });
  return {
    verdict: health.verdict,
    availability: members.filter(({ isUp }) => isUp).length / members.length,
    partitionsWithoutQuorum: health.unavailablePartitions.length,
    ...sumActivity(responses),
    regions: health.regions,
    members,
  };
}

export function sumActivity(members: readonly MemberActivity[]): ActivityTotals {
  const sum = (of: (member: MemberActivity) => number): number =>
    members.reduce((total, member) => total + of(member), 0);
  const meanMs = (of: (member: MemberActivity) => LatencyTotal): number | null => {
    const count = sum((member) => of(member).count);
    return count === 0 ? null : sum((member) => of(member).totalMs) / count;
  };
  const hits = sum(({ log }) => log?.memoryReads ?? 0);
  const rowReads = hits + sum(({ log }) => log?.diskReads ?? 0);
  return {
    requests: sum(({ requests }) => requests.reads + requests.writes),
    failedRequests: sum(({ requests }) => requests.failed),
    meanReadMs: meanMs(({ requests }) => requests.readLatency),
    meanWriteMs: meanMs(({ requests }) => requests.writeLatency),
    storedBytes: sum(({ bytes }) => bytes),
    cacheHitRate: rowReads === 0 ? null : hits / rowReads,
  };
}

/** Counts the partitions in which a node lacks its default quorum or its local quorum. */
export function countPartitionsWithoutQuorum(
  layout: Layout,
  { id: self, quorum }: Pick<NodeStatus, "id" | "quorum">,
  isUsable: (id: string) => boolean,
): number {
  const region = layout.regionOf(self as NodeId);
  let count = 0;
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const isShort = layout.owners(partition).filter((id) => isUsable(id)).length < quorum;
    if (isShort || !layout.hasLocalQuorum(partition, region, isUsable)) count++;
  }
  return count;
}
