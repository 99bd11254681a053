/**
 * Builds the one description of a cluster from the responses of its members. `gramme status`, the
 * HTTP and gRPC gateways and the console only render it.
 */
import { formatCount } from "../../base/format-count.ts";
import { countStages, formatWait, isBlocking } from "../../cluster/rebalance/change-progress.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { formatNames, nodeOf } from "../../model/node-id.ts";
import { nodeLayoutOf } from "../../model/ring/node-layout.ts";
import { pendingPairCount, type RepairReport } from "../../repair/anti-entropy/admin.ts";
import { assessCluster, type ClusterHealth } from "./cluster-health.ts";
import { addedBy } from "../../model/ring/changes/layout-change.ts";
import type {
  ActivityTotals,
  BucketMoveProgress,
  ChangeProgress,
  ClusterView,
  MemberStats,
  PendingWork,
  RegionOverview,
  RepairView,
  TargetBacklog,
  TombstonesView,
} from "./cluster-view.ts";
import { backupAgeMs, combineJournals } from "./journal-totals.ts";
import { ClusterSizes } from "./copy-progress.ts";
import { nodeStatuses } from "./node-statuses.ts";
import { ownReplicas } from "../../model/ring/regions.ts";
import type { LatencyTotal, NodeStatus, WorkReport } from "./status.ts";
import type { ProblemCode } from "./problems.ts";
import { mapCounters } from "./counters.ts";

/** The responses to one query of all members. */
export interface ClusterPoll {
  readonly layout: Layout;
  readonly servedBy: string;
  readonly time: number;
  /** Like `layout` and `work`, this has an entry for each process. */
  readonly statuses: readonly NodeStatus[];
  readonly work: ReadonlyMap<string, WorkReport>;
}

const LINKS_MAX = 100;
const TRANSFERS_MAX = 256;
const WAITS_MAX = 5;
const MISSES_WRITES: ReadonlySet<ProblemCode> = new Set([
  "disk-stalled",
  "disk-full",
  "memory-full",
  "rows-damaged",
  "hints-waiting",
]);

export function describeCluster(poll: ClusterPoll): ClusterView {
  const { servedBy, time } = poll;
  const layout = nodeLayoutOf(poll.layout);
  const statuses = nodeStatuses(poll.layout, poll.statuses);
  const { clusterId, epoch, replicas, partitionCount } = layout;
  const conditions = poll.statuses.map(({ condition }) => condition);
  const sizes = new ClusterSizes(poll.layout, poll.work);
  const health = assessCluster(poll.layout, conditions, sizes.partitions);
  const { verdict, problems, quorum, unavailablePartitions, states } = health;
  const byId = new Map(statuses.map((status) => [status.id, status]));
  const lastSeen = new Map<string, number>();
  for (const { id, lastSeenMs } of statuses.flatMap(({ peers }) => peers)) {
    if (lastSeenMs !== null) lastSeen.set(id, Math.min(lastSeenMs, lastSeen.get(id) ?? Infinity));
  }
  const nodes = layout.nodes.map(({ id, address, region = "", zone, weight }) => {
    const status = byId.get(id);
    const lastSeenMs = status === undefined ? (lastSeen.get(id) ?? null) : 0;
    const stats =
      status === undefined ? null : statsOf(status, describeRefill(status, poll, sizes));
    return { id, address, region, zone, weight, state: states.get(id)!, lastSeenMs, stats };
  });
  const serving = nodes.filter(({ id }) => isServing(health, id));
  const journals = combineJournals(statuses.flatMap((status) => status.journals));
  return {
    clusterId,
    servedBy,
    time,
    epoch,
    replicas,
    regions: layout.regions.map((name) => describeRegion(layout, name, health, statuses)),
    quorum,
    partitionCount,
    verdict,
    problems,
    totals: { availability: serving.length / nodes.length, ...sumActivity(statuses) },
    unavailablePartitions,
    nodes,
    linksDown: health.linksDown.slice(0, LINKS_MAX),
    hints: describeHints(poll),
    repair: describeRepair(poll, health),
    tombstones: describeTombstones(statuses),
    journals,
    backupAgeMs: backupAgeMs(journals),
    change: describeChange(poll, sizes),
    bucketMoves: describeBucketMoves(poll),
  };
}

export function sumActivity(nodes: readonly NodeStatus[]): ActivityTotals {
  const meanMs = (of: (node: NodeStatus) => LatencyTotal): number | null => {
    const count = sum(nodes, (node) => of(node).count);
    return count === 0 ? null : sum(nodes, (node) => of(node).totalMs) / count;
  };
  const hits = sum(nodes, ({ log }) => log?.memoryReads ?? 0);
  const rowReads = hits + sum(nodes, ({ log }) => log?.diskReads ?? 0);
  return {
    requests: sum(nodes, ({ requests }) => requests.reads + requests.writes),
    failedRequests: sum(nodes, ({ requests }) => requests.failed),
    meanReadMs: meanMs(({ requests }) => requests.readLatency),
    meanWriteMs: meanMs(({ requests }) => requests.writeLatency),
    storedBytes: sum(nodes, ({ bytes }) => bytes),
    cacheHitRate: rowReads === 0 ? null : hits / rowReads,
  };
}

function isServing({ states }: ClusterHealth, member: string): boolean {
  const state = states.get(nodeOf(member));
  return state === "up" || state === "refilling";
}

