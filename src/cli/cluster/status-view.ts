/** Formats the verdict and the tables of `gramme status` for a terminal of 100 columns. */
import { formatShare } from "../../core/node/reports/problems.ts";
import { nodeOf } from "../../core/model/node-id.ts";
import { describeReplicas } from "../../core/model/ring/regions.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { allGrouped } from "../../core/model/ring/groups.ts";
import type { ClusterView } from "../../core/node/reports/cluster-view.ts";
import { sumActivity } from "../../core/node/reports/describe-cluster.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import {
  colorize,
  formatBytes,
  formatCount,
  formatDuration,
  formatTableWithin,
  type TextTable,
} from "../shared/output.ts";
import { formatChange, formatCopied } from "./layout-view.ts";
import { COUNTER_NAMES, COUNTERS, type NodeCounters } from "../../core/node/reports/counters.ts";

/** Listed in place of the status of a node that did not respond. */
interface DownNode {
  readonly id: string;
  readonly address: string;
  readonly state: "down";
  readonly reason: string;
}

export type NodeEntry = NodeStatus | DownNode;

const COLUMNS_MAX = 100;
const NAMES_MAX = 3;
const VERDICT_COLORS = { healthy: "green", degraded: "yellow", unavailable: "red" } as const;
const PROBLEM_COLORS = { critical: "red", warning: "yellow", notice: "bold" } as const;
const CODE_COLUMNS = 22;
const LEGEND = [
  "FORMAT is the format version in use, and the highest that the node supports.",
  "Request counts begin when a node starts. KEYS and BYTES include tombstones and hints.",
  "MEMORY is the resident memory of the process, and its --max-memory.",
  "A pair is one partition compared with one other replica. Pairs are verified automatically.",
].join("\n");
/** No key is in two of these problems. */
const QUORUM_PROBLEMS = [
  "quorum-lost",
  "logs-lost",
  "votes-lost",
  "writes-blocked",
  "writes-stalled",
];

/** Formats the verdict, its problems, and one table of the nodes. */
export function formatStatus(
  layout: Layout,
  nodes: readonly NodeEntry[],
  cluster: ClusterView,
): string {
  const { clusterId, epoch, strategy, partitionCount } = layout;
  const { verdict, totals, problems, change } = cluster;
  const up = Math.round(totals.availability * cluster.nodes.length);
  const lacking = problems
    .filter(({ id }) => QUORUM_PROBLEMS.includes(id))
    .reduce((sum, { share }) => sum + share, 0);
  const hasFailures = problems.some(({ code }) => code === "requests-failing");
  const keys = lacking === 0 ? "all keys have a quorum" : `${formatShare(lacking)} have no quorum`;
  return [
    `${colorize(VERDICT_COLORS[verdict.level], verdict.level)}: ` +
      `${up} of ${cluster.nodes.length} nodes up, ` +
      (hasFailures ? "but requests fail" : keys),
    ...formatProblems(cluster),
    `cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ${describeReplicas(layout)}, ` +
      `${formatCount(partitionCount, "partition")} (${strategy})`,
    ...(change === null ? [] : [`layout: ${formatChange(layout, change)}`, `  ${change.reason}`]),
    ...formatCopies(cluster),
    "",
    formatTableWithin(nodeTable(nodes), COLUMNS_MAX),
  ].join("\n");
}

function formatCopies({ nodes, bucketMoves }: ClusterView): readonly string[] {
  const refills = nodes.flatMap(({ id, stats }) => {
    return stats?.refill ? `refill of ${id}: ${formatCopied(stats.refill)}` : [];
  });
  const moves = bucketMoves.map((move) => {
    const place = move.isSharded ? "all partitions" : "one partition";
    const goal = move.newKind === null ? `moving to ${place}` : `changing to ${move.newKind}`;
    return `bucket ${move.bucket}: ${goal}: ${formatCopied({ ...move, etaMs: null })}`;
  });
  return [...refills, ...moves];
}

/** Formats what `--details` adds: the totals, and a table for each topic. */
export function formatDetails(
  layout: Layout,
  nodes: readonly NodeEntry[],
  cluster: ClusterView,
): string {
  const responding = nodes.filter((node) => node.state !== "down");
  const tables = [memberTable(nodes, cluster), requestTable(responding), storageTable(responding)];
  if (cluster.regions.length > 0) tables.unshift(regionTable(layout, cluster));
  if (cluster.journals.length > 0) tables.push(journalTable(cluster));
  return [
    formatTotals(cluster),
    ...tables.map((table) => formatTableWithin(table, COLUMNS_MAX)),
    ...formatGrouped(layout, responding),
    LEGEND,
  ].join("\n\n");
}

