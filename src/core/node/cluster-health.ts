/**
 * Judges the health of a cluster from the status of its members. `gramme status`, the summary and
 * the console all use this function.
 */
import { formatCount } from "../base/format-count.ts";
import type { Layout } from "../model/ring/layout.ts";
import { type NodeId, nodeName } from "../model/ring/node-id.ts";
import { ownReplicas } from "../model/ring/regions.ts";
import type { ClusterVerdict, MemberCondition, RegionOverview } from "./cluster-view.ts";
import type { NodeStatus, PeerStatus } from "./status.ts";

/** The part of a member's status that the verdict depends on. */
export type MemberSignals = Pick<
  NodeStatus,
  | "id"
  | "state"
  | "quorum"
  | "hints"
  | "blockedHints"
  | "regionLag"
  | "refillingPartitions"
  | "isRecoveringLogs"
  | "certificateExpiresAt"
> & {
  readonly peers: readonly Pick<PeerStatus, "id" | "state" | "lastSeenMs">[];
  readonly memory: Pick<NodeStatus["memory"], "rowBytes" | "rowBytesMax">;
  readonly load: {
    readonly disk: Pick<NodeStatus["load"]["disk"], "isDegraded">;
    readonly shares: readonly { readonly writeStall: number }[];
  };
};

type Link = readonly [string, string];

export interface ClusterHealth {
  readonly verdict: ClusterVerdict;
  readonly quorum: number;
  readonly unavailablePartitions: readonly number[];
  readonly regions: readonly RegionOverview[];
  /** In the order of the layout's nodes. */
  readonly members: readonly {
    readonly id: string;
    readonly state: MemberCondition;
    readonly lastSeenMs: number | null;
  }[];
  /** Pairs of running nodes in which at least one reports no connection to the other. */
  readonly linksDown: readonly Link[];
}

const NAMES_MAX = 5;
/** A slow replica causes hints in normal operation, so a node may be delivering this many. */
const ROUTINE_HINTS_MAX = 100;

/**
 * `responses` holds the members that responded. No other member counts as usable. `isoTime` is the
 * current time in ISO 8601 format.
 */
export function assessCluster(
  layout: Layout,
  responses: readonly MemberSignals[],
  isoTime: string,
): ClusterHealth {
  const byId = new Map(responses.map((member) => [member.id, member]));
  const lastSeen = new Map<string, number>();
  const connected = new Set<string>();
  for (const { peers } of responses) {
    for (const { id, state, lastSeenMs } of peers) {
      if (byId.has(id)) continue;
      if (state === "connected") connected.add(id);
      if (lastSeenMs !== null) lastSeen.set(id, Math.min(lastSeenMs, lastSeen.get(id) ?? Infinity));
    }
  }
  const members = layout.nodes.map(({ id }): ClusterHealth["members"][number] => {
    const member = byId.get(id);
    if (member !== undefined) return { id, state: conditionOf(member), lastSeenMs: 0 };
    const state = connected.has(id) ? "unreachable" : "down";
    return { id, state, lastSeenMs: lastSeen.get(id) ?? null };
  });
  const running = responses.filter(({ state }) => state === "running");
  const missing = missingLinks(running);
  const linksDown = [...missing].flatMap(([id, peers]) =>
    [...peers].filter((peer) => id < peer).map((peer): Link => [id, peer]),
  );
  const quorum = Math.max(1, ...responses.map((member) => member.quorum));
  const unavailablePartitions = findUnavailable(layout, quorum, running, missing);
  const regions = layout.regions.map((name) => describeRegion(layout, name, running, missing));
  const established = regions.length < 2 ? [] : regions.filter(({ name }) => stays(layout, name));
  const reasons = [
    ...regionReasons(established, unavailablePartitions.length > 0),
    ...memberReasons(members),
    ...linkReasons(layout, missing, linksDown),
    ...faultReasons(running, isoTime),
    ...hintReasons(running),
  ];
  // Clients leave a region that is down as a whole, so only a partial failure affects requests.
  const local = established.map((each) => (each.nodesUp > 0 ? each.partitionsWithoutQuorum : 0));
  const unavailable = Math.max(unavailablePartitions.length, ...local);
  const verdict = verdictOf(layout, unavailable, reasons);
  return { verdict, quorum, unavailablePartitions, regions, members, linksDown };
}

