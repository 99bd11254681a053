/**
 * Counts the keys of databases for `INFO`. One replica counts each partition, without listing its
 * keys, because client libraries send `INFO` on every new connection.
 */
import type { NodeId } from "../../../../core/model/ring/node-id.ts";
import type { KeyCounts } from "../../../../net/admin-methods.ts";
import type { RespServerState } from "../../session/session.ts";

const NODE_TIMEOUT_MS = 500;

/**
 * Omits a bucket if no replica of one of its partitions responds. Like `DBSIZE`, the cluster
 * listener counts only the partitions that this node coordinates.
 */
export async function countKeys(
  server: RespServerState,
  buckets: readonly string[],
): Promise<ReadonlyMap<string, KeyCounts>> {
  const isCoordinated = await server.slots?.preferredCoordinatorRule(false);
  const layout = server.layout();
  const totals = new Map(buckets.map((bucket) => [bucket, { keys: 0, expiring: 0, ttlMs: 0 }]));

  const omit = (partitions: readonly number[]): void => {
    for (const bucket of buckets) {
      const only = layout.partitioner.unshardedPartitionOf(`${bucket}/`);
      if (only === undefined || partitions.includes(only)) totals.delete(bucket);
    }
  };
  const count = async (partitions: readonly number[], failed: readonly NodeId[]): Promise<void> => {
    const assigned = assignReplicas(server, partitions, failed);
    await Promise.all(
      Array.from(assigned, async ([replica, its]) =>
        replica === undefined ? omit(its) : ask(replica, its, failed),
      ),
    );
  };
  const ask = async (
    replica: NodeId,
    partitions: readonly number[],
    failed: readonly NodeId[],
  ): Promise<void> => {
    const params = { buckets, partitions };
    const result = await server.members.admin(replica, "keys.count", params, NODE_TIMEOUT_MS);
    const counts = "counts" in result ? result.counts : [];
    if (counts.length !== buckets.length) return count(partitions, [...failed, replica]);
    for (const [at, { keys, expiring, ttlMs }] of counts.entries()) {
      const total = totals.get(buckets[at]!);
      if (total === undefined) continue;
      total.keys += keys;
      total.expiring += expiring;
      total.ttlMs += ttlMs;
    }
  };
  const all = [...Array(layout.partitionCount).keys()];
  const counted = all.filter((partition) => isCoordinated?.(layout, partition) ?? true);
  if (buckets.length > 0) await count(counted, []);
  return totals;
}

/** Chooses a connected replica for each partition, and prefers this node. */
function assignReplicas(
  { host, nodeId }: RespServerState,
  partitions: readonly number[],
  failed: readonly NodeId[],
): ReadonlyMap<NodeId | undefined, readonly number[]> {
  const assigned = new Map<NodeId | undefined, number[]>();
  for (const partition of partitions) {
    const owners = host.layout().owners(partition);
    const usable = owners.filter((id) => !failed.includes(id));
    const replica = usable.includes(nodeId) ? nodeId : usable.find((id) => host.isConnected(id));
    if (assigned.get(replica)?.push(partition) === undefined) assigned.set(replica, [partition]);
  }
  return assigned;
}
