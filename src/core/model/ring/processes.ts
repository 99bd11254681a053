/**
 * Divides the partitions of a node among its processes. Each process is a member of the layout.
 *
 *     node n0 at db0:7400 with 3 processes    n0 at db0:7400, n0~p1 at db0:7401, n0~p2 at db0:7402
 *
 * Placement chooses nodes. The process then follows from the partition number alone, so two
 * processes of a node never hold the same partition: not as replicas, not as fallbacks, and not
 * while it moves. Nodes with the same number of processes also pair up process by process, which
 * keeps the batches between them large.
 */
import { type NodeId, nodeOf } from "../node-id.ts";

export const PROCESSES_MAX = 64;

/** 2^32 divided by the golden ratio. Its multiples spread runs and strides evenly. */
const GOLDEN_STEP = 0x9e3779b9;

/** Returns the process that serves a partition on a node with this many processes. */
export function processIndexFor(partition: number, processes: number): number {
  return Math.floor(((Math.imul(partition, GOLDEN_STEP) >>> 0) * processes) / 2 ** 32);
}

/** Returns the number of processes of each node. */
export function countProcesses(
  members: readonly { readonly id: NodeId }[],
): ReadonlyMap<NodeId, number> {
  const counts = new Map<NodeId, number>();
  for (const { id } of members) counts.set(nodeOf(id), (counts.get(nodeOf(id)) ?? 0) + 1);
  return counts;
}
