/**
 * The row that a node stores for a key. It consists of a local header, which never leaves the node,
 * and the record, which is the same on every replica:
 *
 *     reserved epoch   varint   the epoch this node must use for its next dot of the key, or 0
 *     record           bytes    to the end of the row
 */
import { ByteReader, ByteWriter, allocTransient, varintBytes } from "../base/bytes.ts";
import type { Collectable } from "../model/causality/collectable.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import {
  decodeRecord,
  digestOf,
  identityEndOf,
  isMarkedRecord,
  mayBeDead,
} from "../model/causality/record-codec.ts";
import { withoutDeadEntries } from "../model/causality/pruning.ts";
import { peekEntryCount, recordBytes, writeRecord } from "../model/causality/record-codec.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { deadFromMs, isDead } from "../model/causality/register.ts";

export interface Row {
  readonly reservedEpoch: number;
  readonly record: CausalRecord;
}

export function encodeRow(reservedEpoch: number, record: CausalRecord): Uint8Array {
  const size = varintBytes(reservedEpoch) + recordBytes(record);
  const writer = new ByteWriter(allocTransient(size));
  writer.varint(reservedEpoch);
  writeRecord(writer, record);
  return writer.finishExact();
}

/** Builds a row from an already encoded record. */
export function wrapRecord(reservedEpoch: number, record: Uint8Array): Uint8Array {
  const head = varintBytes(reservedEpoch);
  const row = allocTransient(head + record.length);
  if (reservedEpoch !== 0) new ByteWriter(row).varint(reservedEpoch);
  row.set(record, head);
  return row;
}

export function decodeRow(row: Uint8Array): Row | undefined {
  const reader = new ByteReader(row);
  const reservedEpoch = reader.varint();
  if (reader.failed) return undefined;
  const record = decodeRecord(row, reader.offset);
  return record === undefined ? undefined : { reservedEpoch, record };
}

/** The offset of the record in a row without a reserved epoch. */
export const UNRESERVED_HEAD_BYTES = 1;

/** Whether the row has a reserved actor epoch. Also true for an empty, malformed row. */
export function hasReservation(row: Uint8Array): boolean {
  return row[0] !== 0;
}

/** Returns a view of the encoded record in a row. */
export function recordBytesOf(row: Uint8Array): Uint8Array {
  return row.subarray(recordStart(row));
}

export function rowDigest(row: Uint8Array, reused?: { high: number; low: number }): RecordDigest {
  return digestOf(row, recordStart(row), row.length, reused);
}

/** Compares what `rowDigest` hashes. A write changes the context, so this normally ends early. */
export function hasSameVersion(row: Uint8Array, other: Uint8Array): boolean {
  const start = recordStart(row);
  const shift = recordStart(other) - start;
  if (start === row.length) return start + shift === other.length;
  const end = Math.min(identityEndOf(row, start), row.length);
  for (let at = start; at < end; at++) if (row[at] !== other[at + shift]) return false;
  return true;
}

/** Whether the row is the header of a large collection. This decodes nothing. */
export function isMarkedRow(row: Uint8Array): boolean {
  return isMarkedRecord(row, recordStart(row));
}

/** A fast, conservative check of whether the row is a tombstone or will expire completely. */
function mayBeDeadRow(row: Uint8Array): boolean {
  return mayBeDead(row, recordStart(row));
}

/** Whether all values in the row are deleted or expired. */
export function isDeadRow(row: Uint8Array, wallMs: number): boolean {
  if (!mayBeDeadRow(row)) return false;
  const decoded = decodeRow(row);
  return decoded !== undefined && isDead(decoded.record, wallMs);
}

export function collectableKind(
  row: Uint8Array,
  wallMs: number,
  deadEntriesMin: number,
): Collectable | undefined {
  const record = mayBeDeadRow(row) ? decodeRow(row)?.record : undefined;
  if (record !== undefined && isDead(record, wallMs)) {
    // The header of an expired collection must outlive its chunks, so it is cleared with them.
    if (isMarkedRow(row)) return undefined;
    return record.isTombstone ? "tombstone" : "expired";
  }
  return isPrunableRow(row, deadEntriesMin) ? "prunable" : undefined;
}

/** Returns the wall-clock time from which the row is collectable, or Infinity. */
export function collectableFromMs(row: Uint8Array, deadEntriesMin: number): number {
  return isPrunableRow(row, deadEntriesMin) ? 0 : rowDeadFromMs(row);
}

/** Returns `deadFromMs` of the row's record. A row that cannot be dead is not decoded. */
export function rowDeadFromMs(row: Uint8Array): number {
  const record = mayBeDeadRow(row) ? decodeRow(row)?.record : undefined;
  return record === undefined ? Number.POSITIVE_INFINITY : deadFromMs(record);
}

/**
 * Whether the row has at least `deadEntriesMin` context entries to prune. A row that may expire
 * completely is never pruned, so a row is only ever collectable as one kind.
 */
export function isPrunableRow(row: Uint8Array, deadEntriesMin: number): boolean {
  if (peekEntryCount(row, recordStart(row)) <= deadEntriesMin || mayBeDeadRow(row)) return false;
  const record = decodeRow(row)?.record;
  if (record === undefined) return false;
  return record.context.length - withoutDeadEntries(record).context.length >= deadEntriesMin;
}

/** Returns the offset of the record in a row. */
export function recordStart(row: Uint8Array): number {
  let at = 0;
  while (at < row.length && row[at]! >= 0x80) at++;
  return Math.min(at + 1, row.length);
}
