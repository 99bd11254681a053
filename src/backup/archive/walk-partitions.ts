/** Reads every partition of the cluster, a few at a time, although buckets may move. */
import type { RowBackend } from "../../client/scan/row-backend.ts";
import type { Layout } from "../../core/model/ring/layout.ts";

export interface PartitionWalk {
  /** The moves of other buckets are ignored. */
  readonly onlyBucket: string | undefined;
  /** Returns the layout epoch at which the read of a partition began, if it has been read. */
  readonly readAt: (partition: number) => number | undefined;
  readonly read: (partition: number) => Promise<void>;
}

const CONCURRENT_PARTITIONS = 4;

/** The error of a read is thrown once the other open reads have ended. */
export async function walkPartitions(backend: RowBackend, walk: PartitionWalk): Promise<void> {
  for (;;) {
    const unread = unreadPartitions(backend.layout(), walk);
    if (unread.length === 0) return;
    const loops = Array.from({ length: CONCURRENT_PARTITIONS }, async () => {
      try {
        while (unread.length > 0) await walk.read(unread.shift()!);
      } finally {
        unread.length = 0;
      }
    });
    const ends = await Promise.allSettled(loops);
    for (const end of ends) if (end.status === "rejected") throw end.reason;
  }
}

/** Returns the partitions that were not read, or into which a bucket has moved since. */
function unreadPartitions(
  { catalogue, partitionCount }: Layout,
  { onlyBucket, readAt }: PartitionWalk,
): number[] {
  const moves = [...catalogue.placements]
    .filter(([bucket]) => bucket === (onlyBucket ?? bucket))
    .map(([, { partition, movedAt }]) => ({ to: partition, movedAt }));
  return [...Array(partitionCount).keys()].filter((partition) => {
    const epoch = readAt(partition);
    if (epoch === undefined) return true;
    return moves.some(({ to = partition, movedAt }) => to === partition && movedAt > epoch);
  });
}
