/**
 * The codec for log records. A record is a header, a key and a row; see
 * `docs/internals/formats/log-engine.md`.
 *
 * Both checksums are computed when the record is created. The header checksum is seeded with the
 * record's position, so a valid record left at the wrong position by a lost or misdirected write
 * fails verification.
 */
import { crc32c } from "../../base/hashes/crc32c.ts";
import { type Key, KEY_BYTES_MAX } from "../../model/keys/key.ts";

export const RECORD_HEADER_BYTES = 28;
export const KIND_ROW = 1;
/** Marks a key whose row was damaged. The record has no row bytes. */
export const KIND_DAMAGED = 2;
/** Marks the removal of a key. The record has no row bytes. */
export const KIND_REMOVED = 3;
const FLAG_MORE = 1;
const U32 = 0x1_0000_0000;

/** The position of a new record in the log. */
export interface RecordPosition {
  segment: number;
  offset: number;
  sequence: number;
  /** The number of bytes of the segment that are durable when the record is created. */
  durable: number;
}

/** A decoded record header. It is overwritten for each record, so that a scan does not allocate. */
export class RecordHeader {
  sequence = 0;
  kind = 0;
  hasMore = false;
  partition = 0;
  keyLength = 0;
  rowLength = 0;
  durable = 0;

  get length(): number {
    return RECORD_HEADER_BYTES + this.keyLength + this.rowLength;
  }
}

export function recordLength(key: Key, rowLength: number): number {
  return RECORD_HEADER_BYTES + key.length + rowLength;
}

/** Encodes a record into `bytes` at `at`. The buffer must be large enough. */
export function writeRecord(
  bytes: Uint8Array,
  at: number,
  position: RecordPosition,
  kind: number,
  hasMore: boolean,
  partition: number,
  key: Key,
  row: Uint8Array,
): void {
  writeRecordHead(bytes, at, position, kind, hasMore, partition, key, row);
  bytes.set(row, at + RECORD_HEADER_BYTES + key.length);
}

/** Like `writeRecord`, but encodes only the header and the key. */
export function writeRecordHead(
  bytes: Uint8Array,
  at: number,
  position: RecordPosition,
  kind: number,
  hasMore: boolean,
  partition: number,
  key: Key,
  row: Uint8Array,
): void {
  const keyAt = at + RECORD_HEADER_BYTES;
  for (let i = 0; i < key.length; i++) bytes[keyAt + i] = key.charCodeAt(i);
  putU16(bytes, at + 8, Math.floor(position.sequence / U32));
  putU32(bytes, at + 10, position.sequence);
  bytes[at + 14] = kind;
  bytes[at + 15] = hasMore ? FLAG_MORE : 0;
  putU16(bytes, at + 16, partition);
  putU16(bytes, at + 18, key.length);
  putU32(bytes, at + 20, row.length);
  putU32(bytes, at + 24, position.durable);
  putU32(bytes, at + 4, crc32c(row, 0, row.length, 0));
  putU32(bytes, at, headerChecksum(bytes, at, key.length, position.segment, position.offset));
}

/**
 * Decodes the header at `at` into `header`, expecting the record at `offset` of `segment`. Returns
 * false if the header is invalid, or if the header and key extend past `end`.
 */
export function readHeader(
  header: RecordHeader,
  bytes: Uint8Array,
  at: number,
  end: number,
  segment: number,
  offset: number,
): boolean {
  if (at + RECORD_HEADER_BYTES > end) return false;
  const kind = bytes[at + 14]!;
  if (kind < KIND_ROW || kind > KIND_REMOVED) return false;
  const keyLength = u16At(bytes, at + 18);
  if (keyLength === 0 || keyLength > KEY_BYTES_MAX) return false;
  // Cheap checks precede the checksum, because resynchronization tries every byte of a large row.
  if (u32At(bytes, at + 24) > offset || bytes[at + 15]! > FLAG_MORE) return false;
  if (at + RECORD_HEADER_BYTES + keyLength > end) return false;
  if (headerChecksum(bytes, at, keyLength, segment, offset) !== u32At(bytes, at)) return false;
  header.sequence = u16At(bytes, at + 8) * U32 + u32At(bytes, at + 10);
  header.kind = kind;
  header.hasMore = (bytes[at + 15]! & FLAG_MORE) !== 0;
  header.partition = u16At(bytes, at + 16);
  header.keyLength = keyLength;
  header.rowLength = u32At(bytes, at + 20);
  header.durable = u32At(bytes, at + 24);
  return true;
}

/** Returns whether the row of a record with a valid header is complete and matches its checksum. */
export function isRowIntact(
  header: RecordHeader,
  bytes: Uint8Array,
  at: number,
  end: number,
): boolean {
  const rowAt = at + RECORD_HEADER_BYTES + header.keyLength;
  const rowEnd = rowAt + header.rowLength;
  return rowEnd <= end && crc32c(bytes, rowAt, rowEnd, 0) === u32At(bytes, at + 4);
}

const HEADER = new RecordHeader();

/** Returns whether the bytes are the complete, intact record expected at this position. */
export function isRecordOf(
  bytes: Uint8Array,
  segment: number,
  offset: number,
  partition: number,
  length: number,
): boolean {
  return (
    bytes.length === length &&
    readHeader(HEADER, bytes, 0, length, segment, offset) &&
    HEADER.partition === partition &&
    HEADER.length === length &&
    isRowIntact(HEADER, bytes, 0, length)
  );
}

const POSITION_BYTES = new Uint8Array(8);

function headerChecksum(
  bytes: Uint8Array,
  at: number,
  keyLength: number,
  segment: number,
  offset: number,
): number {
  putU32(POSITION_BYTES, 0, segment);
  putU32(POSITION_BYTES, 4, offset);
  const seed = crc32c(POSITION_BYTES, 0, POSITION_BYTES.length, 0);
  return crc32c(bytes, at + 8, at + RECORD_HEADER_BYTES + keyLength, seed);
}

function putU16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 8;
  bytes[at + 1] = value;
}

function putU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

function u16At(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 8) | bytes[at + 1]!;
}

function u32At(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0
  );
}
