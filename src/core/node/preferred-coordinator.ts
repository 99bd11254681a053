/**
 * Finds the node that would coordinate a mutation of a key (see `coordinator/forward.ts`). With
 * regions, it is the one for a local level, which also receives the writes of all other levels.
 */
import type { Reachability } from "../cluster/membership/reachability.ts";
import type { Key } from "../model/ring/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";

export function preferredCoordinator(
  layout: Layout,
  key: Key,
  self: NodeId,
  peers: Reachability,
): NodeId | undefined {
  const partition = layout.partitioner.of(key);
  const owners = [
    ...layout.localOwners(partition, layout.regionOf(self)),
    ...layout.owners(partition),
  ];
  const reachable = owners.filter((id) => id === self || peers.isConnected(id));
  return reachable.find((id) => id === self || peers.isResponsive(id)) ?? reachable[0];
}
