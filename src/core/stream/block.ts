/**
 * A block is the unit in which rows move in bulk. It is read in one turn of the event loop, sent as
 * one byte string, and stored in one turn.
 *
 *     u32 CRC-32C of the rest · u8 flags · varint gcEpoch · varint readRows · bytes next ·
 *     (key · bytes record)…
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { crc32c } from "../base/hashes/crc32c.ts";
import type { Key } from "../model/keys/key.ts";
import { readKey, writeKey } from "../codec/key-codec.ts";
import { CURSOR_BYTES_MAX } from "../storage/page-limits.ts";

export interface BlockRow {
  readonly key: Key;
  /** An encoded record. It is empty if the sender cannot read the row. */
  readonly record: Uint8Array;
}

/** A row of a block, with the partition in which the receiver stores it. */
export interface AddressedRecord extends BlockRow {
  readonly partition: number;
}

export interface Block {
  readonly rows: readonly BlockRow[];
  /** The number of rows that the source has read for the block, if it leaves some of them out. */
  readonly readRows?: number;
  /** The GC epoch of the read. Once it has expired, the rows could bring back deleted values. */
  readonly gcEpoch: number;
  /** The cursor at which the stream continues after this block. Only the source interprets it. */
  readonly next: string;
  readonly isLast: boolean;
  /** The source lacks rows that it should have, so they must come from another one. */
  readonly isIncomplete: boolean;
}

const CHECKSUM_BYTES = 4;
const LAST = 1;
const INCOMPLETE = 2;
const HEADER_BYTES_MAX = 24;
const ROW_LENGTHS_BYTES_MAX = 6;

/** Returns the size of the keys and records. */
export function sizeOfRows(rows: readonly BlockRow[]): number {
  let bytes = 0;
  for (const { key, record } of rows) bytes += key.length + record.length;
  return bytes;
}

export function encodeBlock(block: Block): Uint8Array {
  const { rows, readRows = rows.length, gcEpoch, next, isLast, isIncomplete } = block;
  const overhead = HEADER_BYTES_MAX + next.length + rows.length * ROW_LENGTHS_BYTES_MAX;
  const writer = new ByteWriter(overhead + sizeOfRows(rows));
  writer.u32(0);
  writer.u8((isLast ? LAST : 0) | (isIncomplete ? INCOMPLETE : 0));
  writer.varint(gcEpoch);
  writer.varint(readRows);
  writer.binary(next);
  for (const { key, record } of rows) {
    writeKey(writer, key);
    writer.blob(record);
  }
  writer.patchU32(0, crc32c(writer.bytes, CHECKSUM_BYTES, writer.length, 0));
  return writer.view();
}

/** Returns undefined if the bytes are corrupt. The records are views of them. */
export function decodeBlock(bytes: Uint8Array): Block | undefined {
  const reader = new ByteReader(bytes);
  const checksum = reader.u32();
  if (reader.failed || checksum !== crc32c(bytes, CHECKSUM_BYTES, bytes.length, 0)) {
    return undefined;
  }
  const [flags, gcEpoch, readRows] = [reader.u8(), reader.varint(), reader.varint()];
  const next = reader.binary();
  const rows: BlockRow[] = [];
  while (reader.remaining > 0) rows.push({ key: readKey(reader), record: reader.blob() });
  if (reader.failed || flags > LAST + INCOMPLETE || next.length > CURSOR_BYTES_MAX) {
    return undefined;
  }
  return {
    rows,
    readRows,
    gcEpoch,
    next,
    isLast: (flags & LAST) > 0,
    isIncomplete: flags >= INCOMPLETE,
  };
}
