/**
 * `gramme repair`: runs anti-entropy now and waits until all replicas are verified in sync.
 *
 * Replicas also run anti-entropy periodically. Use the command when you need the result now, such
 * as after replacing a disk or before removing a node.
 */
import type { Command } from "commander";
import { nodeName, nodeOf } from "../../core/model/node-id.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { PairState } from "../../core/repair/anti-entropy/admin.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT, type ExitCode } from "../shared/exit-codes.ts";
import {
  adminFlags,
  addExamples,
  durationOption,
  integerIn,
  WAIT_RANGE,
  type AdminFlags,
} from "../shared/flags.ts";
import { formatCount, print, printJson, printStderr, formatDuration } from "../shared/output.ts";
import { listPairs, type NodePair, pairDocument } from "./repair-view.ts";
import { RepairRun } from "./repair-watch.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import { damagedKeys } from "../../core/node/reports/cluster-health.ts";

interface RepairFlags extends AdminFlags {
  readonly partition?: number;
  readonly replica?: string;
  readonly discardDamaged?: true;
  /** False to return immediately, true to wait without a limit, or a limit in milliseconds. */
  readonly wait: boolean | number;
}

const PARTITIONS_SHOWN = 8;

const EXTRA_HELP = `
The replicas of a partition compare Merkle trees and merge the records that differ. Each pair
does so automatically about every ten minutes; this command starts a round now and waits until
every pair is in sync. Ctrl-C stops waiting; the repair continues in the background.

Exit codes: 0 all pairs are in sync or you stopped waiting, 2 usage error or unknown partition or
node, 3 a node is unreachable or some pairs could not be verified, 6 some pairs have corrupt rows
that no replica can repair.`;

export function defineRepair(command: Command): void {
  adminFlags(command)
    .option("-p, --partition <number>", "repair only this partition", integerIn(0, 16_383))
    .option("--replica <id>", "repair only the replica pairs that include this node")
    .option("--discard-damaged", "first remove the keys of which no replica has a readable copy")
    .addOption(durationOption("--wait", "maximum time to wait (default: no limit)", WAIT_RANGE))
    .option("--no-wait", "start the repair and return")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme repair", ""],
    ["gramme repair --partition 17", ""],
    ["gramme repair --replica n2", "after replacing the disk of n2"],
    ["gramme repair --no-wait", "follow the progress with gramme status --details"],
  ]);
  command.action((flags: RepairFlags) =>
    withCluster(flags, (client) => repair(client, flags, flags.timeout)),
  );
}

async function repair(client: RemoteClient, flags: RepairFlags, timeoutMs: number): Promise<void> {
  const startedAt = performance.now();
  const { partition, wait } = flags;
  const layout = client.layout();
  const nodes = nodesOf(layout, flags);
  if (flags.discardDamaged) await discardDamaged(client, partition, timeoutMs);
  let isStopped = false;
  void waitForStopSignal().then(() => (isStopped = true));
  const isLate = (): boolean => typeof wait === "number" && performance.now() - startedAt >= wait;
  const isDone = (): boolean => isStopped || isLate();
  const run = await RepairRun.start(client, { nodes, partition, timeoutMs, isDone });
  if (wait !== false) await run.follow();
  const elapsedMs = Math.round(performance.now() - startedAt);
  const pairs = await listPairs(client, nodes, partition, timeoutMs);
  const remaining = pairs.filter(({ isPending }) => isPending);
  const isWatched = wait !== false && !isStopped;
  const exitCode = exitCodeOf(run, isWatched);
  if (exitCode !== EXIT.ok) process.exitCode = exitCode;
  if (flags.json) printJson(toDocument(layout, partition, run, remaining, elapsedMs));
  else print(formatSummary(run, elapsedMs, wait !== false));
  warnUnreachable(run);
  if (isWatched) warnRemaining(remaining);
  if (run.remaining > 0 && wait !== false) {
    printStderr(
      `${run.isStalled ? "no recent progress; " : ""}the repair continues in the background`,
    );
  }
}

/** A replica that does not respond may have a readable copy, so its keys stay. */
async function discardDamaged(
  client: RemoteClient,
  only: number | undefined,
  timeoutMs: number,
): Promise<void> {
  const layout = client.layout();
  const replies = await queryAllNodes(layout.nodes, (id) => client.status(id));
  const conditions = replies.flatMap(({ report }) => report?.condition ?? []);
  let count = 0;
  for (const { partition, keyHash, ids } of damagedKeys(layout, conditions)) {
    const { all } = layout.holders(partition);
    if ((only ?? partition) !== partition || !all.every((id) => ids.includes(id))) continue;
    const results = await Promise.all(
      all.map((id) => client.admin(id, "repair.discard", { partition, keyHash }, timeoutMs)),
    );
    if (results.some((result) => "isDiscarded" in result && result.isDiscarded)) count++;
  }
  printStderr(`discarded ${formatCount(count, "key")} without a readable copy`);
}

