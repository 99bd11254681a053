/** Builds the document of `GET /v1/cluster` from the responses of the members. */
import { formatCount } from "../../core/base/format-count.ts";
import {
  countStages,
  formatWait,
  isBlocking,
} from "../../core/cluster/rebalance/change-progress.ts";
import { DRAINING } from "../../core/model/ring/layout-change.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../core/model/ring/node-id.ts";
import { nodeLayoutOf } from "../../core/model/ring/node-layout.ts";
import { pendingPairCount, type RepairReport } from "../../core/replication/anti-entropy/admin.ts";
import { assessCluster, formatNames } from "../../core/node/cluster-health.ts";
import { changeIdOf } from "../../core/model/ring/layout-change.ts";
import type {
  ChangeProgress,
  ClusterView,
  MemberStats,
  PendingWork,
  RepairView,
  TargetBacklog,
  TombstonesView,
} from "../../core/node/cluster-view.ts";
import { estimateMove } from "../../core/node/move-estimate.ts";
import { nodeWarnings } from "./node-warnings.ts";
import { type NodeStatus, withoutKeys, type WorkReport } from "../../core/node/status.ts";

/** The responses to one query of all members. */
export interface ClusterPoll {
  readonly layout: Layout;
  readonly servedBy: string;
  readonly time: number;
  /** One status per node. `layout` and `work` have an entry for each worker. */
  readonly statuses: readonly NodeStatus[];
  readonly work: ReadonlyMap<string, WorkReport>;
}

const LINKS_MAX = 100;
const TRANSFERS_MAX = 256;
const WAITS_MAX = 5;

export function describeCluster(poll: ClusterPoll): ClusterView {
  const { servedBy, time, statuses } = poll;
  const layout = nodeLayoutOf(poll.layout);
  const { clusterId, epoch, replicas, partitionCount } = layout;
  const { members, linksDown, ...health } = assessCluster(
    layout,
    statuses,
    new Date(time).toISOString(),
  );
  const byId = new Map(statuses.map((status) => [status.id, status]));
  const nodes = layout.nodes.map(({ id, address, region = "", zone, weight }, index) => {
    const status = byId.get(id);
    const warnings = status === undefined ? [] : nodeWarnings(withoutKeys(status), time);
    return {
      ...members[index]!,
      address,
      region,
      zone,
      weight,
      warnings: warnings.map((warning) => `${warning}.`),
      stats: status === undefined ? null : statsOf(status),
    };
  });
  return {
    clusterId,
    servedBy,
    time,
    epoch,
    replicas,
    partitionCount,
    ...health,
    nodes,
    linksDown: linksDown.slice(0, LINKS_MAX),
    hints: describeHints(poll),
    repair: describeRepair(poll),
    tombstones: describeTombstones(statuses),
    change: describeChange(poll),
  };
}

function statsOf(status: NodeStatus): MemberStats {
  const { version, uptimeMs, requests, openRequests, cpuMs, residentBytes } = status;
  const { keys, bytes, hints, refill } = status;
  const { remaining, completed } = refill;
  return {
    version,
    uptimeMs,
    requests,
    openRequests,
    pressure: status.load.pressure,
    cpuMs,
    residentBytes,
    memoryLimitBytes: status.memory.limitBytes,
    keys,
    bytes,
    disk: status.storage?.disk ?? null,
    hints,
    tombstones: status.tombstones.tombstones,
    refill: remaining === 0 ? null : { remaining, completed, ...describeRefill(refill) },
  };
}

function blocked(reason: string): PendingWork {
  return { reason, etaMs: null };
}

function sum<Item>(items: readonly Item[], of: (item: Item) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}

/** Nodes work in parallel, so the slowest one sets the time. Null if one has no estimate. */
function slowest(etasMs: readonly (number | undefined)[]): number | null {
  const longest = Math.max(0, ...etasMs.map((ms) => ms ?? Infinity));
  return Number.isFinite(longest) ? Math.round(longest) : null;
}

function etaAtRate(count: number, perSecond: number): number | undefined {
  return perSecond > 0 ? (count * 1_000) / perSecond : undefined;
}

function describeRefill({ waitsFor, damagedAt, etaMs }: NodeStatus["refill"]): PendingWork {
  if (waitsFor.length > 0) return blocked(`The refill waits for ${formatNames(waitsFor)}.`);
  if (damagedAt.length === 0) return { reason: "The node is copying its partitions.", etaMs };
  return blocked(`The only copy of a key is damaged on ${formatNames(damagedAt)}.`);
}

function describeHints({ work }: ClusterPoll): readonly TargetBacklog[] {
  const all = [...work].flatMap(([holder, { hints }]) =>
    hints.targets
      .filter(({ keys }) => keys > 0)
      .map((each) => ({ ...each, target: nodeOf(each.target), holder: nodeOf(holder) })),
  );
  return [...new Set(all.map(({ target }) => target))].sort().map((target) => {
    const held = all.filter((each) => each.target === target);
    const states = ["dropping", "delivering", "backing-off"] as const;
    const state = states.find((each) => held.some((one) => one.state === each)) ?? "waiting";
    const cutOff = held.filter(({ downMs }) => downMs !== undefined).map(({ holder }) => holder);
    const name = formatNames([target]);
    const reasons = {
      dropping: "An operator is dropping the hints.",
      delivering: `The hints are being delivered to ${name}.`,
      "backing-off": `${name} rejected a hint or did not respond, so delivery will be retried.`,
      waiting: `${name} is reachable, and delivery is about to start.`,
    };
    const etaMs = slowest(held.map(({ keys, rowsPerSecond }) => etaAtRate(keys, rowsPerSecond)));
    return {
      target,
      holders: [...new Set(held.map(({ holder }) => holder))],
      keys: sum(held, ({ keys }) => keys),
      bytes: sum(held, ({ bytes }) => bytes),
      state,
      ...(cutOff.length > 0 && state !== "dropping"
        ? blocked(`Delivery waits until ${formatNames(cutOff)} can reach ${name}.`)
        : { reason: reasons[state], etaMs }),
    };
  });
}

