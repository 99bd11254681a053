/**
 * The current layout of a cluster, and the output of `gramme layout show`. All nodes are queried in
 * parallel with a timeout, and the highest epoch wins.
 *
 *     n0  epoch 41, leads the change: n3 is receiving 8 partitions
 *     n1  epoch 40
 *     n3  does not respond
 */
import { setTimeout as sleep } from "node:timers/promises";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type {
  LayoutTransfer,
  LayoutReport,
  LayoutWait,
} from "../../core/cluster/rebalance/admin.ts";
import {
  countStages,
  formatWait,
  isBlocking,
} from "../../core/cluster/rebalance/change-progress.ts";
import { balanceOf } from "../../core/model/ring/placement/balance.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeName, nodeOf } from "../../core/model/node-id.ts";
import { nodeLayoutOf } from "../../core/model/ring/node-layout.ts";
import { adviseRemoval } from "../../core/node/reports/removal-advice.ts";
import { describeReplicas } from "../../core/model/ring/regions.ts";
import { resolveStrategy } from "../../core/model/ring/placement/strategies.ts";
import type { CopyProgress } from "../../core/node/reports/cluster-view.ts";
import { ClusterSizes } from "../../core/node/reports/copy-progress.ts";
import type { WorkReport } from "../../core/node/reports/status.ts";
import { unavailable } from "../../core/retry/call-outcome.ts";
import {
  colorize,
  formatBytes,
  formatCount,
  formatDuration,
  print,
  printJson,
  printStderr,
  formatTable,
} from "../shared/output.ts";

const LAYOUT_TIMEOUT_MS = 1_000;
const POLL_INTERVAL_MS = 10;
const PAUSED = "no data moves until you run gramme layout resume or gramme layout revert";

export class ClusterLayoutView {
  readonly layout: Layout;
  /** The same layout with whole nodes in place of their processes, for display. */
  readonly nodeLayout: Layout;
  /** The reports of the nodes that responded. */
  readonly reports: ReadonlyMap<NodeId, LayoutReport>;
  /** The reason why each other node did not respond. */
  readonly problems: ReadonlyMap<NodeId, string>;
  #progress: CopyProgress | undefined = undefined;

  private constructor(
    layout: Layout,
    reports: ReadonlyMap<NodeId, LayoutReport>,
    problems: ReadonlyMap<NodeId, string>,
  ) {
    this.layout = layout;
    this.nodeLayout = nodeLayoutOf(layout);
    this.reports = reports;
    this.problems = problems;
  }

  static async fetch(client: RemoteClient, timeoutMs: number): Promise<ClusterLayoutView> {
    const reports = new Map<NodeId, LayoutReport>();
    const problems = new Map<NodeId, string>();
    const replies = await queryAllNodes<LayoutReport>(client.layout().nodes, async (id) => {
      const response = await client.admin(id, "layout.status", {}, timeoutMs);
      return "problem" in response ? unavailable(response.problem) : response;
    });
    for (const { node, report, reason } of replies) {
      if (report === undefined) problems.set(nodeOf(node.id), reason);
      else reports.set(node.id, report);
    }
    const epoch = Math.max(0, ...[...reports.values()].map((report) => report.epoch));
    // If a node has a newer layout, it is already being sent to this client.
    const endsAt = performance.now() + LAYOUT_TIMEOUT_MS;
    while (client.layout().epoch < epoch && performance.now() < endsAt) {
      await sleep(POLL_INTERVAL_MS);
    }
    const view = new ClusterLayoutView(client.layout(), reports, problems);
    if (view.layout.change === undefined) return view;
    view.#progress = (await view.fetchSizes(client, timeoutMs)).changeProgress();
    return view;
  }

  /** Queries only the members that have responded, so that no timeout is repeated. */
  async fetchSizes(client: RemoteClient, timeoutMs: number): Promise<ClusterSizes> {
    const members = this.layout.nodes.filter(({ id }) => this.reports.has(id));
    const replies = await queryAllNodes<WorkReport>(members, (id) =>
      client.admin(id, "work.status", {}, timeoutMs),
    );
    const work = replies.flatMap(({ node, report }) =>
      report ? [[node.id, report] as const] : [],
    );
    return new ClusterSizes(this.layout, new Map(work));
  }

