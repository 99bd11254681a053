/**
 * `gramme status`: queries the status of every node in parallel, with a timeout.
 *
 * A node that does not respond is shown as down. It stays in the list, because liveness does not
 * affect ownership.
 */
import type { Command } from "commander";
import { nodeName } from "../../core/model/node-id.ts";
import { pollCluster } from "../../client/remote/poll-cluster.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { resolveStrategy } from "../../core/model/ring/placement/strategies.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { withCluster } from "../shared/cluster.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import { print, printJson, printStderr, formatDuration, formatTable } from "../shared/output.ts";
import { listPairs, type NodePair, pairDocument } from "./repair-view.ts";
import { formatDetails, formatStatus, type NodeEntry } from "./status-view.ts";

interface StatusFlags extends AdminFlags {
  readonly details?: true;
  readonly partitions?: true;
  readonly check?: true;
}

const EXIT_CODES = { healthy: EXIT.ok, degraded: EXIT.degraded, unavailable: EXIT.unavailable };
/** The maximum number of missing connections to print. */
const MISSING_SHOWN = 20;

export function defineStatus(command: Command): void {
  adminFlags(command)
    .option("--check", "exit with 3 if the cluster is unavailable, and with 8 if it is degraded")
    .option(
      "--details",
      "also show versions, requests, latency, disks, memory, regions and journals",
    )
    .option("--partitions", "show when each replica pair was last verified");
  addExamples(command, [
    ["gramme status", ""],
    ["gramme status --details", "show all tables"],
    ["gramme status --check", "fail unless the cluster is healthy"],
    ["gramme status --json", "print the full status of every node"],
    ["gramme status --partitions", "include anti-entropy results per partition"],
  ]);
  command.action(async (flags: StatusFlags) => {
    await withCluster(flags, async (client) => {
      const layout = client.layout();
      const { view: cluster, nodes: replies } = await pollCluster(layout, "", {
        status: (id) => client.status(id),
        work: (id) => client.admin(id, "work.status", {}, flags.timeout),
      });
      const nodes = replies.map(({ node: { id, address }, report, reason }): NodeEntry => {
        return report ?? { id, address, state: "down", reason };
      });
      const pairs = flags.partitions
        ? await listPairs(client, layout.nodes, undefined, flags.timeout)
        : undefined;
      if (flags.check) process.exitCode = EXIT_CODES[cluster.verdict.level];
      if (flags.json) return printJson({ ...clusterDocument(layout, nodes, pairs), cluster });
      print(formatStatus(layout, nodes, cluster));
      if (flags.details) print(`\n${formatDetails(layout, nodes, cluster)}`);
      printDiagnostics(nodes);
      if (pairs !== undefined) printPairs(pairs);
    });
  });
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

function printDiagnostics(nodes: readonly NodeEntry[]): void {
  for (const node of nodes) {
    if (node.state === "down") printStderr(`${nodeName(node.id)} is unreachable: ${node.reason}`);
    else printDamagedKeys(node);
  }
  if (canFinalize(nodes)) {
    printStderr("the upgrade can still be rolled back; gramme finalize-upgrade completes it");
  }
  const missing = missingConnections(nodes);
  for (const line of missing.slice(0, MISSING_SHOWN)) printStderr(line);
  const hidden = missing.length - MISSING_SHOWN;
  if (hidden > 0) printStderr(`… and ${hidden} more: see --json`);
}

/** Only a caller with the `admin` grant gets the keys. */
function printDamagedKeys({ id, damagedKeys, refill }: NodeStatus): void {
  const name = (verb: string, key: string): void =>
    printStderr(`${nodeName(id)} ${verb} the damaged key ${JSON.stringify(key)}`);
  for (const key of damagedKeys) name("has", key);
  for (const key of refill.damagedKeys) name("waits for", key);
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
