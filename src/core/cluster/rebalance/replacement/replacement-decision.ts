/**
 * Decides whether the cluster replaces a silent node, as a pure function of the layout and of the
 * members' reports. The result is the next layout, or the reason to wait. See
 * docs/internals/rebalancing.md.
 *
 * The rules that need no report come before the countdown, so that an operator learns at once of a
 * replacement that will not happen.
 */
import { formatCount } from "../../../base/format-count.ts";
import { withReplaced } from "../../../model/ring/changes/change-steps.ts";
import { stepTowards, targetLayoutOf } from "../../../model/ring/placement/desired-layout.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import { formatNames, type NodeId, nodeName, nodeOf } from "../../../model/node-id.ts";
import type { NodeSpec } from "../../../model/ring/node-layout.ts";
import { ownReplicas } from "../../../model/ring/regions.ts";
import { zonesOf } from "../../../model/ring/placement/zones.ts";
import type { Standby } from "../admin.ts";
import type { SurveyReport } from "../messages.ts";

export interface ReplacementView {
  /** The replacement time. */
  readonly afterMs: number;
  /** For how long the deciding member has reached no process of each silent node. */
  readonly silentMs: ReadonlyMap<NodeId, number>;
  /** The responses to the latest survey, by member. There are none early in the countdown. */
  readonly reports: ReadonlyMap<NodeId, SurveyReport>;
  readonly standbys: readonly Standby[];
}

/** The node may have the last copy of a write, because of what has happened to `nodes`. */
export interface RemovalWait {
  readonly kind: "only-copy" | "sloppy";
  readonly nodes: readonly NodeId[];
}

export type ReplacementWait =
  | RemovalWait
  | { readonly kind: "countdown"; readonly leftMs: number; readonly standby: string | undefined }
  | { readonly kind: "suspended" | "paused" | "too-few-nodes" | "zones" | "no-majority" }
  | {
      readonly kind: "outage" | "reachable" | "no-quorum" | "no-space";
      /** The other nodes that the reason is about. */
      readonly nodes: readonly NodeId[];
    }
  | { readonly kind: "rejected"; readonly problem: string };

export type ReplacementDecision =
  | ReplacementWait
  | { readonly kind: "replace"; readonly next: Layout; readonly standby: string | undefined };

/** Received rows need more than their own size, for the engine's overhead and for new writes. */
const SPACE_FACTOR = 1.5;

/** `dead` must be a silent node of the layout's target. */
export function decideReplacement(
  layout: Layout,
  dead: NodeId,
  view: ReplacementView,
): ReplacementDecision {
  if (layout.replacement.isSuspended) return { kind: "suspended" };
  if (layout.change?.isPaused === true) return { kind: "paused" };
  const isSilent = (id: NodeId): boolean => view.silentMs.has(nodeOf(id));
  if (isOutage(layout, layout.regionOf(dead), isSilent)) {
    return { kind: "outage", nodes: [...view.silentMs.keys()] };
  }
  let wait: ReplacementWait | undefined;
  for (const standby of [...standbysFor(layout, dead, view), undefined]) {
    const decision =
      checkPlacement(layout, dead, isSilent, standby) ??
      checkQuorums(layout, dead, (id) => !isSilent(id)) ??
      checkAgreement(layout, dead, view, standby) ??
      checkWrites(layout, dead, view) ??
      plan(layout, dead, view, standby);
    if (decision.kind === "replace" || decision.kind === "countdown") return decision;
    wait ??= decision;
  }
  return wait!;
}

/** Returns the standbys that may take the place of the node, with those of its zone first. */
export function standbysFor(layout: Layout, dead: NodeId, view: ReplacementView): Standby[] {
  const { zone, region } = layout.node(dead)!;
  const distance = ({ node }: Standby): number => Number(node.zone !== zone);
  return view.standbys
    .filter(({ node }) => node.region === region && layout.nodeNamed(node.id) === undefined)
    .sort((one, other) => distance(one) - distance(other));
}

/** Whether several nodes of a region are silent, and they are more than a third of it. */
export function isOutage(
  layout: Layout,
  region: string,
  isSilent: (node: NodeId) => boolean,
): boolean {
  const nodes = expectedNodes(layout, isSilent).filter((id) => layout.regionOf(id) === region);
  return nodes.filter(isSilent).length > Math.max(1, nodes.length / 3);
}

/** Returns all nodes except the silent ones that are leaving. */
function expectedNodes(layout: Layout, isSilent: (node: NodeId) => boolean): readonly NodeId[] {
  const leaving = layout.change?.leaving ?? [];
  return [...layout.processCounts.keys()].filter((id) => !(leaving.includes(id) && isSilent(id)));
}

