/**
 * `gramme status`: every node of the layout is asked how it is, all at once, for a bounded time.
 *
 * Who does not answer is down, as far as this client can tell. That changes nothing about what it
 * owns (law 5), so it stays in the list.
 */
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { resolveStrategy } from "../../core/model/ring/strategies.ts";
import type {
  NodeStatus,
  PeerStatus,
  AntiEntropyStatus,
  StorageStatus,
} from "../../core/node/status.ts";
import type { LoadReport } from "../../core/replication/admission/load-monitor.ts";
import type { TombstoneGcReport } from "../../core/replication/tombstone-gc/tombstone-gc.ts";
import { withCluster } from "../shared/cluster.ts";
import { clusterFlags, addExamples, type ClusterFlags } from "../shared/flags.ts";
import {
  colorize,
  print,
  printJson,
  printStderr,
  formatBytes,
  formatDuration,
  formatTable,
} from "../shared/output.ts";
import { ClusterLayoutView, printChangeProgress } from "./layout-view.ts";
import { listPairs, type NodePair, pairDocument } from "./repair-view.ts";

interface StatusFlags extends ClusterFlags {
  readonly partitions?: true;
}

interface NodeDocument {
  readonly id: string;
  readonly address: string;
  readonly state: "up" | "waiting" | "down";
  /** Why it is not up; empty for a node that is. */
  readonly reason: string;
  readonly pid: number | null;
  readonly version: string | null;
  readonly generation: number | null;
  readonly layoutEpoch: number | null;
  readonly keys: number | null;
  readonly bytes: number | null;
  readonly openRequests: number | null;
  readonly hints: number | null;
  readonly repair: AntiEntropyStatus | null;
  readonly load: LoadReport | null;
  readonly tombstones: TombstoneGcReport | null;
  readonly casRecovering: boolean | null;
  readonly certificateExpiresAt: string | null;
  readonly uptimeMs: number | null;
  readonly storage: StorageStatus | null;
  readonly peers: readonly PeerStatus[];
}

const RESPONSE_TIMEOUT_MS = 1_000;
/** Time enough to notice it, and to do it. */
const RENEW_BEFORE_MS = 30 * 24 * 60 * 60 * 1_000;
/** Of missing connections. */
const MISSING_SHOWN = 20;

export function defineStatus(command: Command): void {
  clusterFlags(command).option("--partitions", "when each pair of owners was last proven in sync");
  addExamples(command, [
    ["gramme status", ""],
    ["gramme status --json", "for scripts"],
    ["gramme status --partitions", ""],
  ]);
  command.action(async (flags: StatusFlags) => {
    const bounded = { timeout: RESPONSE_TIMEOUT_MS, ...flags };
    await withCluster(bounded, async (client) => {
      const first = client.layout();
      const isChanging = first.change !== undefined;
      const view = isChanging ? await ClusterLayoutView.fetch(client, bounded.timeout) : undefined;
      const layout = view?.layout ?? first;
      const nodes = await Promise.all(layout.nodes.map((node) => toDocument(client, node)));
      const pairs = flags.partitions
        ? await listPairs(client, layout.nodes, undefined, bounded.timeout)
        : undefined;
      const change = view?.changeDocument ?? null;
      if (flags.json) return printJson({ ...clusterDocument(layout, nodes, pairs), change });
      printCluster(layout, nodes);
      if (view !== undefined && change !== null) printChangeProgress(view);
      if (pairs !== undefined) printPairs(pairs);
    });
  });
}

async function toDocument(client: RemoteClient, node: LayoutNode): Promise<NodeDocument> {
  const status = await client.status(node.id);
  if ("kind" in status) return downDocument(node, status.detail);
  const {
    pid,
    version,
    generation,
    layoutEpoch,
    keys,
    bytes,
    openRequests,
    hints,
    repair,
    load,
    tombstones,
    casRecovering,
    certificateExpiresAt,
    uptimeMs,
    storage,
    peers,
    restoreCheck,
  } = status satisfies NodeStatus;
  return {
    id: node.id,
    address: node.address,
    // A node of an earlier release does not tell, and never waits.
    state: typeof restoreCheck === "string" ? "waiting" : "up",
    reason: restoreCheck ?? "",
    pid,
    version,
    generation,
    layoutEpoch,
    keys,
    bytes,
    openRequests,
    hints,
    // A node of an earlier release does not tell.
    repair: repair ?? null,
    load,
    tombstones,
    casRecovering: casRecovering ?? null,
    certificateExpiresAt: certificateExpiresAt ?? null,
    uptimeMs,
    storage,
    peers,
  };
}

function downDocument({ id, address }: LayoutNode, reason: string): NodeDocument {
  return {
    id,
    address,
    state: "down",
    reason,
    pid: null,
    version: null,
    generation: null,
    layoutEpoch: null,
    keys: null,
    bytes: null,
    openRequests: null,
    hints: null,
    repair: null,
    load: null,
    tombstones: null,
    casRecovering: null,
    certificateExpiresAt: null,
    uptimeMs: null,
    storage: null,
    peers: [],
  };
}

function clusterDocument(
  layout: Layout,
  nodes: readonly NodeDocument[],
  pairs: readonly NodePair[] | undefined,
): object {
  const { clusterId, epoch, strategy, replicas, partitionCount: partitions } = layout;
  const placement = resolveStrategy(strategy);
  const document = { clusterId, epoch, ...placement, replicas, partitions, nodes };
  return pairs === undefined ? document : { ...document, pairs: pairs.map(pairDocument) };
}

