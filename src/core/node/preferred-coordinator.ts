/** Finds the node that would coordinate a mutation of a key. See `coordinator/forward.ts`. */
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
  const reachable = layout.ownersOf(key).filter((id) => id === self || peers.isConnected(id));
  return reachable.find((id) => id === self || peers.isResponsive(id)) ?? reachable[0];
}
