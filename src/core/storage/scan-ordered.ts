/** Scans keys in their order, for an engine that can read ranges. */
import { boundAfter, prefixBounds } from "../model/keys/key.ts";
import type { RangeReader, RowEntry, ScanPosition, ScanSlice } from "./engine.ts";
import { DAMAGED } from "./engine.ts";

/** Sorts after every key, because no bucket name starts with this byte. */
export const KEYS_END = "\xff";

/**
 * Implements a scan of one ordered keyspace, or of all of them if `keyspace` is undefined. The
 * position is the lower bound of the remaining keys.
 */
export function scanOrdered(
  rows: RangeReader,
  partition: number,
  position: ScanPosition | undefined,
  limit: number,
  keyspace: string | undefined,
): ScanSlice {
  const { from, to } = keyspace === undefined ? { from: "", to: KEYS_END } : prefixBounds(keyspace);
  const found = rows.range(partition, String(position ?? from), to, false, limit);
  const entries = found.filter((entry): entry is RowEntry => entry.row !== DAMAGED);
  const next = found.length < limit ? undefined : boundAfter(found.at(-1)!.key);
  if (entries.length === found.length) return { entries, next };
  return {
    entries,
    next,
    damaged: found.filter(({ row }) => row === DAMAGED).map(({ key }) => key),
  };
}
