/**
 * The replication lag from this node to each other region: the time since the region last had all
 * writes that this node has coordinated or stores hints for.
 *
 *     u0 is 0.04 s behind, u1 0.05 s, and u2 has been down for 600 s ──▶ the region's lag is 0.05 s
 *
 * The lag ignores as many nodes as a local quorum can do without, because a `local-quorum` read
 * returns a write that these nodes lack.
 */
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../model/node-id.ts";
import { regionsOf } from "../../model/ring/regions.ts";

/** The replication lag from one node to another region. */
export interface RegionLag {
  /** The name of the other region. */
  readonly region: string;
  /** The time since that region last had all writes of this node. */
  readonly lagMs: number;
}

/** `behindSince` returns the time from which a member may lack writes, or `now`. */
export function regionLag(
  now: Instant,
  layout: Layout,
  self: NodeId,
  behindSince: (member: NodeId) => Instant,
): readonly RegionLag[] {
  if (layout.regions.length < 2) return [];
  const others = layout.nodes.filter(({ region }) => region !== layout.regionOf(self));
  const lagByNode = new Map<NodeId, number>();
  for (const { id } of others) {
    lagByNode.set(nodeOf(id), Math.max(lagByNode.get(nodeOf(id)) ?? 0, now - behindSince(id)));
  }
  return regionsOf(others, layout).map(({ name, nodes, ownersEach }) => {
    const lags = nodes.map(({ id }) => lagByNode.get(id)!).sort((one, other) => other - one);
    return { region: name, lagMs: Math.round(lags[(ownersEach - 1) >> 1]!) };
  });
}
