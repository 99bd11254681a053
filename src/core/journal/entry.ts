/**
 * A journal entry: one atomic write on one member. docs/internals/journal.md explains its use.
 *
 *     entry   │ length u32 │ time u64 │ time - previous │ age │ flags u8 │ commit │ count │ rows │
 *     commit  │ partition │ sequence │, if flagged
 *     row     │ key │ flags u8 │ write ID u64, if flagged │ count │ paths … │ record blob │
 *
 * `previous` is the time of the entry before it in the same journal, so a reader can tell whether
 * entries are missing. `age` is 1 + time - stamp, or 0 for an entry without a stamp. A page is a
 * sequence of entries, and so is the response to a read.
 */
import { ByteReader, type ByteWriter } from "../base/bytes.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import type { Key } from "../model/keys/key.ts";

/** The stamp of a record that was copied from elsewhere, and may have been replaced long ago. */
export const NO_STAMP = 0;

/**
 * Like `NO_STAMP`, for a state that may be in no other entry, such as a record that is restored
 * into a Dynamo bucket.
 */
export const OLDEST_STAMP = 1;

/**
 *     rows     the records are those of the member's rows after the write
 *     deltas   the records are only deltas, because the member has no readable rows to merge into
 *     expiry   like `rows`, after tombstone GC has removed expired values
 */
const ORIGINS = ["rows", "deltas", "expiry"] as const;
export type EntryOrigin = (typeof ORIGINS)[number];

export interface JournalRow {
  readonly key: Key;
  readonly record: Uint8Array;
  /** The digest of the write's delta, which is equal on all replicas, unless that is `record`. */
  readonly writeId: RecordDigest | undefined;
  /** The paths whose dots have changed. That of a plain value is empty. */
  readonly paths: readonly string[];
  /** Set if a commit has removed the row because a request found it expired. */
  readonly isExpiry?: boolean;
  /** The journal of a backup stores this in place of `record`. No read returns the field. */
  readonly delta?: Uint8Array;
}

/** Identifies a group of a commit log. */
export interface CommitId {
  readonly partition: number;
  /** The fencing token of the group. */
  readonly sequence: number;
}

export interface JournalEntry {
  /** The cluster time at which the member stored the write. See `cluster-clock.ts`. */
  readonly time: number;
  /** The merge sets this if `time` has turned out to be too early. It is not stored. */
  readonly correctedTime?: number;
  /** A cluster time at which no later write had replaced this one yet, or `NO_STAMP`. */
  readonly stamp: number;
  readonly origin: EntryOrigin;
  /** Set if the rows come from a commit log. */
  readonly commit?: CommitId | undefined;
  readonly rows: readonly JournalRow[];
}

/** The position of an encoded entry. It has the bytes up to `end`. */
export interface EntryHead {
  readonly time: number;
  readonly previous: number;
  readonly end: number;
  /** Whether the entry before it is an earlier group of the same log entry. */
  readonly isContinuation: boolean;
}

/** The paths of a write of a plain value. */
export const VALUE_PATH: readonly string[] = [""];
const LENGTH_BYTES = 4;
const OVERHEAD_BYTES_MAX = { entry: 44, row: 20, path: 4 };
const FLAGS = { origin: 3, hasCommit: 4, isContinuation: 8 };
const ROW_FLAGS = { hasWriteId: 1, isExpiry: 2 };

/** Returns an upper bound of the size of an entry with these rows. */
export function entryBytesMax(rows: readonly JournalRow[]): number {
  let bytes = OVERHEAD_BYTES_MAX.entry;
  for (const { key, record, paths } of rows) {
    bytes += OVERHEAD_BYTES_MAX.row + key.length + record.length;
    for (const path of paths) bytes += OVERHEAD_BYTES_MAX.path + path.length;
  }
  return bytes;
}

export function writeEntry(
  writer: ByteWriter,
  entry: JournalEntry,
  previous: number,
  isContinuation = false,
): void {
  const { time, stamp, commit, rows } = entry;
  const start = writer.length;
  writer.u32(0);
  writer.u64(time);
  writer.varint(time - previous);
  writer.varint(stamp === NO_STAMP ? 0 : 1 + Math.max(0, time - stamp));
  const flags = (commit ? FLAGS.hasCommit : 0) | (isContinuation ? FLAGS.isContinuation : 0);
  writer.u8(ORIGINS.indexOf(entry.origin) | flags);
  if (commit !== undefined) {
    writer.varint(commit.partition);
    writer.varint(commit.sequence);
  }
  writer.varint(rows.length);
  for (const { key, record, writeId, paths, isExpiry } of rows) {
    writer.binary(key);
    writer.u8((writeId ? ROW_FLAGS.hasWriteId : 0) | (isExpiry ? ROW_FLAGS.isExpiry : 0));
    if (writeId !== undefined) {
      writer.u32(writeId.high);
      writer.u32(writeId.low);
    }
    writer.varint(paths.length);
    for (const path of paths) writer.binary(path);
    writer.blob(record);
  }
  writer.patchU32(start, writer.length - start - LENGTH_BYTES);
}

/** Returns undefined at the end of the bytes, or if the entry at `start` is cut off. */
export function readEntryHead(bytes: Uint8Array, start: number): EntryHead | undefined {
  const reader = new ByteReader(bytes, start);
  const end = start + LENGTH_BYTES + reader.u32();
  const time = reader.u64();
  const previous = time - reader.varint();
  reader.varint();
  const isContinuation = (reader.u8() & FLAGS.isContinuation) !== 0;
  return reader.failed || end > bytes.length ? undefined : { time, previous, end, isContinuation };
}

/** Returns undefined if the bytes are malformed. The records are views of them. */
export function decodeEntries(bytes: Uint8Array): JournalEntry[] | undefined {
  const reader = new ByteReader(bytes);
  const entries: JournalEntry[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    const end = reader.u32() + reader.offset;
    const time = reader.u64();
    reader.varint();
    const age = reader.varint();
    const flags = reader.u8();
    const origin = ORIGINS[flags & FLAGS.origin];
    const commit =
      (flags & FLAGS.hasCommit) === 0
        ? undefined
        : { partition: reader.varint(), sequence: reader.varint() };
    const rows: JournalRow[] = [];
    for (let left = reader.varint(); left > 0 && !reader.failed; left--) rows.push(readRow(reader));
    if (origin === undefined || reader.offset !== end) return undefined;
    entries.push({ time, stamp: age === 0 ? NO_STAMP : time + 1 - age, origin, commit, rows });
  }
  return reader.failed ? undefined : entries;
}

function readRow(reader: ByteReader): JournalRow {
  const key = reader.binary() as Key;
  const flags = reader.u8();
  const writeId =
    (flags & ROW_FLAGS.hasWriteId) === 0 ? undefined : { high: reader.u32(), low: reader.u32() };
  const count = reader.varint();
  const paths: string[] = [];
  while (paths.length < count && !reader.failed) paths.push(reader.binary());
  const row = { key, record: reader.blob(), writeId, paths };
  return (flags & ROW_FLAGS.isExpiry) === 0 ? row : { ...row, isExpiry: true };
}
