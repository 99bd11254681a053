/** Decides which partitions a pass over the cluster must still read, although buckets may move. */
import type { Layout } from "../../../core/model/ring/layout.ts";

/**
 * Returns the partitions that were not read, or into which a bucket has moved since. `readAt`
 * returns the layout epoch at which the read of a partition began.
 */
export function unreadPartitions(
  { catalogue, partitionCount }: Layout,
  onlyBucket: string | undefined,
  readAt: (partition: number) => number | undefined,
): readonly number[] {
  const moves = [...catalogue.placements]
    .filter(([bucket]) => bucket === (onlyBucket ?? bucket))
    .map(([, { partition, movedAt }]) => ({ to: partition, movedAt }));
  return [...Array(partitionCount).keys()].filter((partition) => {
    const epoch = readAt(partition);
    if (epoch === undefined) return true;
    return moves.some(({ to = partition, movedAt }) => to === partition && movedAt > epoch);
  });
}