function formatTotals({ totals, backupAgeMs }: ClusterView): string {
  return [
    `availability  ${formatPercent(totals.availability)} of nodes`,
    `requests      ${totals.requests} (${totals.failedRequests} failed), ` +
      `mean read ${formatLatency(totals.meanReadMs)}, ` +
      `mean write ${formatLatency(totals.meanWriteMs)}`,
    `storage       ${formatBytes(totals.storedBytes)} in all replicas, ` +
      `cache hit rate ${formatPercent(totals.cacheHitRate)}`,
    ...(backupAgeMs === null ? [] : [`backup        ${formatDuration(backupAgeMs)} behind`]),
  ].join("\n");
}

/** Problems with the same code share their next step. */
function formatProblems({ problems }: ClusterView): string[] {
  return problems.flatMap(({ code, level, message, share, nextStep, replacement = "" }, at) => {
    const label = problems[at - 1]?.code === code ? "" : code;
    const line = `  ${colorize(PROBLEM_COLORS[level], label.padEnd(CODE_COLUMNS))}${message}`;
    const indent = " ".repeat(2 + CODE_COLUMNS);
    const affects = level === "critical" ? "Affects" : "Affects replicas of";
    const details = [
      ...(share === 0 ? [] : [`${affects} ${formatShare(share)}.`]),
      ...(problems[at + 1]?.code === code ? [] : [nextStep]),
    ].join(" ");
    return [line, ...[details, replacement].flatMap((text) => (text === "" ? [] : indent + text))];
  });
}

function regionTable({ partitionCount }: Layout, { regions }: ClusterView): TextTable {
  const rows = regions.map(({ name, replicas, nodes, nodesUp, partitionsWithoutQuorum, lagMs }) => [
    name,
    String(replicas),
    formatProgress(nodesUp, nodes),
    formatProgress(partitionCount - partitionsWithoutQuorum, partitionCount),
    lagMs === null ? "-" : formatDuration(lagMs),
  ]);
  return {
    head: ["REGION", "REPLICAS", "NODES UP", "LOCAL QUORUM", "LAG"],
    right: ["REPLICAS", "LAG"],
    rows,
  };
}

function nodeTable(nodes: readonly NodeEntry[]): TextTable {
  const counters = COUNTER_NAMES.filter((name) => COUNTERS[name].column !== undefined);
  const rows = nodes.map((node) => {
    const { id, address } = node;
    if (node.state === "down") {
      return [id, address, colorize("red", "down"), "-", "-", ...counters.map(() => "-")];
    }
    const { state, pid, uptimeMs } = node;
    return [
      id,
      address,
      state === "running" ? colorize("green", "up") : colorize("yellow", state),
      String(pid),
      formatDuration(uptimeMs),
      ...counters.map((name) => formatCounter(name, node[name])),
    ];
  });
  const columns = counters.map((name) => COUNTERS[name].column!);
  const head = ["NODE", "ADDRESS", "STATE", "PID", "UPTIME", ...columns];
  return { head, right: ["PID", ...columns], rows };
}

function formatCounter(name: keyof NodeCounters, value: number): string {
  const { unit, isBacklog } = COUNTERS[name];
  const format = unit === undefined ? String : { bytes: formatBytes, ms: formatDuration }[unit];
  return isBacklog && value > 0 ? colorize("yellow", format(value)) : format(value);
}

function memberTable(nodes: readonly NodeEntry[], { nodes: members }: ClusterView): TextTable {
  const lastSeen = new Map(members.map(({ id, lastSeenMs }) => [id, lastSeenMs]));
  const rows = nodes.map((node) => {
    if (node.state === "down") {
      const ms = lastSeen.get(node.id) ?? null;
      return [node.id, ms === null ? "unknown" : `${formatDuration(ms)} ago`, "-", "-", "-"];
    }
    const { id, peers, version, formatVersion, formatMax } = node;
    const connected = peers.filter((peer) => peer.state === "connected").length;
    const format = formatProgress(formatVersion, formatMax);
    return [id, "now", formatProgress(connected, peers.length), version, format];
  });
  return { head: ["NODE", "LAST SEEN", "PEERS", "VERSION", "FORMAT"], rows };
}

