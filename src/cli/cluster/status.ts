/**
 * `gramme status`: queries the status of every node in parallel, with a timeout.
 *
 * A node that does not respond is shown as down. It stays in the list, because liveness does not
 * affect ownership.
 */
import type { Command } from "commander";
import { nodeName } from "../../core/model/ring/node-id.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { resolveStrategy } from "../../core/model/ring/strategies.ts";
import { summarizeCluster } from "../../core/node/cluster-summary.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import type { LoadReport } from "../../core/replication/admission/load-monitor.ts";
import type { TombstoneGcReport } from "../../core/replication/tombstone-gc/tombstone-gc.ts";
import { withCluster } from "../shared/cluster.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import {
  formatCount,
  print,
  printJson,
  printStderr,
  formatDuration,
  formatTable,
} from "../shared/output.ts";
import { ClusterLayoutView, printChangeProgress } from "./layout-view.ts";
import { listPairs, type NodePair, pairDocument } from "./repair-view.ts";
import { formatStatus, type NodeEntry } from "./status-view.ts";

interface StatusFlags extends AdminFlags {
  readonly partitions?: true;
}

/** Warn about an expiring certificate early enough to notice and renew it. */
const RENEW_BEFORE_MS = 30 * 24 * 60 * 60 * 1_000;
/** The maximum number of missing connections to print. */
const MISSING_SHOWN = 20;
const GC_LAG_SHOWN_MS = 30_000;

/** The load pressure, from 0 to 1, at which throttled background work is reported. */
const PRESSURE_WARNING_MIN = 0.5;

export function defineStatus(command: Command): void {
  adminFlags(command).option("--partitions", "show when each replica pair was last verified");
  addExamples(command, [
    ["gramme status", ""],
    ["gramme status --json", "print the full status of every node"],
    ["gramme status --partitions", "include anti-entropy results per partition"],
  ]);
  command.action(async (flags: StatusFlags) => {
    await withCluster(flags, async (client) => {
      const first = client.layout();
      const isChanging = first.change !== undefined;
      const view = isChanging ? await ClusterLayoutView.fetch(client, flags.timeout) : undefined;
      const layout = view?.layout ?? first;
      const nodes = await fetchEntries(client, layout);
      const pairs = flags.partitions
        ? await listPairs(client, layout.nodes, undefined, flags.timeout)
        : undefined;
      const change = view?.changeDocument ?? null;
      const responses = nodes.filter((node) => node.state !== "down");
      const summary = summarizeCluster(layout, responses);
      if (flags.json) {
        return printJson({ ...clusterDocument(layout, nodes, pairs), summary, change });
      }
      print(formatStatus(layout, nodes, summary));
      printWarnings(nodes);
      if (view !== undefined && change !== null) printChangeProgress(view);
      if (pairs !== undefined) printPairs(pairs);
    });
  });
}

async function fetchEntries(client: RemoteClient, layout: Layout): Promise<readonly NodeEntry[]> {
  const replies = await queryAllNodes(layout.nodes, (id) => client.status(id));
  return replies.map(
    ({ node: { id, address }, report, reason }) => report ?? { id, address, state: "down", reason },
  );
}

function clusterDocument(
  layout: Layout,
  nodes: readonly NodeEntry[],
  pairs: readonly NodePair[] | undefined,
): object {
  const { clusterId, epoch, strategy, replicas, partitionCount: partitions } = layout;
  const placement = resolveStrategy(strategy);
  const document = { clusterId, epoch, ...placement, replicas, partitions, nodes };
  return pairs === undefined ? document : { ...document, pairs: pairs.map(pairDocument) };
}

function printWarnings(nodes: readonly NodeEntry[]): void {
  for (const node of nodes) {
    for (const warning of warningsOf(node)) printStderr(`${nodeName(node.id)} ${warning}`);
  }
  if (canFinalize(nodes)) {
    printStderr("the upgrade can still be rolled back; gramme finalize-upgrade completes it");
  }
  const missing = missingConnections(nodes);
  for (const line of missing.slice(0, MISSING_SHOWN)) printStderr(line);
  const hidden = missing.length - MISSING_SHOWN;
  if (hidden > 0) printStderr(`… and ${hidden} more: see --json`);
}