function describeRegion(
  layout: Layout,
  name: string,
  running: readonly MemberSignals[],
  missing: ReadonlyMap<string, ReadonlySet<string>>,
): RegionOverview {
  const lags = running.flatMap((each) => each.regionLag.filter(({ region }) => region === name));
  return {
    name,
    replicas: ownReplicas(layout, name) ?? layout.replicas,
    nodes: layout.nodes.filter(({ region }) => region === name).length,
    nodesUp: running.filter(({ id }) => layout.regionOf(id as NodeId) === name).length,
    partitionsWithoutQuorum: findUnavailable(layout, name, running, missing).length,
    lagMs: lags.length === 0 ? null : Math.max(...lags.map(({ lagMs }) => lagMs)),
  };
}

/** A region that is joining or leaving lacks some partitions, which is not a failure. */
function stays({ nodes, change }: Layout, name: string): boolean {
  const members = nodes.filter(({ region }) => region === name);
  const sides = [change?.joining ?? [], change?.leaving ?? []];
  return sides.every((side) => members.some(({ id }) => !side.includes(id)));
}

/** Lists the first few nodes by name, as in "n0, n1 and n2". */
export function formatNames(ids: readonly string[]): string {
  const all = [...new Set(ids.map(nodeName))];
  const names = all.slice(0, NAMES_MAX);
  const last = all.length > NAMES_MAX ? `${all.length - NAMES_MAX} more` : (names.pop() ?? "");
  return names.length === 0 ? last : `${names.join(", ")} and ${last}`;
}

function conditionOf({ state, refillingPartitions }: MemberSignals): MemberCondition {
  if (state === "running") return refillingPartitions.length > 0 ? "refilling" : "up";
  return state === "waiting" ? "waiting" : "stopping";
}

/** Maps each running node to the running nodes that it has no connection with. */
function missingLinks(running: readonly MemberSignals[]): ReadonlyMap<string, ReadonlySet<string>> {
  const missing = new Map(running.map(({ id }) => [id, new Set<string>()]));
  for (const { id, peers } of running) {
    for (const peer of peers) {
      if (peer.state === "connected" || !missing.has(peer.id)) continue;
      missing.get(id)!.add(peer.id);
      missing.get(peer.id)!.add(id);
    }
  }
  return missing;
}

function isFull({ memory }: MemberSignals): boolean {
  return memory.rowBytes >= memory.rowBytesMax;
}

/**
 * A partition is available if one of its replicas reaches a quorum of replicas that have it, and a
 * quorum that accepts writes. While it moves, writes also need a quorum of its co-owners.
 * `needed` is the size of a quorum, or the name of a region to require a majority in it.
 */
function findUnavailable(
  layout: Layout,
  needed: number | string,
  running: readonly MemberSignals[],
  missing: ReadonlyMap<string, ReadonlySet<string>>,
): readonly number[] {
  const lacks = new Map(running.map((each) => [each.id, new Set(each.refillingPartitions)]));
  const writable = new Set(running.filter((each) => !isFull(each)).map(({ id }) => id));
  const acceptsWrites = (id: string): boolean => writable.has(id);
  const unavailable: number[] = [];
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const holders = layout.holders(partition);
    const isLocal = typeof needed === "string";
    const counts = (id: NodeId): boolean => !isLocal || layout.regionOf(id) === needed;
    const [owners, coOwners] = [holders.owners.filter(counts), holders.coOwners.filter(counts)];
    const quorum = isLocal ? (owners.length >> 1) + 1 : needed;
    const readers = owners.filter((id) => lacks.get(id)?.has(partition) === false);
    const writers = owners.filter(acceptsWrites);
    const hasQuorum = writers.some((coordinator) => {
      const reached = (ids: readonly string[]): number =>
        ids.filter((id) => !missing.get(coordinator)!.has(id)).length;
      return (
        reached(readers) >= quorum &&
        reached(writers) >= quorum &&
        reached(coOwners.filter(acceptsWrites)) >= Math.min(quorum, coOwners.length)
      );
    });
    if (!hasQuorum) unavailable.push(partition);
  }
  return unavailable;
}

/** Returns one sentence about these nodes, or none if there are no nodes. */
function sentence(nodes: readonly { readonly id: string }[], predicate: string): string[] {
  if (nodes.length === 0) return [];
  const names = formatNames(nodes.map(({ id }) => id));
  return [`${names} ${nodes.length === 1 ? "is" : "are"} ${predicate}.`];
}