  /** The conditions that block the change in progress, as reported by its leader. */
  get waits(): readonly LayoutWait[] {
    return [...this.reports.values()].flatMap(({ waits }) => waits);
  }

  /** The same conditions as text, or a note that the change is paused. */
  get waitReasons(): readonly string[] {
    if (this.layout.change?.isPaused === true) return [PAUSED];
    const reasons = this.waits.map((wait) => formatWait(wait, this.downVoters));
    return this.isBlocked && this.problems.size > 0 ? [...reasons, this.removalRemedy] : reasons;
  }

  /** Explains how to continue without the members that did not respond. */
  get removalRemedy(): string {
    const down = [...this.layout.processCounts.keys()].filter((id) => this.problems.has(id));
    if (down.length === 0) return "see gramme status";
    const kept = this.waits.filter(({ reason }) => reason === "only-copy").map(({ node }) => node);
    const { text } = adviseRemoval(this.layout, down, kept);
    return text.replace("If", "if").slice(0, -1);
  }

  /** Whether the change is paused or needs a node that is down, so that its end is unknown. */
  get isBlocked(): boolean {
    if (this.layout.change?.isPaused === true) return true;
    return this.waits.some(isBlocking);
  }

  /** The voters that did not respond. */
  get downVoters(): readonly NodeId[] {
    return [...new Set(this.layout.voters.flat())].filter((id) => this.problems.has(id));
  }

  get transfers(): readonly (LayoutTransfer & { readonly node: NodeId })[] {
    return [...this.reports].flatMap(([node, { transfers }]) =>
      transfers.map((fill) => ({ node, ...fill })),
    );
  }

  /** Undefined unless a change is in progress. */
  get progress(): CopyProgress | undefined {
    return this.#progress && { ...this.#progress, ...(this.isBlocked && { etaMs: null }) };
  }

  get changeDocument(): object | null {
    const { change } = this.nodeLayout;
    if (change === undefined) return null;
    const { strategy, replicas, regionReplicas, leaving, lost, isPaused } = change;
    const stages = countStages(this.layout);
    return {
      id: change.id,
      ...resolveStrategy(strategy),
      replicas,
      regionReplicas,
      leaving,
      lost,
      isPaused,
      ...stages,
      ...this.progress,
      waits: this.waits,
      transfers: this.transfers,
    };
  }
}

export function formatCopied({ copied, total, etaMs }: CopyProgress): string {
  const bytes = `${formatBytes(copied.bytes)} of ${formatBytes(total.bytes)}`;
  const eta = etaMs === null ? "" : `, ${formatDuration(Math.max(1_000, etaMs))} left`;
  return `copied ${bytes} and ${copied.keys} of ${formatCount(total.keys, "key")}${eta}`;
}

/** Describes the progress of a change, as a clause that can follow "cluster X is". */
export function formatChange(layout: Layout, progress?: CopyProgress): string {
  const { change, nodes } = nodeLayoutOf(layout);
  const leaving = change?.leaving ?? [];
  const members = nodes.length - leaving.length;
  const phase = change?.isPaused === true ? "paused while changing" : "changing";
  const end = `${phase} to ${formatCount(members, "node")}`;
  const out = leaving.length === 0 ? "" : `, removing ${leaving.map(nodeName).join(", ")}`;
  return `${end}${out}${progress === undefined ? "" : `: ${formatCopied(progress)}`}`;
}

/** `gramme layout show`: prints the members, their partitions and any change in progress. */

