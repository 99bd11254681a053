/**
 * Counts the keys of databases for `INFO`. One replica counts each partition, without listing its
 * keys, because client libraries send `INFO` on every new connection.
 */
import type { NodeId } from "../../../../core/model/ring/node-id.ts";
import type { KeyCounts } from "../../../../net/admin-methods.ts";
import type { RespServerState } from "../../session/session.ts";

const NODE_TIMEOUT_MS = 500;

interface Part {
  readonly bucket: string;
  readonly partitions: readonly number[];
}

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

  const count = async (parts: readonly Part[], failed: readonly NodeId[]): Promise<void> => {
    const byReplica = new Map<NodeId, Part[]>();
    for (const { bucket, partitions } of parts) {
      for (const [replica, its] of assignReplicas(server, partitions, failed)) {
        const part = { bucket, partitions: its };
        if (replica === undefined) totals.delete(bucket);
        else byReplica.set(replica, [...(byReplica.get(replica) ?? []), part]);
      }
    }
    await Promise.all(Array.from(byReplica, ([replica, its]) => ask(replica, its, failed)));
  };

  const ask = async (replica: NodeId, parts: Part[], failed: readonly NodeId[]): Promise<void> => {
    const result = await server.members.admin(replica, "keys.count", { parts }, NODE_TIMEOUT_MS);
    const counts = "counts" in result ? result.counts : [];
    if (counts.length !== parts.length) return count(parts, [...failed, replica]);
    for (const [at, { keys, expiring, ttlMs }] of counts.entries()) {
      const total = totals.get(parts[at]!.bucket);
      if (total === undefined) continue;
      total.keys += keys;
      total.expiring += expiring;
      total.ttlMs += ttlMs;
    }
  };

  const partitionsOf = (bucket: string): readonly number[] => {
    const only = layout.partitioner.unshardedPartitionOf(`${bucket}/`);
    const all = only === undefined ? [...Array(layout.partitionCount).keys()] : [only];
    return all.filter((partition) => isCoordinated?.(layout, partition) ?? true);
  };
  const parts = buckets.map((bucket) => ({ bucket, partitions: partitionsOf(bucket) }));
  await count(parts, []);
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