function memberReasons(members: ClusterHealth["members"]): readonly string[] {
  const predicates = [
    ["down", "down or cut off"],
    ["unreachable", "connected, but not responding"],
    ["waiting", "waiting for a check of restored data"],
    ["stopping", "shutting down"],
    ["refilling", "refilling from the other replicas"],
  ] as const;
  return predicates.flatMap(([state, predicate]) => {
    const nodes = members.filter((member) => member.state === state);
    return sentence(nodes, predicate);
  });
}

function regionReasons(regions: readonly RegionOverview[], lacksQuorum: boolean): string[] {
  return regions.flatMap(({ name, nodesUp, partitionsWithoutQuorum: count }) => {
    if (count === 0) return lacksQuorum ? [`Region ${name} still serves local requests.`] : [];
    if (nodesUp === 0) return [`Region ${name} is down or cut off.`];
    return [`Region ${name} has no local quorum for ${formatCount(count, "partition")}.`];
  });
}

function linkReasons(
  layout: Layout,
  missing: ReadonlyMap<string, ReadonlySet<string>>,
  linksDown: readonly Link[],
): readonly string[] {
  const isIsolated = (id: string): boolean =>
    missing.size > 2 && missing.get(id)!.size === missing.size - 1;
  const isolated = [...missing.keys()].filter(isIsolated).map((id) => ({ id }));
  const regionOf = (id: string): string => layout.regionOf(id as NodeId);
  const pairOf = (link: Link): string => link.map(regionOf).sort().join(" and ");
  const connected = new Set<string>();
  for (const [id, peers] of layout.regions.length > 1 ? missing : []) {
    for (const peer of missing.keys()) if (!peers.has(peer)) connected.add(pairOf([id, peer]));
  }
  // If all links between two regions are down, they are listed as one.
  const names = linksDown
    .filter((link) => !link.some(isIsolated))
    .map((link) => {
      const isCut = connected.size > 0 && !connected.has(pairOf(link));
      return isCut ? `the regions ${pairOf(link)}` : formatNames(link);
    });
  const others = [...new Set(names)];
  const hidden = others.length - NAMES_MAX;
  return [
    ...sentence(isolated, "running, but cut off from all other nodes"),
    ...others.slice(0, NAMES_MAX).map((link) => `The link between ${link} is down.`),
    ...(hidden > 0 ? [`The list omits ${formatCount(hidden, "more link")}.`] : []),
  ];
}

function faultReasons(running: readonly MemberSignals[], isoTime: string): readonly string[] {
  const full = running.filter(isFull);
  const stalling = running.filter(({ load }) => load.shares.some((each) => each.writeStall > 0));
  const expired = running.filter(({ certificateExpiresAt: at }) => at !== null && at < isoTime);
  const slow = running.filter(({ load }) => load.disk.isDegraded);
  const recovering = running.filter(({ isRecoveringLogs }) => isRecoveringLogs);
  return [
    ...sentence(full, "out of memory and rejecting writes"),
    ...sentence(stalling, "slowing down writes because of a growing backlog"),
    ...sentence(expired, "using an expired certificate"),
    ...sentence(slow, "writing to a slow disk"),
    ...sentence(recovering, "recovering the logs of linearizable buckets"),
  ];
}

function hintReasons(running: readonly MemberSignals[]): readonly string[] {
  if (!running.some((each) => each.blockedHints > 0 || each.hints > ROUTINE_HINTS_MAX)) return [];
  const hints = running.reduce((sum, member) => sum + member.hints, 0);
  return [`Hinted handoff has yet to deliver ${formatCount(hints, "hint")}.`];
}

function verdictOf(layout: Layout, unavailable: number, reasons: string[]): ClusterVerdict {
  if (unavailable > 0) {
    const share = `${unavailable} of ${layout.partitionCount} partitions`;
    const headline = `Requests for keys in ${share} can fail, as too few replicas are usable.`;
    return { level: "unavailable", headline, reasons };
  }
  if (reasons.length > 0) {
    return { level: "degraded", headline: "Every key still has a quorum of replicas.", reasons };
  }
  const { length } = layout.nodes;
  const up = length === 1 ? "The only node is up" : `All ${length} nodes are up and connected`;
  const change = layout.change === undefined ? "" : ", and a layout change is in progress";
  return { level: "healthy", headline: `${up}${change}.`, reasons };
}
