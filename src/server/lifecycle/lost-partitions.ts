/**
 * Reports partitions whose replicas have all restarted without a data directory. Those replicas
 * cannot tell this from their first start, so a node that has kept running reports it.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Host } from "../runtime/host.ts";

/** The times between which a member was disconnected, before it returned with a new boot. */
interface Restart {
  readonly from: number;
  readonly to: number;
}

export function watchLostPartitions(host: Host): void {
  const generations = new Map<NodeId, number>();
  const lostAt = new Map<NodeId, number>();
  const restarts = new Map<NodeId, Restart>();
  host.onEvent((event) => {
    if (event.kind === "peer-lost" && !lostAt.has(event.peer)) {
      lostAt.set(event.peer, performance.now());
    }
    if (event.kind !== "peer-connected") return;
    const { peer, generation } = event;
    const [before = generation, from] = [generations.get(peer), lostAt.get(peer)];
    generations.set(peer, generation);
    lostAt.delete(peer);
    if (before === generation || from === undefined) return;
    restarts.set(peer, { from, to: performance.now() });
    const layout = host.layout();
    let count = 0;
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      const { all } = layout.holders(partition);
      if (all.includes(peer) && overlap(all.map((id) => restarts.get(id)))) count++;
    }
    if (count > 0) host.emit({ kind: "partitions-lost", count });
  });
}

function overlap(restarts: readonly (Restart | undefined)[]): boolean {
  return restarts.every((one) => restarts.every((other) => one && other && one.from <= other.to));
}