function describeRegion(
  layout: Layout,
  name: string,
  health: ClusterHealth,
  statuses: readonly NodeStatus[],
): RegionOverview {
  const nodes = layout.nodes.filter(({ region }) => region === name);
  const lags = statuses.flatMap((each) => each.regionLag.filter(({ region }) => region === name));
  return {
    name,
    replicas: ownReplicas(layout, name) ?? layout.replicas,
    nodes: nodes.length,
    nodesUp: nodes.filter(({ id }) => isServing(health, id)).length,
    partitionsWithoutQuorum: health.withoutLocalQuorum.get(name)!,
    lagMs: lags.length === 0 ? null : Math.max(...lags.map(({ lagMs }) => lagMs)),
  };
}

function statsOf(status: NodeStatus, refill: MemberStats["refill"]): MemberStats {
  const { version, uptimeMs, requests } = status;
  return {
    ...mapCounters((name) => status[name]),
    version,
    uptimeMs,
    requests,
    pressure: status.load.pressure,
    memoryLimitBytes: status.memory.limitBytes,
    rowBytes: status.memory.rowBytes,
    rowBytesMax: status.memory.rowBytesMax,
    disk: status.storage?.disk ?? null,
    tombstones: status.tombstones.tombstones,
    refill,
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

function describeRefill(
  { id, refill }: NodeStatus,
  { statuses }: ClusterPoll,
  sizes: ClusterSizes,
): MemberStats["refill"] {
  if (refill.remaining === 0) return null;
  const processes = statuses.filter((each) => nodeOf(each.id) === id);
  const refilling = new Set(processes.flatMap(({ condition }) => condition.refilling));
  const progress = sizes.refillProgress(
    processes.map((each) => each.id),
    refilling,
  );
  return { ...progress, ...explainRefill(refill, progress.etaMs) };
}

function explainRefill(
  { waitsFor, damagedAt }: NodeStatus["refill"],
  etaMs: number | null,
): PendingWork {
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

/** An earlier verification says nothing about a replica that has been missing writes since. */
function describeRepair({ layout, work }: ClusterPoll, health: ClusterHealth): RepairView {
  const verifiedMs = new Array<number | null>(layout.partitionCount).fill(null);
  for (const { verified } of work.values()) {
    for (const [partition, ageMs] of verified) {
      if (partition >= verifiedMs.length) continue;
      verifiedMs[partition] = Math.min(ageMs, verifiedMs[partition] ?? Infinity);
    }
  }
  const behind = new Set([
    ...[...health.states].flatMap(([id, state]) => (state === "up" ? [] : [id])),
    ...health.problems.flatMap(({ code, nodes }) => (MISSES_WRITES.has(code) ? nodes : [])),
  ]);
  let [pairs, verifiable] = [0, 0];
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const owners = layout.owners(partition);
    const current = owners.filter((id) => !behind.has(nodeOf(id))).length;
    pairs += owners.length * (owners.length - 1);
    verifiable += current * Math.max(0, current - 1);
    if (current < owners.length) verifiedMs[partition] = null;
  }
  const reports = [...work.values()].map(({ repair }) => repair);
  const verified = Math.min(
    verifiable,
    sum(reports, (report) => report.verified),
  );
  const pending = sum(reports, pendingPairCount);
  const explanation =
    pending === 0 && verifiable < pairs
      ? blocked(`The replicas on ${formatNames([...behind].sort())} may lack writes.`)
      : explainRepair(reports, pairs - verified);
  return { pairs, verified, pending, verifiedMs, ...explanation };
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

function describeChange(poll: ClusterPoll, sizes: ClusterSizes): ChangeProgress | null {
  const { layout, work } = poll;
  if (layout.change === undefined) return null;
  const change = nodeLayoutOf(layout).change!;
  const { id, isPaused, leaving } = change;
  const joining = addedBy(change);
  const transfers = [...work]
    .flatMap(([to, report]) =>
      report.layout.transfers.map(({ waitsFor, ...rest }) => ({
        ...rest,
        from: waitsFor === undefined ? null : nodeOf(waitsFor),
        to: nodeOf(to),
      })),
    )
    .slice(0, TRANSFERS_MAX);
  const progress = sizes.changeProgress();
  const explanation = explainChange(poll, progress.etaMs);
  const stages = countStages(layout);
  return { id, isPaused, joining, leaving, stages, transfers, ...progress, ...explanation };
}

function explainChange(poll: ClusterPoll, etaMs: number | null): PendingWork {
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
  return { reason: `The change is running${details}.`, etaMs };
}

function describeBucketMoves({ layout, work }: ClusterPoll): readonly BucketMoveProgress[] {
  const all = [...work.values()].flatMap(({ bucketMoves }) => bucketMoves);
  return [...layout.catalogue.moves].map(([bucket, move]) => {
    const parts = all.filter((part) => part.bucket === bucket);
    const total = { keys: sum(parts, ({ keys }) => keys), bytes: sum(parts, ({ bytes }) => bytes) };
    const copied = {
      keys: sum(parts, ({ keys, share }) => Math.floor(keys * share)),
      bytes: sum(parts, ({ bytes, share }) => Math.floor(bytes * share)),
    };
    const newKind = move.newKind === undefined ? null : (move.newKind.kind ?? "linearizable");
    return { bucket, isSharded: move.partition === undefined, newKind, copied, total };
  });
}
