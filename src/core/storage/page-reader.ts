/**
 * Reads the rows of a partition page by page, for transfers to peers and for backups.
 *
 * The node keeps no state between pages. Each page ends with a cursor, which the requester sends
 * back to get the next one, so a repeated request just reads its page again. A cursor is a position
 * of the `SliceReader`, which is normally that of `key-order-scanner.ts`.
 *
 * Together the pages have the guarantees of `RowScanner.scan`. The caller checks epochs and
 * ownership, and sets the pace.
 */
import type { Key } from "../model/keys/key.ts";
import type { ScanSlice } from "./engine.ts";
import type { SliceReader } from "./key-order-scanner.ts";
import { DAMAGED_KEYS_MAX } from "./page-limits.ts";

/** The cursor with which a scan starts, and the cursor that its last page returns. */
export const NO_CURSOR = "";
/** The most rows per engine scan. It is small because later rows may be much larger. */
const SLICE_ROWS_MAX = 32;

/** Returns the part of a row that a page has, or undefined to leave the row out. */
export type RowFilter = (row: Uint8Array, key: Key) => Uint8Array | undefined;

/** A page ends at the first limit that it reaches. Rows that the filter leaves out count too. */
export interface PageLimits {
  readonly rows: number;
  /** A page may exceed this size by one row, or else reach twice this size. */
  readonly bytes: number;
  readonly isTimeUp?: () => boolean;
}

export interface PageRequest {
  readonly cursor: string;
  readonly recordOf: RowFilter;
  readonly limits: PageLimits;
}

export interface RowPage {
  readonly records: readonly { readonly key: Key; readonly record: Uint8Array }[];
  /** The keys of unreadable rows. */
  readonly damaged: readonly Key[];
  /** The number of rows that were read, and their size with the keys. */
  readonly rows: number;
  readonly bytes: number;
  readonly next: string;
}

/**
 * A page is a series of slices, each the result of one engine scan, and can end only between them.
 * The first slice has one row, and later ones fit the page if their rows have the mean size so far.
 * A slice that turns out too large is read again, one row at a time.
 *
 * Returns `gap` if the engine has failed, so that the page could omit rows.
 */
export function readRowPage(scan: SliceReader, request: PageRequest): RowPage | "gap" {
  const { recordOf, limits } = request;
  const records: RowPage["records"][number][] = [];
  const damaged: Key[] = [];
  let { cursor } = request;
  let [rows, bytes, count, countMax] = [0, 0, 1, SLICE_ROWS_MAX];
  for (;;) {
    const slice = scan(cursor, count);
    if (slice.hasGap) return "gap";
    const size = sizeOf(slice);
    const total = bytes + size.bytes;
    if (count > 1 && total > 2 * limits.bytes && total - size.largest > limits.bytes) {
      count = countMax = 1;
      continue;
    }
    cursor = String(slice.next ?? NO_CURSOR);
    rows += size.rows;
    bytes = total;
    for (const { key, row } of slice.entries) {
      const record = recordOf(row, key);
      if (record !== undefined) records.push({ key, record });
    }
    damaged.push(...(slice.damaged ?? []));
    const isFull =
      rows >= limits.rows ||
      bytes >= limits.bytes ||
      damaged.length > DAMAGED_KEYS_MAX - SLICE_ROWS_MAX;
    if (cursor === NO_CURSOR || isFull || limits.isTimeUp?.() === true) {
      return { records, damaged, rows, bytes, next: cursor };
    }
    const fitting = bytes === 0 ? countMax : Math.floor(((limits.bytes - bytes) * rows) / bytes);
    count = Math.max(1, Math.min(countMax, fitting, limits.rows - rows));
  }
}

function sizeOf({
  entries,
  damaged = [],
}: ScanSlice): Record<"rows" | "bytes" | "largest", number> {
  let [bytes, largest] = [0, 0];
  for (const { key, row } of entries) {
    bytes += key.length + row.length;
    largest = Math.max(largest, key.length + row.length);
  }
  for (const key of damaged) bytes += key.length;
  return { rows: entries.length + damaged.length, bytes, largest };
}
