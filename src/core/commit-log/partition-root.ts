/**
 * The digest of all rows that a replica has of a partition. If a read quorum has equal roots, a
 * quorum read of any key would add nothing to the local rows. See `term-agreement.ts`.
 */
import type { RecordDigest } from "../model/causality/record-codec.ts";
import type { IndexReader } from "../storage/engine.ts";

/** It is undefined for a replica whose rows may be incomplete. */
export type PartitionRoot = RecordDigest | undefined;

/** The roots of different layouts differ, because a layout can change the keys of a partition. */
export function partitionRoot(
  rows: IndexReader,
  partition: number,
  layoutEpoch: number,
): PartitionRoot {
  if (rows.hasDamagedRows(partition) || rows.mayHideRows?.(partition) === true) return undefined;
  const { hi, lo } = rows.tree(partition).root;
  return { high: hi, low: (lo ^ layoutEpoch) >>> 0 };
}

export function isSameRoot(one: PartitionRoot, other: PartitionRoot): boolean {
  return one !== undefined && one.high === other?.high && one.low === other.low;
}
