/**
 * Encodes and decodes the data files of a backup. The format is specified in
 * `docs/internals/formats/backup.md`; update that page before changing it here.
 *
 *     file    "GRMB" │ version u16 │ 0 u16 │ id u8 x 8 │ number u32 │ checksum u32 │ block …
 *     block   length u32 │ partition u16 │ 0 u16 │ checksum u32 │ entries │ checksum u32
 *     entry   key: varint length, bytes │ record: varint length, bytes
 *
 * For example, a block with one entry, the key "b/k" with a two-byte record:
 *
 *     00 00 00 07 | 00 05 | 00 00 | .. .. .. .. | 03 62 2f 6b | 02 01 02 | .. .. .. ..
 *     length        partition 5     header CRC    key           record     entries CRC
 *
 * Checksums are chained. The file header's checksum seeds each block header's checksum, which also
 * covers the block's offset and seeds the checksum of the entries. An intact block in the wrong
 * file or at the wrong offset is therefore detected too.
 */
import { assert } from "../../../core/base/assert.ts";
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import { crc32c } from "../../../core/base/crc32c.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { PARTITION_COUNT_MAX } from "../../../core/model/ring/slot.ts";
import { readKey, writeKey } from "../../../core/protocol/key-codec.ts";

/** The version of the format, which the manifest and every data file state. */
export const BACKUP_VERSION = 1;
export const FILE_HEADER_BYTES = 24;
export const BLOCK_HEADER_BYTES = 12;
/** The size of a block, excluding its entries. */
export const BLOCK_OVERHEAD_BYTES: number = BLOCK_HEADER_BYTES + 4;

const MAGIC = 0x4752_4d42;
const ID_BYTES = 8;
const CHECKSUM_BYTES = 4;

/** A decoded entry and its position in the block body. */
export interface BlockEntry {
  readonly key: Key;
  readonly record: Uint8Array;
  /** The byte range of the whole entry. */
  readonly start: number;
  readonly end: number;
}

export interface BlockHeader {
  /** The length of the entries in bytes. */
  readonly length: number;
  readonly partition: number;
  /** The header checksum, which seeds the checksum of the entries. */
  readonly checksum: number;
}

export function encodeFileHeader(id: Uint8Array, number: number): Uint8Array {
  assert(id.length === ID_BYTES, `a backup id must have ${ID_BYTES} bytes, got ${id.length}`);
  const writer = new ByteWriter(new Uint8Array(FILE_HEADER_BYTES));
  writer.u32(MAGIC);
  writer.u16(BACKUP_VERSION);
  writer.u16(0);
  writer.raw(id);
  writer.u32(number);
  writer.u32(crc32c(writer.bytes, 0, writer.length, 0));
  return writer.finishExact();
}

/** Returns the seed for the block checksums in this file. */
export function fileHeaderChecksum(header: Uint8Array): number {
  return crc32c(header, 0, FILE_HEADER_BYTES - CHECKSUM_BYTES, 0);
}

/** A block under construction. */
export class Block {
  readonly partition: number;
  readonly #writer: ByteWriter = new ByteWriter(64 * 1024);

  constructor(partition: number) {
    this.partition = partition;
    this.clear();
  }

  clear(): void {
    this.#writer.reset();
    for (let at = 0; at < BLOCK_HEADER_BYTES; at++) this.#writer.u8(0);
  }

  get length(): number {
    return this.#writer.length - BLOCK_HEADER_BYTES;
  }

  /** Appends an entry and returns a view of its bytes, valid until the next call. */
  add(key: Key, record: Uint8Array): Uint8Array {
    const start = this.#writer.length;
    writeKey(this.#writer, key);
    this.#writer.blob(record);
    return this.#writer.bytes.subarray(start, this.#writer.length);
  }

  /** Encodes the block for this file offset. The returned view is valid until `clear`. */
  seal(fileChecksum: number, offset: number): Uint8Array {
    const writer = this.#writer;
    const { length } = this;
    writer.patchU32(0, length);
    writer.patchU32(4, this.partition * 0x1_0000);
    const header = blockHeaderChecksum(writer.bytes, fileChecksum, offset);
    writer.patchU32(8, header);
    writer.u32(crc32c(writer.bytes, BLOCK_HEADER_BYTES, BLOCK_HEADER_BYTES + length, header));
    return writer.bytes.subarray(0, writer.length);
  }
}

/** Returns undefined unless the bytes are a valid block header for this file and offset. */
export function decodeBlockHeader(
  header: Uint8Array,
  fileChecksum: number,
  offset: number,
): BlockHeader | undefined {
  const reader = new ByteReader(header);
  const length = reader.u32();
  const partition = reader.u16();
  const reserved = reader.u16();
  const checksum = reader.u32();
  if (reader.failed || reserved !== 0 || partition >= PARTITION_COUNT_MAX) return undefined;
  if (checksum !== blockHeaderChecksum(header, fileChecksum, offset)) return undefined;
  return { length, partition, checksum };
}

/** Checks `body` (the entries followed by their checksum) against the block header. */
export function isValidBlockBody(header: BlockHeader, body: Uint8Array): boolean {
  if (body.length !== header.length + CHECKSUM_BYTES) return false;
  const reader = new ByteReader(body, header.length);
  return reader.u32() === crc32c(body, 0, header.length, header.checksum);
}

/** Yields the entries in body[0, length). At a malformed entry, yields undefined and stops. */
export function* decodeEntries(
  body: Uint8Array,
  length: number,
): IterableIterator<BlockEntry | undefined> {
  const reader = new ByteReader(body, 0, length);
  while (reader.remaining > 0) {
    const start = reader.offset;
    const key = readKey(reader);
    const record = reader.blob();
    if (reader.failed) return yield undefined;
    yield { key, record, start, end: reader.offset };
  }
}

function blockHeaderChecksum(header: Uint8Array, fileChecksum: number, offset: number): number {
  const position = new ByteWriter(new Uint8Array(6));
  position.u48(offset);
  const before = crc32c(position.bytes, 0, 6, fileChecksum);
  return crc32c(header, 0, BLOCK_HEADER_BYTES - CHECKSUM_BYTES, before);
}
