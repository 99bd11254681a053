/**
 * Counts the keys of databases for `INFO`. It lists no keys, because client libraries send `INFO`
 * on every new connection.
 */
import { countKeyspaces, nearestReplica } from "../../../../client/api/key-counts.ts";
import { bucketOf, keyspace } from "../../../../core/model/ring/key.ts";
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
): Promise<ReadonlyMap<string, Pick<KeyCounts, "keys" | "expiring" | "ttlMs">>> {
  const totals = new Map(buckets.map((bucket) => [bucket, { keys: 0, expiring: 0, ttlMs: 0 }]));
  if (buckets.length === 0) return totals;
  const isCoordinated = await server.slots?.preferredCoordinatorRule(false);
  const layout = server.layout();
  const all = [...Array(layout.partitionCount).keys()];
  const { counts, missing } = await countKeyspaces(server.members, {
    keyspaces: buckets.map((bucket) => keyspace(bucket, "plain")),
    partitions: all.filter((partition) => isCoordinated?.(layout, partition) ?? true),
    choose: nearestReplica({ id: server.nodeId, isConnected: (id) => server.host.isConnected(id) }),
    timeoutMs: NODE_TIMEOUT_MS,
  });
  for (const bucket of buckets) {
    const only = layout.partitioner.unshardedPartitionOf(`${bucket}/`);
    if (only === undefined ? missing.length > 0 : missing.includes(only)) totals.delete(bucket);
  }
  for (const count of counts) {
    const total = totals.get(bucketOf(count.keyspace));
    if (total === undefined) continue;
    total.keys += count.keys;
    total.expiring += count.expiring;
    total.ttlMs += count.ttlMs;
  }
  return totals;
}
