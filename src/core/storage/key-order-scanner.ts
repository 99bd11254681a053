/**
 * Scans a partition in key order. All engines have this order, so a position is valid on every
 * replica and after every restart. It is the lower bound of the remaining keys.
 */
import { boundAfter, type KeyBounds, prefixBounds } from "../model/keys/key.ts";
import { DAMAGED, type EngineReader, type RowEntry, type ScanSlice } from "./engine.ts";
import { KEYS_END } from "./scan-ordered.ts";

/** Reads the rows of one partition. The first position is empty. */
export type SliceReader = (from: string, limit: number) => ScanSlice;

type Rows = Pick<EngineReader, "range" | "keyspaces" | "hasRangeFailed" | "spansKeyspaces">;

/** Use the result within one turn, because it omits the keyspaces that are created later. */
export function keyOrderScanner(
  rows: Rows,
  partition: number,
  keyspaces?: readonly string[],
): SliceReader {
  const ranges =
    keyspaces === undefined && rows.spansKeyspaces === true
      ? [{ from: "", to: KEYS_END }]
      : rangesOf(keyspaces ?? rows.keyspaces(partition).keys());
  return (position, limit) => {
    const found = readRanges(ranges, position, limit, ({ from, to }, left) =>
      rows.range(partition, from, to, false, left),
    );
    const entries = found.filter((entry): entry is RowEntry => entry.row !== DAMAGED);
    const damaged = found.filter(({ row }) => row === DAMAGED).map(({ key }) => key);
    const next = found.length < limit ? undefined : boundAfter(found.at(-1)!.key);
    return { entries, damaged, next, ...(rows.hasRangeFailed === true && { hasGap: true }) };
  };
}

export function rangesOf(keyspaces: Iterable<string>): readonly KeyBounds[] {
  return [...keyspaces].sort().map(prefixBounds);
}

/** Returns the first `limit` items from a position on. Any text is a valid position. */
export function readRanges<Item>(
  ranges: readonly KeyBounds[],
  position: string,
  limit: number,
  read: (bounds: KeyBounds, limit: number) => readonly Item[],
): readonly Item[] {
  let items: readonly Item[] = [];
  for (const { from, to } of ranges) {
    if (items.length === limit) break;
    if (position >= to) continue;
    items = items.concat(
      read({ from: position > from ? position : from, to }, limit - items.length),
    );
  }
  return items;
}
