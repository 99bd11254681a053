/**
 * `gramme layout plan`: previews a change to the current layout without applying it. It runs the
 * same planner that a node runs on `apply`.
 */
import { queryStatuses } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { matchesTarget, planChange } from "../../core/model/ring/placement/desired-layout.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { planReport, type PlanReport } from "../../core/model/ring/changes/plan-report.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  formatCount,
  print,
  printJson,
  printStderr,
  formatBytes,
  formatDuration,
  formatTable,
} from "../shared/output.ts";
import { type PlanFlags, desiredLayoutFrom, addressMismatches } from "./layout-flags.ts";
import { ClusterLayoutView } from "./layout-view.ts";
import { estimateMove, type MoveEstimate } from "../../core/node/reports/move-estimate.ts";

/** The maximum number of names listed as unable to fail. */
const NAMES_SHOWN = 5;

export async function planLayoutChange(
  client: RemoteClient,
  flags: PlanFlags,
  timeoutMs: number,
): Promise<void> {
  const view = await ClusterLayoutView.fetch(client, timeoutMs);
  const { layout, problems } = view;
  const desired = desiredLayoutFrom(layout, flags);
  for (const problem of addressMismatches(layout, flags)) printStderr(problem);
  const isNoop = matchesTarget(layout, desired);
  const planned = isNoop ? layout : planOrThrow(planChange(layout, desired));
  const statuses = await fetchStatuses(client, layout);
  const down = new Set(problems.keys());
  const sizes = await view.fetchSizes(client, timeoutMs);
  const report = planReport(layout, planned, sizes.partitions, down);
  const moves = new Map([...statuses].map(([id, { lastTransfer }]) => [id, lastTransfer]));
  const estimate = estimateMove(report, moves);
  const { epoch, clusterId } = layout;
  if (flags.json) return printJson({ clusterId, epoch, isNoop, ...report, ...estimate });
  if (isNoop) {
    return print(
      `nothing to change: cluster ${clusterId} already has this layout at epoch ${epoch}`,
    );
  }
  printReport(report, estimate);
  print("");
  print(`nothing was changed; run gramme layout apply with the same flags and --epoch ${epoch}`);
}

/** Throws the same error that a node would return for an invalid change. */
export function planOrThrow(planned: Layout | { readonly problem: string }): Layout {
  if ("problem" in planned) throw new CommandError(EXIT.usage, planned.problem);
  return planned;
}

async function fetchStatuses(
  client: RemoteClient,
  layout: Layout,
): Promise<ReadonlyMap<NodeId, NodeStatus>> {
  const statuses = new Map<NodeId, NodeStatus>();
  for (const { node, report } of await queryStatuses(layout, (id) => client.status(id))) {
    if (report !== undefined) statuses.set(node.id, report);
    else printStderr(`${node.id} is unreachable, so its data is not counted`);
  }
  return statuses;
}

function printReport(report: PlanReport, estimate: MoveEstimate): void {
  const head = ["NODE", "BEFORE", "AFTER", "GAINS", "LOSES", "TO FETCH"];
  const rows = report.nodes.map(({ id, before, after, gained, lost, incomingBytes }) => {
    return [id, `${before}`, `${after}`, `${gained}`, `${lost}`, formatBytes(incomingBytes)];
  });
  print(formatTable({ head, right: head.slice(1), rows }));
  print("");
  print(stepsTable(report));
  print("");
  const { moved, movedMin, movedBytes, maxOverMeanBefore, maxOverMeanAfter } = report;
  print(
    `moves     ${formatCount(moved, "partition")}, ${formatCount(report.movedKeys, "key")}, ` +
      `${formatBytes(movedBytes)} (minimum possible: ${movedMin})`,
  );
  const { etaMs, bytesPerSecond, isMeasured } = estimate;
  const basis = isMeasured ? ", the rate of the last transfer" : "";
  const throughput = `${formatBytes(bytesPerSecond)}/s${basis}`;
  print(`duration  about ${formatDuration(etaMs)} at ${throughput}; longer under client load`);
  print(
    `balance   ${percent(maxOverMeanBefore)} ─▶ ${percent(maxOverMeanAfter)} for the fullest node`,
  );
  for (const risk of report.risks) print(`risk      ${risk}`);
}

/** Shows which node or zone may fail at each step while every partition stays writable. */
function stepsTable({ steps }: PlanReport): string {
  const head = [
    "STEP",
    "PARTITIONS",
    "NODE THAT MAY FAIL",
    "ZONE THAT MAY FAIL",
    "REPLICAS PER ZONE",
  ];
  const rows = steps.map((risk) => {
    const { step, partitions, withoutQuorum, neededNodes, neededZones, inZoneMax } = risk;
    if (partitions === 0) return [step, "0"];
    const node =
      withoutQuorum > 0
        ? `none: ${withoutQuorum} lack a quorum`
        : formatTolerance(neededNodes, risk.nodes);
    const zone = risk.zones < 2 ? "-" : formatTolerance(neededZones, risk.zones);
    return [step, `${partitions}`, node, zone, `${inZoneMax}`];
  });
  return formatTable({ head, right: ["PARTITIONS", "REPLICAS PER ZONE"], rows });
}

function formatTolerance(needed: readonly string[], all: number): string {
  if (needed.length === 0) return "any";
  if (needed.length >= all) return "none";
  const names = needed.slice(0, NAMES_SHOWN).map((name) => name || "(no zone)");
  const more = needed.length - names.length;
  return `any except ${names.join(", ")}${more === 0 ? "" : ` and ${more} more`}`;
}

/** 100 % is exactly a fair share. */
function percent(share: number): string {
  return `${(share * 100).toFixed(0)} %`;
}