function requestTable(nodes: readonly NodeStatus[]): TextTable {
  const rows = nodes.map((node) => {
    const { id, openRequests, repair } = node;
    const { requests, failedRequests, meanReadMs, meanWriteMs } = sumActivity([node]);
    return [
      id,
      String(requests),
      String(failedRequests),
      formatLatency(meanReadMs),
      formatLatency(meanWriteMs),
      String(openRequests),
      formatProgress(repair.verified, repair.pairs),
      repair.oldestVerifiedMs === null ? "-" : formatDuration(repair.oldestVerifiedMs),
    ];
  });
  const right = ["REQUESTS", "FAILED", "MEAN READ", "MEAN WRITE", "IN FLIGHT"];
  return { head: ["NODE", ...right, "PAIRS VERIFIED", "OLDEST CHECK"], right, rows };
}

function storageTable(nodes: readonly NodeStatus[]): TextTable {
  const rows = nodes.map((node) => {
    const { id, residentBytes, memory } = node;
    const disk = node.storage?.disk ?? null;
    const memoryUse = `${formatBytes(residentBytes)} of ${formatBytes(memory.limitBytes)}`;
    return [
      id,
      disk === null ? "-" : `${formatBytes(disk.freeBytes)} of ${formatBytes(disk.sizeBytes)}`,
      node.condition.full === "memory" ? colorize("red", memoryUse) : memoryUse,
      formatPercent(sumActivity([node]).cacheHitRate),
    ];
  });
  const right = ["DISK FREE", "MEMORY", "CACHE HITS"];
  return { head: ["NODE", ...right], right, rows };
}

function journalTable({ journals }: ClusterView): TextTable {
  const rows = journals.flatMap(({ name, bytes, consumers }) => {
    const [first = ["-", "-"], ...others] = consumers.map((each) => [
      each.name,
      formatDuration(each.lagMs),
    ]);
    return [[name, formatBytes(bytes), ...first], ...others.map((cells) => ["", "", ...cells])];
  });
  return { head: ["JOURNAL", "BYTES", "CONSUMER", "LAG"], right: ["BYTES", "LAG"], rows };
}

/** Shows how unevenly the grouped buckets that are declared or have rows load the nodes. */
function formatGrouped(layout: Layout, nodes: readonly NodeStatus[]): string[] {
  const stored = new Set(nodes.flatMap(({ grouped }) => grouped.map(({ bucket }) => bucket)));
  const buckets = allGrouped(layout).filter(({ bucket }) => {
    return stored.has(bucket) || layout.catalogue.get(bucket) !== undefined;
  });
  if (buckets.length === 0 || nodes.length === 0) return [];
  const meanBytes = nodes.reduce((sum, { bytes }) => sum + bytes, 0) / nodes.length;
  const rows = nodes.map(({ id, bytes, grouped }) => {
    const ranks = buckets.map(({ partition }) => {
      return layout.owners(partition).findIndex((owner) => nodeOf(owner) === id);
    });
    const names = buckets.filter((_, at) => ranks[at] === 0).map(({ bucket }) => bucket);
    const more = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : "";
    return [
      id,
      `${ranks.filter((rank) => rank >= 0).length} of ${buckets.length}`,
      formatBytes(grouped.reduce((sum, each) => sum + each.bytes, 0)),
      meanBytes === 0 ? "-" : `${(bytes / meanBytes).toFixed(2)} ×`,
      names.slice(0, NAMES_MAX).join(", ") + more || "-",
    ];
  });
  const right = ["GROUPED BUCKETS", "THEIR BYTES", "ALL BYTES VS MEAN"];
  return [formatTableWithin({ head: ["NODE", ...right, "COORDINATES"], right, rows }, COLUMNS_MAX)];
}

function formatProgress(done: number, total: number): string {
  const text = `${done} of ${total}`;
  return done === total ? text : colorize("yellow", text);
}

/** Rounds down, so that only a full share shows as 100 %. */
function formatPercent(share: number | null): string {
  return share === null ? "-" : `${Math.floor(share * 1_000) / 10} %`;
}

function formatLatency(ms: number | null): string {
  return ms === null ? "-" : `${ms.toFixed(ms < 10 ? 2 : 0)} ms`;
}
