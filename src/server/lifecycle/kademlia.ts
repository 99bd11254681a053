/** The two startup steps of a node with the setting `kademlia`. Other nodes do not load them. */
import { overlayIdOfNode } from "../../core/kademlia/overlay-id.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { positionsIn } from "../../core/model/ring/positions.ts";
import { SettingsError } from "../config/settings-error.ts";
import type { Host } from "../runtime/host.ts";
import { NO_OVERLAY, OverlayHost } from "../transport/overlay-host.ts";
import type { StartupContext } from "./startup-context.ts";

/** The number of nodes that a node asks for the layout, and at which it enters the overlay. */
const ENTRY_NODES = 3;

/**
 * Looks up the hash of the node's name, and returns the addresses that it finds. The join then
 * goes on even if the seed stops. The node acts as a client, because it cannot serve keys yet.
 */
export async function findNeighbors(context: StartupContext): Promise<readonly string[]> {
  const { settings, socketEnv, clusterId, endpoints, signal } = context;
  const seeds = (): readonly string[] => [...endpoints];
  const overlay = new OverlayHost({
    self: undefined,
    seeds,
    config: settings.overlay!,
    socketEnv,
    clusterId,
  });
  const close = (): void => overlay.close();
  signal.addEventListener("abort", close);
  const request = { kind: "find-node", target: overlayIdOfNode(settings.id) } as const;
  const { closest, queried } = await overlay.lookup(request, ENTRY_NODES);
  signal.removeEventListener("abort", close);
  close();
  if (closest.length > 0) {
    const neighbors = closest.map(({ node }) => node);
    context.onEvent({ kind: "neighbors-found", neighbors, queries: queried.length });
  } else if (overlay.lastFailure?.code === NO_OVERLAY) {
    const problem = `the node at ${overlay.lastFailure.address} was started without --kademlia`;
    const remedy = "start all nodes with --kademlia, or join that cluster with --join instead";
    throw new SettingsError("seeds", settings.seeds, problem, remedy);
  }
  return closest.map(({ address }) => address);
}

/** Makes a member a node of the overlay. `layout` has the current addresses of the members. */
export function startOverlay(context: StartupContext, host: Host, layout: () => Layout): void {
  // A host that has failed during its startup would never close the overlay.
  if (host.state !== "running") return;
  const node = host.id;
  const { settings, socketEnv, clusterId, address } = context;
  const seeds = (): readonly string[] =>
    layout()
      .nodes.filter((each) => each.id !== node && each.address !== "")
      .map((each) => ({ address: each.address, order: Math.random() }))
      .sort((one, other) => one.order - other.order)
      .slice(0, ENTRY_NODES)
      .map((each) => each.address);
  const overlay = new OverlayHost({
    self: { id: overlayIdOfNode(node, positionsIn(host.layout()).get(node)), node, address },
    seeds,
    config: settings.overlay!,
    socketEnv,
    clusterId,
  });
  host.overlay = overlay;
  host.onEvent((event) => {
    if (event.kind !== "members-updated") return;
    const position = positionsIn(event.layout).get(node);
    if (position !== undefined) overlay.moveTo(overlayIdOfNode(node, position));
  });
}
