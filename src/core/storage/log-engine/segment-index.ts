/**
 * The codec for segment indexes. A segment index lists the positions and summaries of the records
 * of a sealed segment that were live when it was written, and the keys that the segment removes.
 * Recovery reads it instead of the segment. See `docs/internals/formats/log-engine.md`.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { crc32c } from "../../base/hashes/crc32c.ts";
import type { Key } from "../../model/keys/key.ts";
import { type Disk, UNREADABLE } from "../disk.ts";
import type { RowSummary } from "../row-index.ts";
import { SLICE_BYTES } from "./disk-task.ts";
import { FILE_VERSION, type Segment } from "./segment.ts";

const MAGIC = 0x47524d49;
const HEADER_BYTES = 14;
const TAIL_BYTES = 10;
const FIRST_BYTES = 64 * 1024;
const CHECKSUM_STEP_BYTES = 16 * 1024;
const READ_BYTES = 256 * 1024;

/** Builds a segment index while its segment is being read. */
export class SegmentIndexWriter {
  readonly #writer = new ByteWriter(FIRST_BYTES);
  /** The checksum grows with the file, because that of a whole file takes several milliseconds. */
  #checksum = 0;
  #checkedBytes = 0;

  constructor(segment: number, segmentBytes: number) {
    const writer = this.#writer;
    writer.u32(MAGIC);
    writer.u16(FILE_VERSION);
    writer.u32(segment);
    writer.u32(segmentBytes);
  }

  add(partition: number, key: Key, offset: number, length: number, summary: RowSummary): void {
    const writer = this.#writer;
    writer.u16(partition);
    writer.u32(offset);
    writer.u32(length);
    writer.u32(summary.high);
    writer.u32(summary.low);
    writer.u32(summary.dueSecond);
    writer.binary(key);
    if (writer.length - this.#checkedBytes >= CHECKSUM_STEP_BYTES) this.#extendChecksum();
  }

  finish(lastSequence: number): Uint8Array {
    const writer = this.#writer;
    writer.u48(lastSequence);
    this.#extendChecksum();
    writer.u32(this.#checksum);
    return writer.bytes.subarray(0, writer.length);
  }

  #extendChecksum(): void {
    const { bytes, length } = this.#writer;
    this.#checksum = crc32c(bytes, this.#checkedBytes, length, this.#checksum);
    this.#checkedBytes = length;
  }
}

/** Receives each entry of a segment index, in order. */
export type SegmentIndexVisitor = (
  partition: number,
  key: Key,
  offset: number,
  length: number,
  summary: RowSummary,
) => void;

/**
 * Visits every entry and returns the last sequence number of the segment. Returns undefined and
 * visits nothing unless the file is a valid segment index for this segment number and length.
 * Without `visit`, it only checks that. It yields the cost of each slice.
 */
export function* readSegmentIndex(
  disk: Disk,
  { number, end, indexFile }: Segment,
  fileBytes: number,
  visit?: SegmentIndexVisitor,
): Generator<number, number | undefined, unknown> {
  const entriesEnd = fileBytes - TAIL_BYTES;
  if (entriesEnd < HEADER_BYTES) return undefined;
  const bytes = new Uint8Array(fileBytes);
  let checksum = 0;
  for (let at = 0; at < fileBytes; at += READ_BYTES) {
    const piece = disk.read(indexFile, at, Math.min(READ_BYTES, fileBytes - at));
    if (piece === UNREADABLE) return undefined;
    bytes.set(piece, at);
    checksum = crc32c(bytes, at, Math.max(at, Math.min(at + READ_BYTES, fileBytes - 4)), checksum);
    yield piece.length;
  }
  const tail = new ByteReader(bytes, entriesEnd);
  const lastSequence = tail.u48();
  if (tail.u32() !== checksum) return undefined;
  const reader = new ByteReader(bytes, 0, entriesEnd);
  if (reader.u32() !== MAGIC || reader.u16() !== FILE_VERSION) return undefined;
  if (reader.u32() !== number || reader.u32() !== end) return undefined;
  if (visit === undefined) return lastSequence;
  while (reader.remaining > 0) {
    const from = reader.offset;
    visitEntries(reader, Math.min(from + SLICE_BYTES, entriesEnd), visit);
    yield reader.offset - from;
  }
  return lastSequence;
}

function visitEntries(reader: ByteReader, end: number, visit: SegmentIndexVisitor): void {
  while (reader.offset < end) {
    const partition = reader.u16();
    const offset = reader.u32();
    const length = reader.u32();
    const summary = { high: reader.u32(), low: reader.u32(), dueSecond: reader.u32() };
    const key = reader.binary() as Key;
    if (!reader.failed) visit(partition, key, offset, length, summary);
  }
}