export async function printLayout(
  client: RemoteClient,
  isJson: boolean,
  timeoutMs: number,
): Promise<void> {
  const view = await ClusterLayoutView.fetch(client, timeoutMs);
  if (isJson) return printJson(layoutDocument(view));
  const { clusterId, epoch, partitionCount, strategy, nodes, change } = view.nodeLayout;
  print(
    `cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ` +
      `${formatCount(nodes.length, "node")}, ${describeReplicas(view.layout)}, ` +
      `${formatCount(partitionCount, "partition")} (${strategy})`,
  );
  print("");
  print(membersTable(view));
  warnUnreachable(view);
  if (view.layout.replacement.isSuspended) {
    printStderr("no dead node is replaced until you run gramme layout maintenance off");
  }
  if (change === undefined) return;
  printStderr(formatChange(view.layout, view.progress));
  for (const reason of view.waitReasons) printStderr(reason);
  if (change.lost.length > 0) return;
  printStderr(`to undo this change, run gramme layout revert --change ${change.id}`);
}

/** The `--json` fields shared by all layout subcommands except `plan`. */
export function layoutDocument(view: ClusterLayoutView): object {
  const { nodeLayout: layout, problems } = view;
  const { clusterId, epoch, replicas, strategy, partitionCount, voters, removed } = layout;
  const { perNode, maxOverMean } = balanceOf(layout);
  const leaving = layout.change?.leaving ?? [];
  const nodes = layout.nodes.map(({ id, address, region = "", zone, weight }) => {
    const { partitions, coordinated } = perNode.get(id)!;
    const reason = problems.get(id) ?? "";
    const state = reason === "" ? "up" : "down";
    const owned = { partitions, partitionsNext: countNextPartitions(layout, id), coordinated };
    const isLeaving = leaving.includes(id);
    return { id, address, region, zone, weight, state, reason, ...owned, isLeaving };
  });
  const placement = resolveStrategy(strategy);
  const head = {
    clusterId,
    epoch,
    replicas,
    regionReplicas: layout.regionReplicas,
    ...placement,
    partitions: partitionCount,
  };
  const change = view.changeDocument;
  return { ...head, maxOverMean, nodes, voters: [...new Set(voters.flat())], removed, change };
}

function membersTable({
  nodeLayout: layout,
  layout: { processCounts },
  problems,
}: ClusterLayoutView): string {
  const { nodes, voters, change } = layout;
  const { perNode } = balanceOf(layout);
  const isVoter = new Set(voters.flat());
  const head = [
    "NODE",
    "ADDRESS",
    ...regionCell(layout),
    "ZONE",
    "WEIGHT",
    "OWNS",
    "COORDINATES",
    "VOTER",
    "STATE",
  ];
  const rows = nodes.map(({ id, address, zone, weight }) => {
    const { partitions, coordinated } = perNode.get(id)!;
    const next = countNextPartitions(layout, id);
    const owns = change === undefined ? `${partitions}` : `${partitions}, then ${next}`;
    const isLeaving = change?.leaving.includes(id) === true;
    const up = isLeaving ? colorize("yellow", "leaving") : colorize("green", "up");
    const state = problems.has(id) ? colorize("red", "down") : up;
    const votes = isVoter.has(id) ? "yes" : "-";
    const at = processCounts.get(id) === 1 ? address : `${address}/${processCounts.get(id)}`;
    return [
      id,
      at,
      ...regionCell(layout, id),
      zone || "-",
      `${weight}`,
      owns,
      `${coordinated}`,
      votes,
      state,
    ];
  });
  return formatTable({ head, right: ["WEIGHT", "OWNS", "COORDINATES"], rows });
}

/** Returns the REGION cell of a node, or of the table's head. It is omitted without regions. */
export function regionCell(layout: Layout, id?: string): readonly string[] {
  if (layout.regions.length === 0) return [];
  return [id === undefined ? "REGION" : layout.regionOf(id as NodeId)];
}

function countNextPartitions(layout: Layout, id: string): number {
  let count = 0;
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    if (layout.nextOwners(partition).some((owner) => owner === id)) count++;
  }
  return count;
}

function warnUnreachable({ problems }: ClusterLayoutView): void {
  for (const [id, reason] of problems) printStderr(`${nodeName(id)} is unreachable: ${reason}`);
}
