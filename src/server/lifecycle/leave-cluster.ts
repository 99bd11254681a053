/**
 * The stop of a Kademlia node without a data directory. Its rows end with its process, so it
 * removes itself from the target, and serves until the other members have its keys.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Departure } from "../../core/cluster/rebalance/departure.ts";
import type { Host } from "../runtime/host.ts";

const POLL_INTERVAL_MS = 50;

/** Resolves when the node has been removed, or has logged why it cannot be. */
export async function leaveCluster(host: Host, hasSeeds: boolean): Promise<void> {
  if (!isMember(host) || host.layout().nodes.length === 1) return;
  host.emit({ kind: "leave-started", hasSeeds });
  const departure = new Departure(
    host.id,
    (id) => host.isConnected(id),
    (id) => host.health.assess().states.get(id) === "unreachable",
  );
  let isProposing = false;
  for (; isMember(host); await sleep(POLL_INTERVAL_MS)) {
    const next = departure.step(
      performance.now(),
      host.layout(),
      host.subsystems.layouts.sentBytes,
    );
    if (next === undefined) continue;
    if ("problem" in next) return host.emit({ kind: "leave-failed", problem: next.problem });
    if (isProposing) continue;
    isProposing = true;
    host.input((node, at) => node.changeLayout(at, next, () => (isProposing = false)));
  }
}

function isMember(host: Host): boolean {
  return host.state === "running" && host.layout().node(host.id) !== undefined;
}