/** Other silent nodes do not count as remaining, because they can receive no partition. */
function checkPlacement(
  layout: Layout,
  dead: NodeId,
  isSilent: (node: NodeId) => boolean,
  standby: Standby | undefined,
): ReplacementWait | undefined {
  const target = targetLayoutOf(layout);
  const region = layout.regionOf(dead);
  const replicas = ownReplicas(target, region) ?? target.replicas;
  const before = target.nodes.filter(({ id }) => layout.regionOf(id) === region);
  const after = [...before.filter(({ id }) => !isSilent(id)), ...(standby ? [standby.node] : [])];
  if (after.length < replicas) return { kind: "too-few-nodes" };
  const isCrowded = zonesOf(after, replicas).limit > zonesOf(before, replicas).limit;
  return isCrowded ? { kind: "zones" } : undefined;
}

/** Each partition of the node needs a majority of its owners, and of those in the node's region. */
function checkQuorums(
  layout: Layout,
  dead: NodeId,
  counts: (member: NodeId, partition: number) => boolean,
): ReplacementWait | undefined {
  const missing = new Set<NodeId>();
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const { owners, all } = layout.holders(partition);
    if (!all.some((id) => nodeOf(id) === dead)) continue;
    for (const set of [owners, layout.localOwners(partition, layout.regionOf(dead))]) {
      const lacking = set.filter((id) => !counts(id, partition));
      if (2 * lacking.length >= set.length) for (const id of lacking) missing.add(nodeOf(id));
    }
  }
  return missing.size === 0 ? undefined : { kind: "no-quorum", nodes: [...missing].sort() };
}

/** A majority of the nodes must have missed the node for the whole time, and none may reach it. */
function checkAgreement(
  layout: Layout,
  dead: NodeId,
  { afterMs, silentMs, reports }: ReplacementView,
  standby: Standby | undefined,
): ReplacementWait | undefined {
  const countdown = (ms: number): ReplacementWait => {
    return { kind: "countdown", leftMs: Math.max(0, afterMs - ms), standby: standby?.node.id };
  };
  const isSilent = (id: NodeId): boolean => silentMs.has(id);
  if (layout.voters.some((set) => 2 * set.filter(isSilent).length >= set.length)) {
    return { kind: "no-majority" };
  }
  if (reports.size === 0) return countdown(silentMs.get(dead)!);
  const silenceAt = (id: NodeId): number | undefined =>
    reports.get(id)?.silent.find(({ node }) => node === dead)?.ms;
  const reaching = [...reports.keys()].filter((id) => silenceAt(id) === undefined);
  if (reaching.length > 0) return { kind: "reachable", nodes: reaching };
  const nodes = expectedNodes(layout, isSilent);
  const longestFirst = nodes.flatMap((id) => silenceAt(id) ?? []).sort((one, other) => other - one);
  const agreedMs = longestFirst[Math.floor(nodes.length / 2)];
  if (agreedMs === undefined) return { kind: "no-majority" };
  return agreedMs < afterMs ? countdown(agreedMs) : undefined;
}

/**
 * Waits if a write that a strict quorum has acknowledged may be on silent nodes only. A sloppy
 * quorum delays only the removal (see `checkRemoval`), so that the other replicas are restored.
 */
function checkWrites(
  layout: Layout,
  dead: NodeId,
  { reports }: ReplacementView,
): ReplacementWait | undefined {
  const intact = new Map(
    [...reports].map(([id, report]) => [id, new Set(report.intact.map((each) => each.partition))]),
  );
  const wait = checkQuorums(layout, dead, (id, each) => intact.get(id)?.has(each) === true);
  if (wait !== undefined) return wait;
  const nodes = [...reports.keys()].filter((id) =>
    reports.get(id)!.skipped.some((member) => nodeOf(member) === dead),
  );
  return nodes.length > 0 ? { kind: "only-copy", nodes } : undefined;
}

/** Returns the members that leave because the cluster replaces them, unless they are lost. */
export function replacedMembers(layout: Layout): readonly NodeId[] {
  const { leaving = [], lost = [] } = layout.change ?? {};
  return leaving.filter((id) => layout.replacedNode(id) !== undefined && !lost.includes(id));
}

/**
 * Returns why a replaced member that is still silent must not be removed after its transfers. Until
 * its removal, it can return and hand over its rows and hints.
 *
 * Any other silent node is a reason. The two may have formed a sloppy quorum while they were cut
 * off, and no setting rules that out, because a request can choose such a quorum.
 */
