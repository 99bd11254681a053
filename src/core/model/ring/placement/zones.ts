/**
 * The zone rule, which spreads the owners of a partition over failure domains.
 *
 * With Z zones, no zone should hold more than ceil(N / Z) of a partition's N owners. If some zones
 * are too small for that, the limit is the smallest one that still allows N owners. For five
 * replicas and zones of 1, 1 and 10 nodes:
 *
 *     limit 2:  1 + 1 + 2 = 4 owners at most, too few        limit 3:  1 + 1 + 3 = 5, enough
 */
import type { Layout, LayoutNode } from "../layout.ts";

export interface Zones {
  readonly count: number;
  /** The zone number of each node. */
  readonly ofNode: Uint16Array;
  /** The maximum number of owners of one partition in one zone. */
  readonly limit: number;
}

export function zonesOf(nodes: readonly LayoutNode[], replicas: number): Zones {
  const numbers = new Map<string, number>();
  const ofNode = new Uint16Array(nodes.length);
  for (const [index, { zone }] of nodes.entries()) {
    const number = numbers.get(zone) ?? numbers.size;
    numbers.set(zone, number);
    ofNode[index] = number;
  }
  const sizes = new Uint16Array(numbers.size);
  for (const number of ofNode) sizes[number]! += 1;
  const required = Math.min(replicas, nodes.length);
  let limit = 1;
  while (sizes.reduce((capacity, size) => capacity + Math.min(size, limit), 0) < required) {
    limit += 1;
  }
  return { count: sizes.length, ofNode, limit };
}

/**
 * Returns a message if small zones force another zone to hold more than ceil(N / Z) owners of a
 * partition, and otherwise undefined.
 */
export function checkZoneCrowding(
  nodes: readonly LayoutNode[],
  replicas: number,
): string | undefined {
  const { count, limit } = zonesOf(nodes, replicas);
  const fair = Math.ceil(replicas / count);
  if (limit <= fair) return undefined;
  const sizes = new Map<string, number>();
  for (const { zone } of nodes) sizes.set(zone, (sizes.get(zone) ?? 0) + 1);
  const [zone = ""] = [...sizes].find(([, size]) => size >= limit) ?? [];
  const where = zone === "" ? "without a zone" : `in zone ${zone}`;
  return (
    `${limit} of the ${replicas} replicas of a key would be ${where}, but with ` +
    `${count} zones the limit is ${fair} per zone`
  );
}

/**
 * Returns a message for the first partition that breaks the zone rule, or undefined if none does.
 */
export function checkZones(layout: Layout): string | undefined {
  const zones = zonesOf(layout.nodes, layout.replicas);
  const width = layout.ownersEach;
  const ownerCounts = new Uint16Array(zones.count);
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    ownerCounts.fill(0);
    for (let entry = partition * width; entry < (partition + 1) * width; entry++) {
      const index = layout.ownerIndexes[entry]!;
      const zone = zones.ofNode[index]!;
      ownerCounts[zone]! += 1;
      if (ownerCounts[zone]! > zones.limit) {
        const where = `zone "${layout.nodes[index]!.zone}"`;
        return (
          `partition ${partition} has ${ownerCounts[zone]} owners in ${where}, but the ` +
          `limit is ${zones.limit}`
        );
      }
    }
  }
  return undefined;
}
