/**
 * `gramme status`: queries the status of every node in parallel, with a timeout.
 *
 * A node that does not respond is shown as down. It stays in the list, because liveness does not
 * affect ownership.
 */
import type { Command } from "commander";
import { nodeName } from "../../core/model/ring/node-id.ts";
import { queryStatuses } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeLayoutOf } from "../../core/model/ring/node-layout.ts";
import { resolveStrategy } from "../../core/model/ring/strategies.ts";
import { summarizeCluster } from "../../core/node/cluster-summary.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { nodeWarnings } from "../../server/admin/node-warnings.ts";
import { withCluster } from "../shared/cluster.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import { print, printJson, printStderr, formatDuration, formatTable } from "../shared/output.ts";
import { ClusterLayoutView, printChangeProgress } from "./layout-view.ts";
import { listPairs, type NodePair, pairDocument } from "./repair-view.ts";
import { formatStatus, type NodeEntry } from "./status-view.ts";

interface StatusFlags extends AdminFlags {
  readonly partitions?: true;
}

/** The maximum number of missing connections to print. */
const MISSING_SHOWN = 20;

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
      const summary = summarizeCluster(nodeLayoutOf(layout), responses, new Date().toISOString());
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
  const replies = await queryStatuses(layout, (id) => client.status(id));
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
    if (node.state === "down") printStderr(`${nodeName(node.id)} is unreachable: ${node.reason}`);
    else for (const warning of nodeWarnings(node, Date.now())) printStderr(warning);
  }
  if (canFinalize(nodes)) {
    printStderr("the upgrade can still be rolled back; gramme finalize-upgrade completes it");
  }
  const missing = missingConnections(nodes);
  for (const line of missing.slice(0, MISSING_SHOWN)) printStderr(line);
  const hidden = missing.length - MISSING_SHOWN;
  if (hidden > 0) printStderr(`… and ${hidden} more: see --json`);
}

function canFinalize(nodes: readonly NodeEntry[]): boolean {
  return nodes.every((node) => isRunning(node) && node.formatVersion < node.formatMax);
}

function isRunning(node: NodeEntry): node is NodeStatus {
  return node.state === "running";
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

function printPairs(pairs: readonly NodePair[]): void {
  const head = ["PARTITION", "NODE", "PEER", "STATE", "VERIFIED"];
  const rows = pairs.map(({ partition, node, peer, state, verifiedMs }) => {
    const proven = verifiedMs === undefined ? "never" : `${formatDuration(verifiedMs)} ago`;
    return [String(partition), node, peer, state, proven];
  });
  print("");
  print(formatTable({ head, right: ["PARTITION"], rows }));
}