function printCluster(layout: Layout, nodes: readonly NodeDocument[]): void {
  const { clusterId, epoch, strategy, replicas, partitionCount } = layout;
  const up = nodes.filter(({ state }) => state === "up").length;
  print(
    `cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ${up} of ${nodes.length} nodes up, ` +
      `${replicas} replicas, ${partitionCount} partitions (${strategy})`,
  );
  print("");
  const right = ["PID", "KEYS", "BYTES", "OPEN", "HINTS"];
  const head = ["NODE", "ADDRESS", "STATE", "PID", "UPTIME", "KEYS", "BYTES", "OPEN"];
  print(
    formatTable({
      head: [...head, "HINTS", "PEERS", "IN SYNC", "OLDEST"],
      right,
      rows: nodes.map(tableRow),
    }),
  );
  for (const {
    id,
    state,
    reason,
    load,
    tombstones,
    casRecovering,
    certificateExpiresAt,
  } of nodes) {
    if (state === "down") printStderr(`${id} does not answer: ${reason}`);
    if (state === "waiting") printStderr(`${id} waits: ${reason}`);
    const busy = load === null ? "" : formatThrottling(load);
    if (busy !== "") printStderr(`${id} is busy: ${busy}`);
    if (load?.disk.isDegraded) printStderr(`${id} has a slow disk: ${formatSlowDisk(load)}`);
    const blockedGc = tombstones === null ? "" : formatBlockedGc(tombstones);
    if (blockedGc !== "") printStderr(`${id} ${blockedGc}`);
    if (casRecovering === true) printStderr(`${id} ${CAS_RECOVERING}`);
    if (expiresSoon(certificateExpiresAt)) {
      printStderr(`${id} has a certificate that expires at ${certificateExpiresAt}: renew it`);
    }
  }
  const missing = missingConnections(nodes);
  for (const line of missing.slice(0, MISSING_SHOWN)) printStderr(line);
  const hidden = missing.length - MISSING_SHOWN;
  if (hidden > 0) printStderr(`… and ${hidden} more: see --json`);
}

const CAS_RECOVERING =
  "has lost votes on registers of cas buckets, and learns them from the other owners: " +
  "gramme registers says for whom it waits";

function expiresSoon(until: string | null): boolean {
  return until !== null && Date.parse(until) < Date.now() + RENEW_BEFORE_MS;
}

/** Why nodes that are up are not connected with others. */
function missingConnections(nodes: readonly NodeDocument[]): readonly string[] {
  const up = nodes.filter(({ state }) => state === "up");
  return up.flatMap(({ id, peers }) =>
    peers
      .filter(({ state }) => state !== "connected")
      .map((peer) => `${id} is not connected with ${peer.id}: ${peer.problem}`),
  );
}

/** Deletions that cannot be forgotten while somebody is away; empty when there are none. */
function formatBlockedGc({ tombstones, waitingFor }: TombstoneGcReport): string {
  if (tombstones === 0 || waitingFor.length === 0) return "";
  return `keeps ${tombstones} tombstones until ${waitingFor.join(", ")} can be reached`;
}

function formatSlowDisk({ disk }: LoadReport): string {
  const ms = Math.round(disk.latencyMs);
  return `a write takes ${ms} ms; it coordinates only what no other owner can`;
}

/** What gives way to the clients, and how far; empty where nothing does. */
function formatThrottling({ inFlight, inFlightLimit, shares }: LoadReport): string {
  const waiting = shares.filter(({ share }) => share < 1);
  if (waiting.length === 0) return "";
  const slowed = waiting.map(({ kind, share }) => `${kind} at ${Math.round(share * 100)} %`);
  return `${inFlight} of ${inFlightLimit} requests in flight; ${slowed.join(", ")} of its pace`;
}

function tableRow(node: NodeDocument): readonly string[] {
  const { id, address, pid, uptimeMs, keys, bytes, openRequests, hints, repair, peers } = node;
  if (node.state === "down") return [id, address, colorize("red", "down")];
  const connected = peers.filter(({ state }) => state === "connected").length;
  const connections = `${connected} of ${peers.length}`;
  return [
    id,
    address,
    node.state === "up" ? colorize("green", "up") : colorize("yellow", "waiting"),
    String(pid),
    formatDuration(uptimeMs ?? 0),
    String(keys),
    formatBytes(bytes ?? 0),
    String(openRequests),
    hints === 0 ? "0" : colorize("yellow", String(hints)),
    connected === peers.length ? connections : colorize("yellow", connections),
    ...syncCells(repair),
  ];
}

/** How many pairs were proven in sync, and how old the oldest of these proofs is. */
function syncCells(repair: AntiEntropyStatus | null): readonly string[] {
  if (repair === null) return ["-", "-"];
  const { pairs, verified, oldestVerifiedMs } = repair;
  const share = `${verified} of ${pairs}`;
  return [
    verified === pairs ? share : colorize("yellow", share),
    oldestVerifiedMs === null ? "-" : formatDuration(oldestVerifiedMs),
  ];
}

function printPairs(pairs: readonly NodePair[]): void {
  const head = ["PARTITION", "NODE", "PEER", "LAST", "PROVEN"];
  const rows = pairs.map(({ partition, node, peer, state, verifiedMs }) => {
    const proven = verifiedMs === undefined ? "never" : `${formatDuration(verifiedMs)} ago`;
    return [String(partition), node, peer, state, proven];
  });
  print("");
  print(formatTable({ head, right: ["PARTITION"], rows }));
}