function describeRepair({ layout, work }: ClusterPoll): RepairView {
  const verifiedMs = new Array<number | null>(layout.partitionCount).fill(null);
  for (const { verified } of work.values()) {
    for (const [partition, ageMs] of verified) {
      if (partition >= verifiedMs.length) continue;
      verifiedMs[partition] = Math.min(ageMs, verifiedMs[partition] ?? Infinity);
    }
  }
  const reports = [...work.values()].map(({ repair }) => repair);
  const pairs = sum(reports, (report) => report.pairs);
  const verified = sum(reports, (report) => report.verified);
  const pending = sum(reports, pendingPairCount);
  return { pairs, verified, pending, verifiedMs, ...explainRepair(reports, pairs - verified) };
}

function explainRepair(reports: readonly RepairReport[], unverified: number): PendingWork {
  const down = sum(reports, ({ pending }) => pending.down ?? 0);
  const stuck = sum(reports, ({ pending }) => pending.stuck ?? 0);
  if (down > 0) {
    return blocked(`The repair of ${formatCount(down, "pair")} waits for unreachable replicas.`);
  }
  if (stuck > 0) {
    return blocked(`The repair of ${formatCount(stuck, "pair")} is stuck on unreadable rows.`);
  }
  const active = reports.filter((report) => pendingPairCount(report) > 0);
  if (active.length > 0) {
    const left = formatCount(sum(active, pendingPairCount), "pair");
    const etaMs = slowest(active.map((report) => report.etaMs));
    return { reason: `A repair is running, with ${left} left to verify.`, etaMs };
  }
  if (unverified === 0) return blocked("");
  const left = formatCount(unverified, "pair");
  return blocked(`Anti-entropy has yet to verify ${left}, which needs both replicas to be up.`);
}

function describeTombstones(statuses: readonly NodeStatus[]): TombstonesView {
  const reports = statuses.map(({ tombstones }) => tombstones).filter((gc) => gc.tombstones > 0);
  const count = sum(reports, ({ tombstones }) => tombstones);
  const waitingFor = [...new Set(reports.flatMap((report) => report.waitingFor))].sort();
  if (count === 0) return { count, ...blocked("") };
  if (waitingFor.length > 0) {
    const names = formatNames(waitingFor);
    return { count, ...blocked(`Tombstone GC needs every member, and waits for ${names}.`) };
  }
  if (reports.some(({ state }) => state === "blocked")) {
    return {
      count,
      ...blocked("Tombstone GC waits until the replicas agree and no hints remain."),
    };
  }
  const reason = reports.some(({ state }) => state === "collecting")
    ? "Tombstone GC is running."
    : "Tombstone GC waits until no older write can still be in flight.";
  const etaMs = slowest(reports.map((gc) => etaAtRate(gc.tombstones, gc.collectedPerSecond)));
  return { count, reason, etaMs };
}

function describeChange(poll: ClusterPoll): ChangeProgress | null {
  const { layout, work } = poll;
  if (layout.change === undefined) return null;
  const { isPaused, joining, leaving } = nodeLayoutOf(layout).change!;
  const transfers = [...work]
    .flatMap(([to, report]) =>
      report.layout.transfers.map(({ waitsFor, ...rest }) => ({
        ...rest,
        from: waitsFor === undefined ? null : nodeOf(waitsFor),
        to: nodeOf(to),
      })),
    )
    .slice(0, TRANSFERS_MAX);
  const stages = countStages(layout);
  const id = changeIdOf(layout.change);
  return { id, isPaused, joining, leaving, stages, transfers, ...explainChange(poll) };
}

function explainChange(poll: ClusterPoll): PendingWork {
  const { layout, work } = poll;
  if (layout.change?.isPaused === true) return blocked("An operator has paused the change.");
  const waits = [...work.values()].flatMap((report) => report.layout.waits);
  const blocking = waits.filter(isBlocking);
  const downVoters = [...new Set(layout.voters.flat())].filter((id) => !work.has(id));
  const texts = (blocking.length > 0 ? blocking : waits)
    .slice(0, WAITS_MAX)
    .map((wait) => formatWait(wait, downVoters));
  if (blocking.length > 0) return blocked(`The change is blocked: ${texts.join("; ")}.`);
  const details = texts.length === 0 ? "" : `: ${texts.join("; ")}`;
  return { reason: `The change is running${details}.`, etaMs: estimateRest(poll) };
}

/** Assumes that all partitions have the mean size. */
function estimateRest({ layout, statuses }: ClusterPoll): number {
  const gains = new Map<NodeId, number>();
  for (const [partition, stage] of layout.change!.stages.entries()) {
    if (stage >= DRAINING) continue;
    for (const id of layout.nextOwners(partition)) {
      if (!layout.isOwner(id, partition)) gains.set(id, (gains.get(id) ?? 0) + 1);
    }
  }
  const copies = layout.partitionCount * layout.ownersEach;
  const bytesEach = sum(statuses, ({ bytes }) => bytes) / copies;
  const nodes = [...gains].map(([id, gained]) => ({
    id,
    gained,
    incomingBytes: gained * bytesEach,
  }));
  const moves = new Map(statuses.map(({ id, lastTransfer }) => [id, lastTransfer]));
  return estimateMove({ nodes }, moves).etaMs;
}
