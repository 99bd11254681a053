/**
 * Counts keys and lists buckets without listing any key. One replica reports each partition, from
 * the totals that its engine keeps for every keyspace.
 */
import { bucketOf } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { KeyCounts } from "../../net/admin-methods.ts";
import { RESULT_ITEMS_MAX } from "../../net/admin-rules.ts";
import type { AdminBackend } from "./catalogue-client.ts";

/** Chooses the replica to ask among those that have not failed, or none. */
export type ReplicaChoice = (replicas: readonly NodeId[]) => NodeId | undefined;

interface CountQuery {
  /** The default is every keyspace of plain or tuple keys. */
  readonly keyspaces?: readonly string[];
  readonly partitions: readonly number[];
  readonly choose: ReplicaChoice;
  /** How long to wait for the last replica of a partition, even if it is silent. */
  readonly timeoutMs: number;
}

interface CountedKeyspaces {
  /** A keyspace has one entry for each replica that has reported rows of it. */
  readonly counts: readonly KeyCounts[];
  /** The partitions for which no replica has given a complete report. */
  readonly missing: readonly number[];
}

export interface BucketCount {
  readonly name: string;
  readonly keys: number;
  /** If false, `keys` is an estimate. */
  readonly isExact: boolean;
}

export interface BucketListing {
  readonly buckets: readonly BucketCount[];
  /** If false, a partition was not reported, so buckets without settings may be missing. */
  readonly isComplete: boolean;
}

const LISTING_TIMEOUT_MS = 2_000;

export async function countKeyspaces(
  members: AdminBackend,
  query: CountQuery,
): Promise<CountedKeyspaces> {
  const { keyspaces, partitions: all, choose, timeoutMs } = query;
  const layout = members.layout();
  const counts: KeyCounts[] = [];
  const missing: number[] = [];
  const count = async (partitions: readonly number[], failed: readonly NodeId[]): Promise<void> => {
    const assigned = new Map<NodeId, number[]>();
    for (const partition of partitions) {
      const replica = choose(layout.owners(partition).filter((id) => !failed.includes(id)));
      if (replica === undefined) missing.push(partition);
      else if (!assigned.get(replica)?.push(partition)) assigned.set(replica, [partition]);
    }
    const asking = Array.from(assigned, async ([replica, its]) => {
      const params = { keyspaces, partitions: its };
      const tried = [...failed, replica];
      const isLast = its.some((each) => layout.owners(each).every((id) => tried.includes(id)));
      const waitMs = isLast ? timeoutMs : undefined;
      const result = await members.admin(replica, "keys.count", params, waitMs);
      const reported = "counts" in result ? result.counts : null;
      if (reported === null) return count(its, tried);
      counts.push(...reported);
      if (reported.length === RESULT_ITEMS_MAX) for (const each of its) missing.push(each);
    });
    await Promise.all(asking);
  };
  await count(all, []);
  const placements = [...members.layout().catalogue.placements.values()];
  const hasMoved = placements.some(({ movedAt }) => movedAt > layout.epoch);
  return hasMoved ? countKeyspaces(members, query) : { counts, missing };
}

/** Lists the buckets that have keys or settings, sorted by name. */
export async function listBuckets(
  members: AdminBackend,
  choose: ReplicaChoice = ([first]) => first,
): Promise<BucketListing> {
  const { catalogue, partitionCount } = members.layout();
  const partitions = [...Array(partitionCount).keys()];
  const query = { partitions, choose, timeoutMs: LISTING_TIMEOUT_MS };
  const { counts, missing } = await countKeyspaces(members, query);
  const isComplete = missing.length === 0;
  const empty = { keys: 0, isExact: isComplete };
  const totals = new Map(catalogue.entries.map(([name]) => [name, empty]));
  for (const count of counts) {
    // The bucket has only rows of deleted and expired keys there.
    if (count.keys === 0 && count.isExact) continue;
    const name = bucketOf(count.keyspace);
    const { keys, isExact } = totals.get(name) ?? empty;
    totals.set(name, { keys: keys + count.keys, isExact: isExact && count.isExact });
  }
  const names = [...totals.keys()].sort();
  return { buckets: names.map((name) => ({ name, ...totals.get(name)! })), isComplete };
}

/** Prefers the local node, and skips the members to which it has no connection. */
export function nearestReplica(host: {
  readonly id: NodeId;
  isConnected(id: NodeId): boolean;
}): ReplicaChoice {
  return (replicas) =>
    replicas.includes(host.id) ? host.id : replicas.find((id) => host.isConnected(id));
}
