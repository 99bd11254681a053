/**
 * The admin calls of the HTTP and gRPC gateways. They run the same methods as the native protocol
 * (`net/admin-methods.ts`). The gateways check the caller's token first.
 */
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { LayoutCommandResult } from "../../core/cluster/rebalance/admin.ts";
import {
  targetLayoutOf,
  matchesTarget,
  type TargetLayout as Goal,
  planChange,
} from "../../core/model/ring/placement/desired-layout.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeOf } from "../../core/model/node-id.ts";
import type { NodeSpec } from "../../core/model/ring/node-layout.ts";
import { replicasOfMembers } from "../../core/model/ring/regions.ts";
import { planReport } from "../../core/model/ring/changes/plan-report.ts";
import type {
  ClusterCommandResult,
  CommittedEpoch,
  DesiredLayoutInput,
  DesiredMemberInput,
  LayoutPlan,
  RemainingWork,
} from "../../core/node/reports/cluster-view.ts";
import { ClusterSizes, type SizeReports } from "../../core/node/reports/copy-progress.ts";
import { estimateMove } from "../../core/node/reports/move-estimate.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import { pendingPairCount } from "../../core/repair/anti-entropy/admin.ts";
import type { HintReport } from "../../core/dynamo/handoff/admin.ts";
import {
  type AdminMethod,
  type AdminParams,
  type AdminResult,
  checkAdminParams,
} from "../../net/admin-methods.ts";
import { validateMember } from "../../server/config/member-settings.ts";
import { SettingsError } from "../../server/config/settings-error.ts";
import { type ClusterMonitor, isMultiProcess } from "./cluster-monitor.ts";
import type { ServedNode } from "./gateway-backend.ts";

/** The node that runs an admin call, and the client that the audit log names for it. */
export interface AdminCaller {
  readonly node: ServedNode;
  readonly client: RequestClient;
}

/** Validates the parameters and runs an admin method on the gateway's node. */
export async function callAdmin<Method extends AdminMethod>(
  { node: { admin, host }, client }: AdminCaller,
  method: Method,
  params: object,
): Promise<AdminResult<Method>> {
  if (/^(hints|repair)\./.test(method) && isMultiProcess(host)) {
    throw new GrammeError("INVALID_REQUEST", "this call would reach only one process of the node", {
      remedy:
        method === "hints.list"
          ? "Use gramme hints"
          : "Use gramme hints or gramme repair, or set allNodes in an HTTP command",
    });
  }
  const valid = validParams(method, params);
  assertPartition(host.layout(), valid);
  return admin[method](valid, client);
}

/** Validates the parameters and runs an admin method on every member. */
export async function callAllNodes(
  { node: own, client, monitor }: AdminCaller & { readonly monitor: ClusterMonitor },
  method: "repair.compare" | "hints.deliver" | "hints.drop",
  params: object,
): Promise<ClusterCommandResult> {
  const valid = validParams(method, params);
  assertPartition(own.layout(), valid);
  const target = "target" in valid ? valid.target : undefined;
  let remaining = 0;
  const unreachable = new Set<string>();
  for (const { node, report } of await monitor.commandAll(method, valid, client)) {
    if (report === undefined) unreachable.add(nodeOf(node.id));
    else if ("pending" in report) remaining += pendingPairCount(report);
    else remaining += countHints(report, target);
  }
  return { remaining, unreachable: [...unreachable] };
}

/** A node would report that a partition which does not exist needs no repair. */
function assertPartition({ partitionCount }: Layout, params: object): void {
  const { partition = 0 } = params as { readonly partition?: number | undefined };
  if (partition < partitionCount) return;
  const last = partitionCount - 1;
  const problem = `there is no partition ${partition}; the partitions are 0 to ${last}`;
  throw new GrammeError("INVALID_ARGUMENT", problem);
}

function countHints({ targets }: HintReport, target: string | undefined): number {
  const counted = targets.filter((each) => target === undefined || nodeOf(each.target) === target);
  return counted.reduce((sum, { keys }) => sum + keys, 0);
}

export function validParams<Method extends AdminMethod>(
  method: Method,
  params: object,
): AdminParams<Method> {
  const checked = checkAdminParams(method, params);
  if ("problem" in checked) throw new GrammeError("INVALID_ARGUMENT", checked.problem);
  return checked.params;
}

