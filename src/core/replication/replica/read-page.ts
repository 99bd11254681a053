/**
 * Reads a replica's page of a range from its engine. The page ends after `limit` rows that are not
 * deleted or expired, or at the bounds on rows and bytes, so a long run of tombstones takes several
 * requests instead of a long pause.
 */
import { hash32OfString } from "../../base/hash.ts";
import { ABSENT_DIGEST, type RecordDigest } from "../../model/causality/record-codec.ts";
import { EMPTY_RECORD } from "../../model/causality/record.ts";
import { isDead } from "../../model/causality/register.ts";
import type { Key } from "../../model/ring/key.ts";
import { type LocalPage, type PageRow, RangePage } from "../../protocol/range-page.ts";
import {
  storedBounds,
  RANGE_BYTES_MAX,
  RANGE_ROWS_MAX,
  rangeAfter,
  type RangeQuery,
} from "../../protocol/range.ts";
import { DAMAGED, type RangeReader } from "../../storage/engine.ts";
import { decodeRow, recordBytesOf, rowDigest } from "../../storage/row.ts";

/**
 * The engine reads whole rows, whose size is not known in advance. The first batch is therefore
 * small, and later ones fit the remaining bytes if their rows are no larger than those so far.
 */
const BATCH_ROWS = { first: 4, max: 32 };

export function readPage(
  engine: RangeReader,
  { partition, key: prefix }: { readonly partition: number; readonly key: Key },
  query: RangeQuery,
  wallMs: number,
): LocalPage {
  const { reverse, limit } = query;
  const rows: PageRow[] = [];
  let digest = ABSENT_DIGEST;
  let [live, bytes, largest] = [0, 0, 0];
  let count = Math.min(BATCH_ROWS.first, limit + 1);
  for (let rest = query; rest.from < rest.to; rest = rangeAfter(rest, rows.at(-1)!.suffix)) {
    const { from, to } = storedBounds(prefix, rest);
    const batch = engine.range(partition, from, to, reverse, count);
    for (const { key, row } of batch) {
      const size = key.length + (row === DAMAGED ? 0 : recordBytesOf(row).length);
      bytes += size;
      const isTooLarge = bytes > RANGE_BYTES_MAX && rows.length > 0;
      if (live === limit || rows.length === RANGE_ROWS_MAX || isTooLarge) {
        return { page: new RangePage(reverse, rows, true), digest: chain(digest, "", FULL) };
      }
      const suffix = key.slice(prefix.length);
      const record = row === DAMAGED ? undefined : decodeRow(row)?.record;
      rows.push({ suffix, record: record ?? EMPTY_RECORD, isDamaged: record === undefined });
      digest = chain(digest, suffix, row === DAMAGED || !record ? UNREADABLE : rowDigest(row));
      if (record === undefined || !isDead(record, wallMs)) live++;
      largest = Math.max(largest, size);
    }
    if (batch.length < count) break;
    // One row more than the limit shows whether the range continues.
    const wanted = Math.max(limit - live, rows.length - live) + 1;
    const fitting = Math.max(1, Math.ceil((RANGE_BYTES_MAX - bytes) / largest));
    count = Math.min(wanted, fitting, BATCH_ROWS.max);
  }
  return { page: new RangePage(reverse, rows, false), digest };
}

const FULL: RecordDigest = { high: 1, low: 1 };
const UNREADABLE: RecordDigest = { high: 2, low: 2 };

function chain(digest: RecordDigest, suffix: string, row: RecordDigest): RecordDigest {
  return {
    high: (hash32OfString(suffix, digest.high) ^ row.high) >>> 0,
    low: (hash32OfString(suffix, ~digest.low) ^ row.low) >>> 0,
  };
}
