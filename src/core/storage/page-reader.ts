/**
 * Reads the rows of a partition page by page, for transfers to peers and for backups.
 *
 * The node keeps no state between pages. Each page ends with a cursor, which the requester sends
 * back to get the next one, so a repeated request just reads its page again. A cursor is the
 * engine's position, tagged with the partition and the boot. After a restart the engine may order
 * its rows differently, so an older cursor is rejected, and the requester has to start again.
 *
 * Together the pages have the guarantees of `RowScanner.scan`. The caller checks epochs and
 * ownership, and sets the pace.
 */
import type { Key } from "../model/keys/key.ts";
import type { RowScanner, ScanPosition, ScanSlice } from "./engine.ts";
import { formatPosition, KeyspaceScanner, parsePosition } from "./keyspace-scanner.ts";
import { DAMAGED_KEYS_MAX } from "./page-limits.ts";

/** The cursor with which a scan starts, and the cursor that its last page returns. */
export const NO_CURSOR = "";
/** The most rows per engine scan. It is small because later rows may be much larger. */
const SLICE_ROWS_MAX = 32;

/** Selects the rows of a scan, and the part of each row that it returns. */
export interface RowFilter {
  /** The keyspaces to read. Without them, the scan reads the whole partition. */
  readonly keyspaces?: readonly string[] | undefined;
  /** Returns undefined to leave the row out. */
  readonly recordOf: (row: Uint8Array, key: Key) => Uint8Array | undefined;
}

/** A page ends at the first limit that it reaches. Rows that the filter leaves out count too. */
export interface PageLimits {
  readonly rows: number;
  /** A page may exceed this size by one row, or else reach twice this size. */
  readonly bytes: number;
  readonly isTimeUp?: () => boolean;
}

export interface PageRequest {
  /** A number that differs between the boots of the node. */
  readonly boot: number;
  readonly partition: number;
  readonly cursor: string;
  readonly filter: RowFilter;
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
 * `unknown-cursor`: the cursor is from another boot or partition. `gap`: the engine has failed, and
 * the page could omit rows.
 */
export type PageFailure = "unknown-cursor" | "gap";

/**
 * A page is a series of slices, each the result of one engine scan, and can end only between them.
 * The first slice has one row, and later ones fit the page if their rows have the mean size so far.
 * A slice that turns out too large is read again, one row at a time.
 */
export function readRowPage(engine: RowScanner, request: PageRequest): RowPage | PageFailure {
  const { partition, cursor, filter, limits } = request;
  const tag = tagOf(request);
  if (cursor !== NO_CURSOR && !cursor.startsWith(tag)) return "unknown-cursor";
  const { keyspaces, recordOf } = filter;
  const scanner = keyspaces && new KeyspaceScanner(engine, keyspaces);
  const records: RowPage["records"][number][] = [];
  const damaged: Key[] = [];
  let position = positionOf(request);
  let [rows, bytes, count, countMax] = [0, 0, 1, SLICE_ROWS_MAX];
  for (;;) {
    const slice = (scanner ?? engine).scan(partition, position, count);
    if (slice.hasGap) return "gap";
    const size = sizeOf(slice);
    const total = bytes + size.bytes;
    if (count > 1 && total > 2 * limits.bytes && total - size.largest > limits.bytes) {
      count = countMax = 1;
      continue;
    }
    position = slice.next;
    rows += size.rows;
    bytes = total;
    for (const { key, row } of slice.entries) {
      const record = recordOf(row, key);
      if (record !== undefined) records.push({ key, record });
    }
    damaged.push(...(slice.damaged ?? []));
    if (position === undefined) return { records, damaged, rows, bytes, next: NO_CURSOR };
    const isFull =
      rows >= limits.rows ||
      bytes >= limits.bytes ||
      damaged.length > DAMAGED_KEYS_MAX - SLICE_ROWS_MAX;
    if (isFull || limits.isTimeUp?.() === true) {
      return { records, damaged, rows, bytes, next: tag + formatPosition(position) };
    }
    const fitting = bytes === 0 ? countMax : Math.floor(((limits.bytes - bytes) * rows) / bytes);
    count = Math.max(1, Math.min(countMax, fitting, limits.rows - rows));
  }
}

/** Returns undefined for the start of a scan, and for an unknown cursor. */
export function positionOf(request: Omit<PageRequest, "limits">): ScanPosition | undefined {
  const [{ cursor }, tag] = [request, tagOf(request)];
  return cursor.startsWith(tag) ? parsePosition(cursor.slice(tag.length)) : undefined;
}

function tagOf({ boot, partition }: Pick<PageRequest, "boot" | "partition">): string {
  return `${boot}/${partition}/`;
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
