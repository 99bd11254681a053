/**
 * Regions: groups of nodes, usually data centers, that each hold their own replicas of every key.
 *
 *     region eu, 3 replicas     region us, 2 replicas     owners of one partition
 *     e0 e1 e2 e3               u0 u1 u2                  [u2 u0] [e1 e3 e0]
 *
 * Either every node has a region or none has. A cluster without regions behaves like the single
 * region "". Each region is placed on its own, so zones and weights apply within a region.
 */
import { formatCount } from "../../base/format-count.ts";
import { REPLICAS_MAX } from "../buckets/catalogue.ts";
import { type NodeId, nodeOf } from "../node-id.ts";

export const REGION_PATTERN: RegExp = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

interface Member {
  readonly id: NodeId;
  readonly region?: string | undefined;
}

export type RegionReplicas = Readonly<Record<string, number>>;

export interface Replication {
  /** The desired number of owners per partition in each region. A smaller region has fewer. */
  readonly replicas: number;
  /** The regions that have their own number instead of `replicas`. */
  readonly regionReplicas?: RegionReplicas | undefined;
}

export interface Region<Node extends Member> {
  readonly name: string;
  /** Whole nodes, without their other processes. */
  readonly nodes: readonly Node[];
  /** The desired and the actual number of owners per partition. */
  readonly replicas: number;
  readonly ownersEach: number;
}

/** Returns the sorted names of the nodes' regions, which is empty if they have none. */
export function regionNames(nodes: readonly Member[]): readonly string[] {
  return [...new Set(nodes.flatMap(({ region }) => region ?? []))].sort();
}

/** Groups the nodes by region, sorted by name. Nodes without a region form the region "". */
export function regionsOf<Node extends Member>(
  members: readonly Node[],
  replication: Replication,
): readonly Region<Node>[] {
  return [...new Set(members.map(({ region = "" }) => region))].sort().map((name) => {
    const nodes = members.filter(({ id, region = "" }) => region === name && id === nodeOf(id));
    const replicas = ownReplicas(replication, name) ?? replication.replicas;
    return { name, nodes, replicas, ownersEach: Math.min(replicas, nodes.length) };
  });
}

export function ownReplicas(
  { regionReplicas = {} }: Replication,
  name: string,
): number | undefined {
  return Object.hasOwn(regionReplicas, name) ? regionReplicas[name] : undefined;
}

/** Returns the number of owners of each partition, in all regions together. */
export function ownerCount(members: readonly Member[], replication: Replication): number {
  return regionsOf(members, replication).reduce((sum, { ownersEach }) => sum + ownersEach, 0);
}

/** Returns a message if only some nodes have a region, or if a replica count is invalid. */
export function checkRegions(
  members: readonly Member[],
  replication: Replication,
): string | undefined {
  const names = regionNames(members);
  const bad = names.find((name) => !REGION_PATTERN.test(name));
  if (bad !== undefined) {
    return `invalid region ${JSON.stringify(bad.slice(0, 80))}: use 1 to 64 of A-Z a-z 0-9 . _ -`;
  }
  const without = members.find(({ region }) => region === undefined);
  if (without !== undefined && names.length > 0) {
    const others = `other nodes are in ${names.join(", ")}`;
    return `${without.id} has no region, but ${others}: give every node a region`;
  }
  for (const [name, count] of Object.entries(replication.regionReplicas ?? {})) {
    if (!names.includes(name)) return `region ${name} has a number of replicas, but no nodes`;
    if (Number.isInteger(count) && count >= 1 && count <= REPLICAS_MAX) continue;
    return `the number of replicas in region ${name} must be 1 to ${REPLICAS_MAX}, got ${count}`;
  }
  return undefined;
}

/** Returns a message if a region has fewer nodes than replicas, as a mistyped region would. */
export function checkRegionSizes(
  members: readonly Member[],
  replication: Replication,
): string | undefined {
  const small = regionsOf(members, replication).find((each) => each.ownersEach < each.replicas);
  if (small === undefined) return undefined;
  const nodes = `${inRegion(small.name)}${formatCount(small.nodes.length, "node")}`;
  return `${nodes} cannot hold ${small.replicas} replicas of each key`;
}

/** Returns the start of a message about one region, which is empty without regions. */
export function inRegion(name: string): string {
  return name === "" ? "" : `in region ${name}, `;
}

/** Returns "region/zone", or the zone of a node that has no region. */
export function locationOf(node: { region?: string | undefined; zone?: string }): string {
  const { region, zone = "" } = node;
  return region === undefined ? zone : `${region}/${zone}`;
}

/** Describes the replicas of a key, as in "3 replicas" or "3 replicas in eu and 2 in us". */
export function describeReplicas(
  layout: Replication & { readonly nodes: readonly Member[] },
): string {
  const counts = regionsOf(layout.nodes, layout).map(({ name, replicas }, index) => {
    const count = index === 0 ? formatCount(replicas, "replica") : `${replicas}`;
    return name === "" ? count : `${count} in ${name}`;
  });
  return counts.join(" and ");
}

/** Returns the counts that belong to a region of these members. */
export function replicasOfMembers(
  members: readonly Member[],
  all: RegionReplicas = {},
): RegionReplicas {
  const names = regionNames(members);
  return Object.fromEntries(Object.entries(all).filter(([name]) => names.includes(name)));
}

/** Returns the numbers of replicas as text, which is equal for equal settings. */
export function formatReplication({ replicas, regionReplicas = {} }: Replication): string {
  const own = Object.entries(regionReplicas).map(([name, count]) => `${name}=${count}`);
  return [replicas, ...own.sort()].join();
}
