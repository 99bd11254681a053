/**
 * Finds the node that would coordinate a mutation of a key (see `routing/forward.ts`). With
 * regions, it is the one for a local level, which also receives the writes of all other levels.
 */
import type { Reachability } from "../cluster/membership/reachability.ts";
import type { Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";

export function preferredCoordinator(
  layout: Layout,
  key: Key,
  self: NodeId,
  peers: Reachability,
): NodeId | undefined {
  const partition = layout.partitioner.of(key);
  const local = layout.localOwners(partition, layout.regionOf(self));
  const owners = [...local, ...layout.owners(partition)];
  const reachable = owners.filter((id) => id === self || peers.isConnected(id));
  const responsive = reachable.filter((id) => id === self || peers.isResponsive(id));
  // A degraded replica comes last, but a request with a local level does not leave its region.
  const candidates = responsive.filter(
    (id) => local.includes(id) === local.includes(responsive[0]!),
  );
  return candidates.find((id) => !peers.isDegraded(id)) ?? responsive[0] ?? reachable[0];
}
