/**
 * Plans a layout change: computes the target owners from the operator's desired layout. The node
 * that receives the request plans it against its own current layout.
 *
 *     layout 7 of n0 n1 n2 + desired nodes n0 n1 n2 n3  ──▶  an owner table for four nodes
 *
 * An impossible or unsafe request is rejected with a reason. Planning changes nothing;
 * `change-steps.ts` turns the plan into the target of a new change, or of the one in progress.
 */
import { withLost, withTarget } from "../changes/change-steps.ts";
import { Layout } from "../layout.ts";
import { type NodeId, nodeName, nodeOf } from "../../node-id.ts";
import { nodeLayoutOf, type NodeSpec, nodesOf } from "../node-layout.ts";
import { nodesBesideIsolated } from "./isolation.ts";
import { planLayout } from "./placement.ts";
import {
  checkRegions,
  checkRegionSizes,
  inRegion,
  formatReplication,
  regionsOf,
  type Replication,
} from "../regions.ts";
import { createStrategy } from "./create-strategy.ts";
import { parseStrategy, type StrategyName, tokenCountOf } from "./strategies.ts";
import { checkZoneCrowding } from "./zones.ts";

/** The complete desired state of a cluster, as opposed to a difference from the current state. */
export interface TargetLayout extends Replication {
  readonly strategy: StrategyName;
  /** Tokens per node for token-based strategies, or undefined for the default. */
  readonly virtualNodes: number | undefined;
  /** In any order. */
  readonly nodes: readonly NodeSpec[];
  /**
   * Accepts the layout even if keys get fewer replicas than configured, or too many in one zone.
   */
  readonly isForced: boolean;
}

/** Returns the planned layout, or the reason why the target is rejected. */
export function planChange(
  from: Layout,
  target: TargetLayout,
): Layout | { readonly problem: string } {
  const { clusterId, partitionCount, epoch, removed } = from;
  const { nodes, replicas, regionReplicas, strategy, virtualNodes } = target;
  const lost = nodes.find(({ id }) => from.change?.lost.includes(id));
  if (lost !== undefined) {
    return { problem: `${lost.id} was declared lost: add it again after the change has ended` };
  }
  // This ensures that an id is never used twice, and that no two members have the same name.
  for (const { id } of nodes) {
    const expected = from.node(id)?.id ?? from.idForName(nodeName(id));
    if (id === expected) continue;
    const problem = removed.includes(id) ? "was removed" : "is not a valid member id";
    return { problem: `${id} ${problem}: the node ${nodeName(id)} has the id ${expected}` };
  }
  for (const { id, processes = 1 } of nodes) {
    const current = from.processCounts.get(id) ?? processes;
    if (processes === current) continue;
    return { problem: `the number of processes of ${id} is fixed at ${current}: replace the node` };
  }
  const unsafe =
    checkRegionChange(from, target) ??
    checkRegions(nodes, target) ??
    (target.isForced ? undefined : checkSafety(target));
  if (unsafe !== undefined) return { problem: unsafe };
  // A forced target may have fewer nodes, but its keys get these replicas once nodes are added.
  const configured = regionsOf(nodes, target).reduce((sum, region) => sum + region.replicas, 0);
  const unmet = nodes.length === 0 ? undefined : from.catalogue.checkQuorums(configured);
  if (unmet !== undefined) return { problem: `${unmet}: change the bucket's settings first` };
  if (virtualNodes !== undefined && strategy === "balanced") {
    return { problem: "virtual nodes have no effect with strategy balanced: omit them" };
  }
  const placement = createStrategy(strategy, virtualNodes);
  const spec = { epoch: epoch + 1, clusterId, replicas, regionReplicas, partitionCount, nodes };
  const planned = planLayout(placement, { ...spec, previous: from });
  if ("problem" in planned) return planned;
  const started = withTarget(from, planned);
  return "problem" in started ? started : planned;
}

/**
 * Returns the layout that sets the target and declares members lost, whether or not a change is in
 * progress. Returns `from` itself if there is nothing to do.
 */
export function stepTowards(
  from: Layout,
  target: TargetLayout,
  lost: readonly NodeId[],
): Layout | { readonly problem: string } {
  const known = [...from.removed, ...(from.change?.lost ?? [])];
  const newlyLost = lost.filter((id) => !known.includes(id));
  const staying = newlyLost.find((id) => target.nodes.some((node) => node.id === id));
  if (staying !== undefined) {
    return { problem: `${staying} cannot be declared lost: the change must remove or replace it` };
  }
  const unknown = newlyLost.find((id) => !from.processCounts.has(id));
  if (unknown !== undefined) return { problem: `${unknown} is not a member of the cluster` };
  const members = from.nodes.map(({ id }) => id).filter((id) => newlyLost.includes(nodeOf(id)));
  if (matchesTarget(from, target)) return newlyLost.length === 0 ? from : withLost(from, members);
  const planned = planChange(from, target);
  return "problem" in planned ? planned : withTarget(from, planned, members);
}