/** The estimates of time and size come from `statuses` and `work`. */
export function planLayout(
  node: ServedNode,
  desired: DesiredLayoutInput | undefined,
  statuses: readonly NodeStatus[],
  work: SizeReports,
): LayoutPlan {
  const layout = node.layout();
  const { epoch } = layout;
  const target = toTargetLayout(layout, desired);
  const isNoop = matchesTarget(layout, target);
  const planned = isNoop ? layout : planChange(layout, target);
  if ("problem" in planned) throw invalidRequest(planned.problem);
  const report = planReport(layout, planned, new ClusterSizes(layout, work).partitions);
  const { nodes, moved, movedMin, movedBytes, risks } = report;
  const { etaMs } = estimateMove(
    report,
    new Map(statuses.map(({ id, lastTransfer }) => [id, lastTransfer])),
  );
  return {
    epoch,
    isNoop,
    members: [...nodes],
    moved,
    movedMin,
    movedBytes,
    etaMs,
    risks: [...risks],
  };
}

export async function applyLayout(
  caller: AdminCaller,
  desired: DesiredLayoutInput | undefined,
  baseEpoch: number,
): Promise<CommittedEpoch> {
  const target = toTargetLayout(caller.node.layout(), desired);
  return committedEpoch(await callAdmin(caller, "layout.change", { baseEpoch, target }));
}

/** Pauses, resumes or reverts the layout change in progress. */
export async function controlLayoutChange(
  caller: AdminCaller,
  action: "pause" | "resume" | "revert",
  params: { readonly changeId?: number | undefined } = {},
): Promise<CommittedEpoch> {
  return committedEpoch(await callAdmin(caller, `layout.${action}`, params));
}

/**
 * Starts a repair and returns the number of pairs that are not verified yet. A pair is one
 * partition of this node compared with one other replica.
 */
export async function startRepair(
  caller: AdminCaller,
  partition: number | undefined,
): Promise<RemainingWork> {
  return { remaining: pendingPairCount(await callAdmin(caller, "repair.compare", { partition })) };
}

function committedEpoch(result: LayoutCommandResult): CommittedEpoch {
  if (result.kind === "agreed") return { epoch: result.epoch };
  throw toError(result);
}

function toError(response: Exclude<LayoutCommandResult, { kind: "agreed" }>): GrammeError {
  const remedy =
    "Check the layout to see whether it was committed, and repeat the request if it was not";
  switch (response.kind) {
    case "rejected":
      return invalidRequest(response.problem);
    case "outdated": {
      const problem = `the layout is now at epoch ${response.epoch}, so the change was not applied`;
      return new GrammeError("CONFLICT", problem, {
        remedy: "Plan the change again and apply it with the new epoch",
      });
    }
    case "unavailable": {
      const { needed, got } = response;
      const problem = `the layout change needs ${needed} voters, but only ${got} are reachable`;
      return new GrammeError("QUORUM_NOT_MET", problem, {
        needed,
        got,
        retryable: true,
        remedy: "Restart or reconnect the unavailable members, then retry",
      });
    }
    default:
      return new GrammeError(
        "OUTCOME_UNKNOWN",
        "the layout change was proposed but not confirmed, so it may have been committed",
        {
          remedy,
        },
      );
  }
}

/** Builds the target from the input. Omitted member fields keep their current values. */
function toTargetLayout(layout: Layout, desired: DesiredLayoutInput | undefined): Goal {
  if (desired === undefined || desired.members.length === 0) {
    throw invalidRequest("desired.members must list every member of the new layout");
  }
  const before = targetLayoutOf(layout);
  const known = new Map<string, NodeSpec>(before.nodes.map((node) => [node.id, node]));
  try {
    const nodes = desired.members.map((member, index) => {
      return toLayoutNode(`members[${index}].`, member, known.get(member.id));
    });
    const counts = {
      ...replicasOfMembers(nodes, before.regionReplicas),
      ...desired.regionReplicas,
    };
    return {
      ...before,
      nodes,
      regionReplicas: Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0)),
      replicas: desired.replicas || before.replicas,
      isForced: desired.isForced ?? false,
    };
  } catch (error) {
    if (!(error instanceof SettingsError)) throw error;
    throw new GrammeError("INVALID_ARGUMENT", error.message, { remedy: error.remedy });
  }
}

/** Existing members advertise their own address, so only a new member needs one in the input. */
function toLayoutNode(
  path: string,
  member: DesiredMemberInput,
  known: NodeSpec | undefined,
): NodeSpec {
  const { id, weight, zone = known?.zone ?? "", processes = known?.processes ?? 1 } = member;
  const region = member.region || known?.region;
  const desired = {
    id,
    weight: weight || (known?.weight ?? 1),
    zone,
    processes,
    ...(region && { region }),
  };
  if (known !== undefined) return { ...validateMember(path, desired), address: known.address };
  return validateMember(path, { ...desired, address: member.address ?? "" });
}

function invalidRequest(problem: string): GrammeError {
  return new GrammeError("INVALID_REQUEST", problem);
}
