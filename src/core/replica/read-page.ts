/**
 * Reads a replica's page of a range from its engine. The page ends after `limit` rows that are not
 * deleted or expired, or at the bounds on rows and bytes, so a long run of tombstones takes several
 * requests instead of a long pause.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { hash32OfString } from "../base/hashes/hash.ts";
import { ABSENT_DIGEST, type RecordDigest } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { isDead } from "../model/causality/register.ts";
import { onlyDotOf } from "../model/causality/simple-overwrite.ts";
import { versionOfDot } from "../model/crdt/key-version.ts";
import type { Key } from "../model/keys/key.ts";
import { type LocalPage, type PageRow, RangePage } from "../protocol/range-page.ts";
import {
  storedBounds,
  RANGE_BYTES_MAX,
  RANGE_ROWS_MAX,
  rangeAfter,
  type RangeQuery,
  type RangeResultEntry,
} from "../protocol/range.ts";
import { DAMAGED, type RangeReader } from "../storage/engine.ts";
import { decodeRow, recordStart, rowDigest } from "../storage/row.ts";

/**
 * The engine reads whole rows, whose size is not known in advance. The first batch is therefore
 * small, and later ones fit the remaining bytes if their rows are no larger than those so far.
 */
const BATCH_ROWS = { first: 4, max: 64 };
const FULL: RecordDigest = { high: 1, low: 1 };
const UNREADABLE: RecordDigest = { high: 2, low: 2 };

export function readPage(
  engine: RangeReader,
  { partition, key: prefix }: { readonly partition: number; readonly key: Key },
  query: RangeQuery,
  wallMs: number,
): LocalPage {
  const { reverse, limit } = query;
  const rows: StoredRow[] = [];
  let [live, bytes, largest] = [0, 0, 0];
  let count = Math.min(BATCH_ROWS.first, limit + 1);
  for (let rest = query; rest.from < rest.to; rest = rangeAfter(rest, rows.at(-1)!.suffix)) {
    const { from, to } = storedBounds(prefix, rest);
    const batch = engine.range(partition, from, to, reverse, count);
    for (const { key, row } of batch) {
      const size = key.length + (row === DAMAGED ? 0 : row.length - recordStart(row));
      bytes += size;
      const isTooLarge = bytes > RANGE_BYTES_MAX && rows.length > 0;
      if (live === limit || rows.length === RANGE_ROWS_MAX || isTooLarge) {
        return localPage(reverse, rows, true);
      }
      const stored = new StoredRow(key.slice(prefix.length), row === DAMAGED ? EMPTY_BYTES : row);
      rows.push(stored);
      if (stored.plain !== undefined || stored.isDamaged || !isDead(stored.record, wallMs)) live++;
      largest = Math.max(largest, size);
    }
    if (batch.length < count) break;
    // One row more than the limit shows whether the range continues.
    const wanted = Math.max(limit - live, rows.length - live) + 1;
    const fitting = Math.max(1, Math.ceil((RANGE_BYTES_MAX - bytes) / largest));
    count = Math.min(wanted, fitting, BATCH_ROWS.max);
  }
  return localPage(reverse, rows, false);
}

class StoredRow implements PageRow {
  readonly suffix: string;
  readonly plain: RangeResultEntry | undefined;
  readonly isDamaged: boolean;
  readonly #bytes: Uint8Array;
  #record: CausalRecord | undefined;

  constructor(suffix: string, bytes: Uint8Array) {
    const dot = onlyDotOf(bytes, recordStart(bytes));
    this.suffix = suffix;
    this.plain = dot && { suffix, values: [dot.value], version: versionOfDot(dot) };
    this.#bytes = bytes;
    this.#record = dot === undefined ? decodeRow(bytes)?.record : undefined;
    this.isDamaged = dot === undefined && this.#record === undefined;
  }

  get record(): CausalRecord {
    return (this.#record ??= decodeRow(this.#bytes)?.record ?? EMPTY_RECORD);
  }

  get digest(): RecordDigest {
    return this.isDamaged ? UNREADABLE : rowDigest(this.#bytes);
  }
}

function localPage(reverse: boolean, rows: readonly StoredRow[], isFull: boolean): LocalPage {
  const digest = (): RecordDigest => {
    const ofRows = rows.reduce((sum, row) => chain(sum, row.suffix, row.digest), ABSENT_DIGEST);
    return isFull ? chain(ofRows, "", FULL) : ofRows;
  };
  return { page: new RangePage(reverse, rows, isFull), digest };
}

function chain(digest: RecordDigest, suffix: string, row: RecordDigest): RecordDigest {
  return {
    high: (hash32OfString(suffix, digest.high) ^ row.high) >>> 0,
    low: (hash32OfString(suffix, ~digest.low) ^ row.low) >>> 0,
  };
}