function* warningsOf(node: NodeEntry): Iterable<string> {
  if (node.state === "down") return yield `is unreachable: ${node.reason}`;
  const { restoreCheck, load, tombstones, casRecovering, certificateExpiresAt } = node;
  if (restoreCheck !== null) yield `is waiting: ${restoreCheck}`;
  for (const reason of node.notReady) yield `is not ready: ${reason}`;
  for (const key of node.refill.damagedKeys) {
    yield `waits for the damaged key ${JSON.stringify(key)}`;
  }
  if (node.memory.rowBytes >= node.memory.rowBytesMax) {
    yield "has no memory for more rows and rejects writes: delete keys, or raise --max-memory";
  }
  const busy = formatThrottling(load);
  if (busy !== "") yield `has slowed its background work because it is under load: ${busy}`;
  for (const { kind, writeStall } of load.shares) {
    if (writeStall === 0) continue;
    yield `is slowing down writes as its ${kind} backlog keeps growing: write less, or add nodes`;
  }
  if (load.disk.isDegraded) yield `has a slow disk: ${formatSlowDisk(load)}`;
  const blockedGc = formatBlockedGc(tombstones);
  if (blockedGc !== "") yield blockedGc;
  if (casRecovering) yield "is recovering its cas buckets: see gramme cas-recovery status";
  if (expiresSoon(certificateExpiresAt)) {
    yield `has a certificate that expires at ${certificateExpiresAt}: renew it`;
  }
}

function canFinalize(nodes: readonly NodeEntry[]): boolean {
  return nodes.every((node) => isRunning(node) && node.formatVersion < node.formatMax);
}

function isRunning(node: NodeEntry): node is NodeStatus {
  return node.state === "running";
}

function expiresSoon(until: string | null): boolean {
  return until !== null && Date.parse(until) < Date.now() + RENEW_BEFORE_MS;
}

/** Describes each missing connection from a running node to a peer. */
function missingConnections(nodes: readonly NodeEntry[]): readonly string[] {
  const up = nodes.filter(isRunning);
  return up.flatMap(({ id, peers }) =>
    peers
      .filter(({ state }) => state !== "connected")
      .map((peer) => `${nodeName(id)} is not connected to ${nodeName(peer.id)}: ${peer.problem}`),
  );
}

/** Describes why tombstone GC is behind. Empty if it is not. */
function formatBlockedGc(report: TombstoneGcReport): string {
  const { state, tombstones, isScanned, lagMs, collectedPerSecond, waitingFor } = report;
  const count = `${isScanned ? "" : "at least "}${formatCount(tombstones, "tombstone")}`;
  if (state === "waiting-for-members") {
    return `keeps ${count} until it can reach ${waitingFor.map(nodeName).join(", ")}`;
  }
  if (state === "blocked") return `keeps ${count} until the replicas agree and no hints remain`;
  if (state === "idle" || lagMs < GC_LAG_SHOWN_MS) return "";
  const seconds = Math.round(lagMs / 1_000);
  return `is ${seconds} s behind with ${count}, and collects ${collectedPerSecond} per second`;
}

function formatSlowDisk({ disk }: LoadReport): string {
  const ms = Math.round(disk.latencyMs);
  return `a write takes ${ms} ms; it coordinates requests only when no other replica can`;
}

/** Describes the background work that is throttled in favor of clients. Empty if there is none. */
function formatThrottling({ pressure, shares }: LoadReport): string {
  const waiting = shares.filter(({ share }) => share < 1);
  // Background work always runs slower while a node serves clients, which needs no warning.
  if (pressure < PRESSURE_WARNING_MIN || waiting.length === 0) return "";
  const slowed = waiting.map(({ kind, share }) => `${kind} at ${Math.round(share * 100)} %`);
  return `${slowed.join(", ")} of its time; no action is needed unless this persists`;
}

function printPairs(pairs: readonly NodePair[]): void {
  const head = ["PARTITION", "NODE", "PEER", "STATE", "VERIFIED"];
  const rows = pairs.map(({ partition, node, peer, state, verifiedMs }) => {
    const proven = verifiedMs === undefined ? "never" : `${formatDuration(verifiedMs)} ago`;
    return [String(partition), node, peer, state, proven];
  });
  print("");
  print(formatTable({ head, right: ["PARTITION"], rows }));
}
