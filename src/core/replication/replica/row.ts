/**
 * A row: what one node stores for a key. It is the record, which is the same on every owner, behind
 * what is this node's own business and never leaves it:
 *
 *     reserved epoch   varint   the epoch this node must use for its next dot of the key, or 0
 *     record           bytes    to the end of the row
 */
import { ByteReader, ByteWriter, allocTransient, varintBytes } from "../../base/bytes.ts";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import { decodeRecord, digestOf, mayBeDead } from "../../model/causality/record-codec.ts";
import { recordBytes, writeRecord } from "../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { isDead } from "../../model/causality/register.ts";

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

/** A row around a record that is already encoded. */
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

/** Where the record of a row begins that reserves no epoch. */
export const UNRESERVED_HEAD_BYTES = 1;

/** Whether an epoch is reserved, or the row is not one. */
export function hasReservation(row: Uint8Array): boolean {
  return row[0] !== 0;
}

/** The encoded record inside a row, as a view. */
export function recordBytesOf(row: Uint8Array): Uint8Array {
  return row.subarray(recordStart(row));
}

export function rowDigest(row: Uint8Array): RecordDigest {
  return digestOf(row, recordStart(row));
}

/** Whether nothing is alive in it, or nothing will be at some time: maybe, but quickly said. */
export function mayBeDeadRow(row: Uint8Array): boolean {
  return mayBeDead(row, recordStart(row));
}

/** Whether nothing is alive in it: deleted, or expired. */
export function isDeadRow(row: Uint8Array, wallMs: number): boolean {
  if (!mayBeDeadRow(row)) return false;
  const decoded = decodeRow(row);
  return decoded !== undefined && isDead(decoded.record, wallMs);
}

function recordStart(row: Uint8Array): number {
  let at = 0;
  while (at < row.length && row[at]! >= 0x80) at++;
  return Math.min(at + 1, row.length);
}
