/** Builds the row of a journal entry from a row before and after a write. */
import { decodeRecord, digestOf, encodeRecord } from "../../model/causality/record-codec.ts";
import {
  type CausalRecord,
  compareDots,
  type Dot,
  EMPTY_RECORD,
} from "../../model/causality/record.ts";
import type { Key } from "../../model/ring/key.ts";
import type { RowRead } from "../../storage/engine.ts";
import { decodeRow } from "../../storage/row.ts";
import { type JournalRow, NO_PATHS } from "./entry.ts";

/** For a write whose delta has one plain value, and is the whole new record. */
export function overwrittenRow(key: Key, record: Uint8Array): JournalRow {
  return { key, record, writeId: undefined, paths: NO_PATHS };
}

/** `delta` is the write's delta as all replicas receive it. A repair has none. */
export function mergedRow(
  key: Key,
  before: RowRead,
  record: Uint8Array,
  delta?: Uint8Array,
): JournalRow {
  const paths = changedPaths(recordIn(before), decodeRecord(record)!);
  return { key, record, writeId: delta && digestOf(delta), paths };
}

/** Like `mergedRow`, for a delta that has not been merged yet. It may be malformed. */
export function rowAfter(key: Key, before: RowRead, delta: Uint8Array): JournalRow {
  const earlier = recordIn(before);
  const after = earlier.join(decodeRecord(delta) ?? EMPTY_RECORD);
  const paths = changedPaths(earlier, after);
  return { key, record: encodeRecord(after), writeId: digestOf(delta), paths };
}

/** Returns the paths, other than that of a plain value, at which the records have other dots. */
export function changedPaths(before: CausalRecord, after: CausalRecord): readonly string[] {
  const paths = new Set<string>();
  const [left, right] = [before.dots, after.dots];
  for (let i = 0, j = 0; i < left.length || j < right.length;) {
    const order = compareOrEnd(left[i], right[j]);
    if (order !== 0) paths.add(order < 0 ? left[i]!.path : right[j]!.path);
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
  // The removal of a counter can change its value without changing its dots.
  for (const { path, n, since } of after.resets) {
    const isKnown = before.resets.some((old) => {
      return old.n === n && old.since === since && old.path === path;
    });
    if (!isKnown) paths.add(path);
  }
  paths.delete("");
  return paths.size === 0 ? NO_PATHS : [...paths];
}

function compareOrEnd(left: Dot | undefined, right: Dot | undefined): number {
  if (left === undefined) return 1;
  return right === undefined ? -1 : compareDots(left, right);
}

function recordIn(row: RowRead): CausalRecord {
  return (typeof row === "object" ? decodeRow(row)?.record : undefined) ?? EMPTY_RECORD;
}
