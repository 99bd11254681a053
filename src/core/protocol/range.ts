/**
 * The query and the result of a `range` request, which reads one page of keys in order.
 *
 * The request's key is the prefix with which all keys of the range start. Every position is a
 * suffix of that key, so a request cannot leave the keys for which it was authorized. The prefix is
 * a tuple key. In a grouped bucket, it can also be a plain key, or the keyspace of either kind.
 *
 *     query    │ reverse u8 │ limit │ from │ hasTo u8 │ to │
 *     result   │ hasNext u8 │ next │ count │ count × entry │
 *     entry    │ suffix │ version │ 2 × valueCount + isCounter │ values │
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  boundAfter,
  bucketOf,
  isKeyspace,
  type Key,
  type KeyBounds,
  kindOf,
  prefixBounds,
  USER_KEY_BYTES_MAX,
} from "../model/keys/key.ts";
import type { Partitioner } from "../model/ring/slot.ts";
import { type KeyVersion, readVersion, writeVersion } from "../model/crdt/key-version.ts";

/** The most rows in a page, including tombstones and expired rows. */
export const RANGE_ROWS_MAX = 1_024;
/** A page is larger than this only if it has a single row. */
export const RANGE_BYTES_MAX: number = 1024 * 1024;
/** An upper bound above all suffixes, because it is not a byte. */
export const RANGE_END = "\u0100";
export const RANGE_BOUND_BYTES_MAX: number = USER_KEY_BYTES_MAX + 1;

export interface RangeQuery {
  /** The lowest suffix to include. */
  readonly from: string;
  /** The lowest suffix to exclude. */
  readonly to: string;
  readonly reverse: boolean;
  readonly limit: number;
}

export interface RangeResultEntry {
  readonly suffix: string;
  /**
   * The siblings, newest first. Empty if a replica's row is damaged, so that the page has no quorum
   * for this key. The client then reads it with a get.
   */
  readonly values: readonly Uint8Array[];
  readonly version: KeyVersion;
  readonly isCounter?: boolean;
}

export interface RangeResult {
  readonly entries: readonly RangeResultEntry[];
  /**
   * The suffix after which the range continues, or undefined at its end. A page can have fewer
   * entries than the limit, or none, although the range continues.
   */
  readonly next: string | undefined;
}

/** Returns the part of a range that follows a position in its direction. */
export function rangeAfter(query: RangeQuery, suffix: string): RangeQuery {
  if (query.reverse) return suffix < query.to ? { ...query, to: suffix } : query;
  return suffix < query.from ? query : { ...query, from: boundAfter(suffix) };
}

/** Whether the prefix of a range has the first part of its tuple keys, which chooses their slot. */
export function isPrefixOfSlot(prefix: Key): boolean {
  return kindOf(prefix) === "tuple" && !isKeyspace(prefix);
}

/** Returns an error message if the keys with this prefix are not in one partition. */
export function checkRangePrefix(partitioner: Partitioner, prefix: Key): string | undefined {
  if (isPrefixOfSlot(prefix)) return undefined;
  if (partitioner.groupPartitionOf(prefix) !== undefined) return undefined;
  const bucket = bucketOf(prefix);
  return (
    `bucket ${bucket} is sharded, so a range needs the first part of its tuple keys as a prefix; ` +
    `to list any keys in order, run gramme bucket set ${bucket} --group main, ` +
    "or use a scan, which has no order"
  );
}

/** Converts suffixes to the bounds that an engine takes. */
export function storedBounds(prefix: Key, { from, to }: KeyBounds): KeyBounds {
  return { from: prefix + from, to: to === RANGE_END ? prefixBounds(prefix).to : prefix + to };
}

export function writeBounds(writer: ByteWriter, { from, to }: KeyBounds): void {
  writer.binary(from);
  writer.u8(to === RANGE_END ? 0 : 1);
  if (to !== RANGE_END) writer.binary(to);
}

export function readBounds(reader: ByteReader): KeyBounds {
  const [from, hasTo] = [reader.binary(), reader.u8()];
  if (hasTo > 1) reader.fail();
  return { from, to: hasTo === 0 ? RANGE_END : reader.binary() };
}

export function encodeRangeQuery({ from, to, reverse, limit }: RangeQuery): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(reverse ? 1 : 0);
  writer.varint(limit);
  writeBounds(writer, { from, to });
  return writer.finish();
}

export function decodeRangeQuery(bytes: Uint8Array): RangeQuery | undefined {
  if (bytes.length > 3 * RANGE_BOUND_BYTES_MAX) return undefined;
  const reader = new ByteReader(bytes);
  const direction = reader.u8();
  const limit = reader.varint();
  const { from, to } = readBounds(reader);
  const query = { from, to, reverse: direction === 1, limit };
  return reader.finished && direction <= 1 && isValidRangeQuery(query) ? query : undefined;
}

export function isValidRangeQuery({ from, to, limit }: RangeQuery): boolean {
  if (Math.max(from.length, to.length) > RANGE_BOUND_BYTES_MAX) return false;
  return Number.isInteger(limit) && limit >= 1 && limit <= RANGE_ROWS_MAX;
}

export function encodeRangeResult({ entries, next }: RangeResult): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(next === undefined ? 0 : 1);
  if (next !== undefined) writer.binary(next);
  writer.varint(entries.length);
  for (const { suffix, values, version, isCounter } of entries) {
    writer.binary(suffix);
    writeVersion(writer, version);
    writer.varint(2 * values.length + (isCounter === true ? 1 : 0));
    for (const value of values) writer.blob(value);
  }
  return writer.finish();
}

/** The values are views of `bytes`. */
export function decodeRangeResult(bytes: Uint8Array): RangeResult | undefined {
  const reader = new ByteReader(bytes);
  const next = reader.u8() === 0 ? undefined : reader.binary();
  const entries: RangeResultEntry[] = [];
  for (let count = reader.varint(); count > 0 && !reader.failed; count--) {
    const [suffix, version] = [reader.binary(), readVersion(reader)];
    const values: Uint8Array[] = [];
    const head = reader.varint();
    for (let left = Math.floor(head / 2); left > 0 && !reader.failed; left--) {
      values.push(reader.blob());
    }
    entries.push({ suffix, values, version, ...(head % 2 === 1 && { isCounter: true }) });
  }
  return reader.finished ? { entries, next } : undefined;
}