function nodesOf(layout: Layout, { partition, replica }: RepairFlags): readonly LayoutNode[] {
  const { clusterId, partitionCount, nodes } = layout;
  if (partition !== undefined && partition >= partitionCount) {
    const problem = `--partition: cluster ${clusterId} has no partition ${partition}`;
    throw new CommandError(EXIT.usage, problem, `the partitions are 0 to ${partitionCount - 1}`);
  }
  if (replica !== undefined) {
    const node = layout.nodeNamed(replica);
    const processes = nodes.filter(({ id }) => {
      return nodeOf(id) === node?.id && (partition === undefined || layout.isOwner(id, partition));
    });
    if (node !== undefined && partition !== undefined && processes.length === 0) {
      const problem = `--replica: ${replica} is not a replica of partition ${partition}`;
      const replicas = layout.owners(partition).map(nodeName).join(" or ");
      throw new CommandError(EXIT.usage, problem, `use ${replicas}`);
    }
    if (processes.length > 0) return processes;
    const problem = `--replica: cluster ${clusterId} has no node ${JSON.stringify(replica)}`;
    const names = [...layout.processCounts.keys()].map(nodeName).join(" ");
    throw new CommandError(EXIT.usage, problem, `the members are ${names}`);
  }
  if (partition === undefined) return nodes;
  return nodes.filter(({ id }) => layout.isOwner(id, partition));
}

function exitCodeOf(run: RepairRun, isWatched: boolean): ExitCode {
  if (isWatched && run.nodes.some(({ remaining }) => "stuck" in remaining)) return EXIT.damaged;
  const hasUnreachable = run.nodes.some(({ reason }) => reason !== "");
  return hasUnreachable || (isWatched && run.remaining > 0) ? EXIT.unavailable : EXIT.ok;
}

function toDocument(
  { clusterId, epoch }: Layout,
  partition: number | undefined,
  run: RepairRun,
  remaining: readonly NodePair[],
  elapsedMs: number,
): object {
  const { requested, keysMoved, keysUnchanged } = run;
  return {
    clusterId,
    epoch,
    partition: partition ?? null,
    requested,
    verified: requested - run.remaining,
    remaining: run.remaining,
    keysMoved,
    keysUnchanged,
    elapsedMs,
    nodes: run.nodes.map(({ node, reason, ...progress }) => ({
      id: node.id,
      address: node.address,
      state: reason === "" ? "up" : "down",
      reason,
      requested: progress.requested,
      remaining: progress.remaining,
      keysMoved: progress.keysMoved,
      keysUnchanged: progress.keysUnchanged,
    })),
    pairsRemaining: remaining.map(pairDocument),
  };
}

function formatSummary(run: RepairRun, elapsedMs: number, isWatched: boolean): string {
  const { requested, remaining, keysMoved, keysUnchanged } = run;
  if (!isWatched) return `started repairing ${requested} pairs in the background`;
  const keys = `${formatCount(keysMoved, "key")} transferred, ${keysUnchanged} of them unchanged`;
  const proven = `${requested - remaining} of ${requested} pairs verified in sync`;
  return `${proven} after ${formatDuration(elapsedMs)}: ${keys}`;
}

function warnUnreachable(run: RepairRun): void {
  for (const { node, reason } of run.nodes) {
    if (reason === "") continue;
    printStderr(`${nodeName(node.id)} is unreachable and was not repaired: ${reason}`);
  }
}

/** Prints the unverified partitions, grouped by node, peer and reason. */
function warnRemaining(remaining: readonly NodePair[]): void {
  const groups = new Map<string, NodePair[]>();
  for (const pair of remaining) {
    const peer = nodeName(pair.peer);
    const name = `${nodeName(pair.node)} with ${peer}: ${reasonOf(pair.state, peer)}`;
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [pair]);
    else group.push(pair);
  }
  for (const [name, pairs] of groups) {
    const shown = pairs.slice(0, PARTITIONS_SHOWN).map(({ partition }) => partition);
    const more = pairs.length > shown.length ? " …" : "";
    printStderr(`${name}: ${pairs.length} remaining, partition ${shown.join(" ")}${more}`);
  }
}

function reasonOf(state: PairState, peer: string): string {
  switch (state) {
    case "down":
      return `${peer} is unreachable`;
    case "refilling":
      return "one replica is still refilling the partition";
    case "busy":
      return `${peer} is busy with other rounds`;
    case "unstable":
      return "the differing keys are being written";
    case "repaired":
      return "records were transferred and must be compared again";
    case "stuck":
      return "some rows are corrupt and no replica can repair them";
    case "unresponsive":
      return `${peer} did not respond in time`;
    case "moved":
      return "the connection or the layout changed during the round";
    case "waiting":
    case "comparing":
    case "verified":
      return "the comparison has not finished yet";
  }
}