/**
 * Starts or ends the isolation of a group, and the layout change that follows from it. Returns
 * `from` itself if there is no isolation to end.
 */
export function withIsolation(
  from: Layout,
  group: string,
  isIsolated: boolean,
): Layout | { readonly problem: string } {
  let { catalogue } = from;
  const buckets = catalogue.bucketsOf(group).filter((bucket) => {
    return isIsolated ? !catalogue.isSharded(bucket) : catalogue.placementOf(bucket).isIsolated;
  });
  if (buckets.length === 0) {
    return isIsolated ? { problem: `group ${group} has no partition` } : from;
  }
  for (const bucket of buckets) catalogue = catalogue.withPlacement(bucket, { isIsolated });
  const marked = new Layout({ ...from.data, catalogue });
  const target = { ...targetLayoutOf(from), isForced: true };
  for (const { name, nodes, replicas } of isIsolated ? regionsOf(target.nodes, target) : []) {
    if (nodesBesideIsolated(nodeLayoutOf(marked), nodes, replicas) !== undefined) continue;
    const problem = `the nodes without group ${group} are too few, or are in too few zones`;
    return { problem: `${inRegion(name)}${problem}: add nodes` };
  }
  const planned = planChange(marked, target);
  return "problem" in planned ? planned : withTarget(marked, planned);
}

/** Whether the layout had its present target at the epoch from which a command was planned. */
export function hasTargetOf({ epoch, change }: Layout, baseEpoch: number): boolean {
  return baseEpoch <= epoch && baseEpoch >= (change?.id ?? epoch);
}

/**
 * Quorums within a region rely on its replicas, so a member cannot move to another region. Only a
 * cluster with at most one region can be relabeled, as a whole.
 */
function checkRegionChange(from: Layout, { nodes }: TargetLayout): string | undefined {
  const members = nodes.filter(({ id }) => from.node(id) !== undefined);
  const moved = members.find(({ id, region = "" }) => region !== from.regionOf(id));
  if (from.regions.length > 1) {
    return (
      moved && `the region of ${moved.id} is fixed at ${from.regionOf(moved.id)}: replace the node`
    );
  }
  if (members.some(({ region }) => !region) && nodes.some(({ region }) => region)) {
    return "the current members have no region: name it in the same change, as with --region eu";
  }
  if (moved === undefined) return undefined;
  const together = members.filter(({ region }) => region === moved.region);
  const isEveryNode = together.length === from.processCounts.size;
  if (isEveryNode && Object.keys(from.regionReplicas).length === 0) return undefined;
  return (
    "the current members must all stay, in one region without its own number of replicas, while " +
    "their region is named: add the nodes of other regions as new members"
  );
}

/** Returns the reason why a valid target is unsafe, or undefined if it is safe. */
export function checkSafety(target: TargetLayout): string | undefined {
  const small = checkRegionSizes(target.nodes, target);
  if (small !== undefined) {
    return `${small}: keep more nodes, lower the replica count, or force the change`;
  }
  for (const { name, nodes, replicas } of regionsOf(target.nodes, target)) {
    const crowded = checkZoneCrowding(nodes, replicas);
    if (crowded === undefined) continue;
    const remedy = "add nodes in the other zones, lower the replica count, or force the change";
    return `${inRegion(name)}${crowded}: ${remedy}`;
  }
  return undefined;
}

/** Returns the state that the layout describes, or will reach when its change completes. */
export function targetLayoutOf(layout: Layout): TargetLayout {
  const { change, nodes } = layout;
  const { replicas, regionReplicas = {}, strategy } = change ?? layout;
  const leaving = change?.leaving ?? [];
  return {
    replicas,
    ...(Object.keys(regionReplicas).length > 0 && { regionReplicas }),
    ...parseStrategy(strategy),
    nodes: nodesOf(nodes).filter(({ id }) => !leaving.includes(id)),
    isForced: false,
  };
}

/** Returns true if the layout already matches the target or is changing to it. */
export function matchesTarget(layout: Layout, target: TargetLayout): boolean {
  return canonicalForm(targetLayoutOf(layout)) === canonicalForm(target);
}

/** Excludes addresses, because a node's address can change without a layout change. */
function canonicalForm(target: TargetLayout): string {
  const { strategy, virtualNodes, nodes } = target;
  const names = nodes
    .map(({ id, weight, zone, region, processes = 1 }) =>
      [id, weight, zone, region, processes].join(" "),
    )
    .sort();
  return [formatReplication(target), strategy, tokenCountOf(strategy, virtualNodes), ...names].join(
    "\n",
  );
}
