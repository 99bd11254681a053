/**
 * Computes how many partitions each node should own.
 *
 * Shares are proportional to weight, subject to two limits: a node owns each partition at most
 * once, and a zone holds at most `limit` owners of each partition. The excess of a full node or
 * zone is redistributed among the others by weight (water filling).
 *
 *     256 partitions, 3 replicas, weights 1 1 1 5:  5/8 of 768 is 480, more than 256
 *     the heavy node gets 256; the others share 512: 170.67 each, rounded to 171 171 170
 *
 * Each node gets its quota rounded down. The remaining partitions are handed out one per node:
 * first to nodes that already own more than that, so that rounding causes no movement, and then by
 * largest fraction.
 *
 * All arithmetic is exact, because partitions * replicas * total weight stays below 2^53.
 */
import type { LayoutNode } from "../layout.ts";
import type { Zones } from "./zones.ts";

export interface ShareRequest {
  readonly nodes: readonly LayoutNode[];
  readonly partitionCount: number;
  /** Owners per partition, at most the number of nodes. */
  readonly ownersEach: number;
  readonly zones: Zones;
  /** The number of partitions that each node owns now. */
  readonly owned: Uint32Array;
}

export function fairShares(request: ShareRequest): Uint32Array {
  const { nodes, partitionCount, zones } = request;
  const shares = new Uint32Array(nodes.length);
  const zoneCapacity = new Float64Array(zones.count).fill(zones.limit * partitionCount);
  let open = nodes.map((_, index) => index);
  let budget = partitionCount * request.ownersEach;
  for (;;) {
    const level = waterLevel(request, open, budget);
    const full = fullZones(request, open, level);
    if (full.size === 0) break;
    for (const zone of full) {
      const members = open.filter((index) => zones.ofNode[index] === zone);
      apportion(request, members, zoneCapacity[zone]!, zoneCapacity, shares);
      budget -= zones.limit * partitionCount;
    }
    open = open.filter((index) => !full.has(zones.ofNode[index]!));
  }
  apportion(request, open, budget, zoneCapacity, shares);
  return shares;
}

/**
 * The nodes in `full` own every partition. The quota of any other node is `budget` * its weight /
 * `weight`.
 */
interface WaterLevel {
  readonly budget: number;
  readonly weight: number;
  readonly full: ReadonlySet<number>;
}

function waterLevel(request: ShareRequest, members: readonly number[], total: number): WaterLevel {
  const { nodes, partitionCount } = request;
  const full = new Set<number>();
  let budget = total;
  let weight = members.reduce((sum, index) => sum + nodes[index]!.weight, 0);
  for (let before = -1; before !== full.size;) {
    before = full.size;
    const over = members.filter(
      (index) => !full.has(index) && budget * nodes[index]!.weight >= partitionCount * weight,
    );
    for (const index of over) {
      full.add(index);
      budget -= partitionCount;
      weight -= nodes[index]!.weight;
    }
  }
  return { budget, weight, full };
}

/** Returns the zones whose total quota would exceed the zone limit. */
function fullZones(
  request: ShareRequest,
  members: readonly number[],
  level: WaterLevel,
): Set<number> {
  const { nodes, partitionCount, zones } = request;
  const fullNodes = new Float64Array(zones.count);
  const openWeight = new Float64Array(zones.count);
  for (const index of members) {
    const zone = zones.ofNode[index]!;
    if (level.full.has(index)) fullNodes[zone]! += 1;
    else openWeight[zone]! += nodes[index]!.weight;
  }
  const full = new Set<number>();
  for (let zone = 0; zone < zones.count; zone++) {
    const capacity = (zones.limit - fullNodes[zone]!) * partitionCount;
    if (level.budget * openWeight[zone]! > capacity * level.weight) full.add(zone);
  }
  return full;
}

/**
 * Distributes `budget` partitions among the members in whole numbers, within each zone's capacity.
 */
function apportion(
  request: ShareRequest,
  members: readonly number[],
  budget: number,
  zoneCapacity: Float64Array,
  shares: Uint32Array,
): void {
  const { nodes, partitionCount, zones, owned } = request;
  const level = waterLevel(request, members, budget);
  const fractions = new Map<number, number>();
  let left = budget;
  for (const index of members) {
    const entitled = level.budget * nodes[index]!.weight;
    const full = level.full.has(index);
    const share = full ? partitionCount : Math.floor(entitled / level.weight);
    if (!full && entitled % level.weight > 0) fractions.set(index, entitled % level.weight);
    shares[index] = share;
    zoneCapacity[zones.ofNode[index]!]! -= share;
    left -= share;
  }
  const keeps = (index: number): number => (owned[index]! > shares[index]! ? 1 : 0);
  const candidates = [...fractions.keys()].sort(
    (one, other) =>
      keeps(other) - keeps(one) || fractions.get(other)! - fractions.get(one)! || one - other,
  );
  for (const index of candidates) {
    const zone = zones.ofNode[index]!;
    if (left === 0 || zoneCapacity[zone] === 0) continue;
    shares[index]! += 1;
    zoneCapacity[zone]! -= 1;
    left -= 1;
  }
}