export function checkRemoval(
  layout: Layout,
  dead: NodeId,
  isUp: (member: NodeId) => boolean,
  skippedBy: (member: NodeId) => readonly NodeId[],
): RemovalWait | undefined {
  const members = layout.nodes.map(({ id }) => id);
  const nodes = members.filter((id) => isUp(id) && skippedBy(id).includes(dead));
  if (nodes.length > 0) return { kind: "only-copy", nodes };
  const silent = new Set(members.filter((id) => !isUp(id)).map(nodeOf));
  return silent.size > 1 ? { kind: "sloppy", nodes: [...silent] } : undefined;
}

function plan(
  layout: Layout,
  dead: NodeId,
  view: ReplacementView,
  standby: Standby | undefined,
): ReplacementDecision {
  const target = targetLayoutOf(layout);
  const nodes: NodeSpec[] = target.nodes.filter(({ id }) => id !== dead);
  if (standby !== undefined) nodes.push({ ...standby.node, id: layout.idForName(standby.node.id) });
  // Forcing keeps what an operator has forced before. `checkPlacement` allows nothing worse.
  const amended = stepTowards(layout, { ...target, nodes, isForced: true }, []);
  if ("problem" in amended) return { kind: "rejected", problem: amended.problem };
  const full = lackingSpace(layout, amended, view, standby);
  if (full.length > 0) return { kind: "no-space", nodes: full };
  const next = withReplaced(amended, [dead]);
  return { kind: "replace", next, standby: standby?.node.id };
}

/** Returns the members that have not reported enough space for the partitions that they gain. */
function lackingSpace(
  layout: Layout,
  next: Layout,
  { reports, silentMs }: ReplacementView,
  standby: Standby | undefined,
): readonly NodeId[] {
  const sizes = new Map<number, number>();
  for (const { partition, bytes } of [...reports.values()].flatMap(({ intact }) => intact)) {
    sizes.set(partition, Math.max(bytes, sizes.get(partition) ?? 0));
  }
  const incoming = new Map<NodeId, number>();
  for (const [partition, bytes] of sizes) {
    for (const id of partition < layout.partitionCount ? next.nextOwners(partition) : []) {
      if (!layout.isOwner(id, partition)) incoming.set(id, (incoming.get(id) ?? 0) + bytes);
    }
  }
  return [...incoming.keys()].sort().filter((id) => {
    const report = layout.node(id) === undefined ? standby : reports.get(id);
    return (
      !silentMs.has(nodeOf(id)) && SPACE_FACTOR * incoming.get(id)! >= (report?.freeBytes ?? 0)
    );
  });
}

/** Returns one sentence for the operator. It changes at most once per minute. */
export function describeReplacement(dead: NodeId, wait: ReplacementWait): string {
  const name = nodeName(dead);
  if (wait.kind !== "countdown") {
    return `The cluster does not replace ${name}, because ${reasonOf(wait)}.`;
  }
  const minutes = formatCount(Math.max(1, Math.ceil(wait.leftMs / 60_000)), "minute");
  const by = wait.standby === undefined ? "the remaining nodes" : `the standby ${wait.standby}`;
  return `Unless ${name} returns, it is replaced by ${by} within ${minutes}.`;
}

export function describeRemoval(dead: NodeId, wait: RemovalWait): string {
  return `The cluster does not remove ${nodeName(dead)}, because ${reasonOf(wait)}.`;
}

function reasonOf(wait: Exclude<ReplacementWait, { kind: "countdown" }>): string {
  const names = "nodes" in wait ? formatNames(wait.nodes) : "";
  switch (wait.kind) {
    case "suspended":
      return "replacements are suspended until gramme layout maintenance off";
    case "paused":
      return "the layout change is paused until gramme layout resume";
    case "outage":
      return `${names} are silent together, which is more likely an outage`;
    case "too-few-nodes":
      return "too few nodes would remain without a standby";
    case "zones":
      return "one zone would hold more replicas of a key without a standby in the node's zone";
    case "no-majority":
      return "no majority of the nodes and of the layout voters can agree on it";
    case "reachable":
      return `${names} can still reach it`;
    case "no-quorum":
      return `some of its partitions have no quorum of intact replicas without ${names}`;
    case "only-copy":
      return `it may have the only copy of writes that ${names} lost`;
    case "sloppy":
      return `${names} may have the only copies of writes with a sloppy quorum`;
    case "no-space":
      return `its partitions may not fit on ${names}`;
    case "rejected":
      return wait.problem;
  }
}
