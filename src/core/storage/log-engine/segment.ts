/**
 * A segment is one file of the log. The last segment is appended to, and all others are sealed and
 * immutable. This file holds a segment's in-memory state and the codec for its header; see
 * `docs/internals/formats/log-engine.md`.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { crc32c } from "../../base/hashes/crc32c.ts";

export const SEGMENT_HEADER_BYTES = 30;
export const STORE_ID_BYTES = 8;
export const FILE_VERSION = 1;
const MAGIC = 0x47524d53;
const CHECKED_BYTES = SEGMENT_HEADER_BYTES - 4;
const NUMBER_MAX = 0xffff_ffff;
const NAME = /^segment-([0-9]{10})\.(log|index)$/;

export class Segment {
  readonly number: number;
  /** The sequence number of its first record. */
  readonly firstSequence: number;
  readonly file: string;
  readonly indexFile: string;
  /** The offset of the next record, or the length of a sealed segment. */
  end: number = SEGMENT_HEADER_BYTES;
  /** The number of bytes known to be durable. */
  durable = 0;
  /** The size of the records that are current for their keys. */
  liveBytes = 0;
  /**
   * The size of the removal records. Compaction may have to copy them unless this segment is first.
   */
  removalBytes = 0;
  /** The file header is durable. Only then may the manifest list the segment. */
  isCreated = false;
  isSealed = false;
  /** All live records are durable in other segments, so the next manifest omits this one. */
  isCompacted = false;
  isIndexed = false;
  /**
   * A live row had a possibly transient read error. The segment is left alone until the next scrub.
   */
  isUnreadable = false;
  /** A corrupt region of the segment may contain a removal record. */
  mayHideRemovals = false;

  constructor(number: number, firstSequence: number) {
    this.number = number;
    this.firstSequence = firstSequence;
    this.file = segmentFile(number);
    this.indexFile = fileName(number, "index");
  }
}

export interface SegmentHeader {
  readonly number: number;
  readonly first: number;
  readonly store: Uint8Array;
}

export function encodeSegmentHeader({ number, first, store }: SegmentHeader): Uint8Array {
  const writer = new ByteWriter(new Uint8Array(SEGMENT_HEADER_BYTES));
  writer.u32(MAGIC);
  writer.u16(FILE_VERSION);
  writer.u16(0);
  writer.u32(number);
  writer.u48(first);
  writer.raw(store);
  writer.u32(crc32c(writer.bytes, 0, CHECKED_BYTES, 0));
  return writer.finishExact();
}

/** Returns only the version for an unsupported format, and undefined for corrupt bytes. */
export function decodeSegmentHeader(
  bytes: Uint8Array,
): SegmentHeader | { readonly version: number } | undefined {
  if (bytes.length < SEGMENT_HEADER_BYTES) return undefined;
  const reader = new ByteReader(bytes, 0, SEGMENT_HEADER_BYTES);
  const magic = reader.u32();
  const version = reader.u16();
  reader.u16();
  const number = reader.u32();
  const first = reader.u48();
  const store = reader.raw(STORE_ID_BYTES).slice();
  if (magic !== MAGIC || reader.u32() !== crc32c(bytes, 0, CHECKED_BYTES, 0)) return undefined;
  return version === FILE_VERSION ? { number, first, store } : { version };
}

/** Returns the segment number in the name of a segment or of its index. */
export function segmentNumberOf(file: string): number | undefined {
  const number = Number(NAME.exec(file)?.[1]);
  return number <= NUMBER_MAX ? number : undefined;
}

export function segmentFile(number: number): string {
  return fileName(number, "log");
}

function fileName(number: number, extension: "log" | "index"): string {
  return `segment-${String(number).padStart(10, "0")}.${extension}`;
}

/** A position in the log. Positions are totally ordered across segments. */

export interface SegmentPosition {
  readonly segment: number;
  readonly offset: number;
}

export function isBefore(left: SegmentPosition, right: SegmentPosition): boolean {
  return left.segment !== right.segment ? left.segment < right.segment : left.offset < right.offset;
}
