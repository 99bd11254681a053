/**
 * The codec for the manifest, which lists the segments of a log so that recovery can detect a
 * missing segment and ignore an orphan. See `docs/internals/formats/log-engine.md`.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { crc32c } from "../../base/hashes/crc32c.ts";
import { type SegmentPosition, FILE_VERSION, STORE_ID_BYTES } from "./segment.ts";

export interface ManifestSegment {
  readonly number: number;
  readonly isSealed: boolean;
  readonly first: number;
  /** The length of a sealed segment, or the length known to be durable of the active one. */
  readonly bytes: number;
}

export interface SegmentManifest {
  readonly store: Uint8Array;
  readonly generation: number;
  /** Records with unknown keys were lost before this position. */
  readonly loss: SegmentPosition | undefined;
  /** In ascending order of segment number. */
  readonly segments: readonly ManifestSegment[];
}

const MAGIC = 0x47524d4d;
const ACTIVE = 0;
const SEALED = 1;
const SEGMENT_BYTES = 15;
const HEADER_BYTES = 4 + 2;
const CHECKSUM_BYTES = 4;
const FIXED_BYTES = HEADER_BYTES + STORE_ID_BYTES + 6 + 8 + 4 + CHECKSUM_BYTES;

export function encodeManifest({ store, generation, loss, segments }: SegmentManifest): Uint8Array {
  const writer = new ByteWriter(new Uint8Array(FIXED_BYTES + segments.length * SEGMENT_BYTES));
  writer.u32(MAGIC);
  writer.u16(FILE_VERSION);
  writer.raw(store);
  writer.u48(generation);
  writer.u32(loss?.segment ?? 0);
  writer.u32(loss?.offset ?? 0);
  writer.u32(segments.length);
  for (const { number, isSealed, first, bytes } of segments) {
    writer.u32(number);
    writer.u8(isSealed ? SEALED : ACTIVE);
    writer.u48(first);
    writer.u32(bytes);
  }
  writer.u32(crc32c(writer.bytes, 0, writer.length, 0));
  return writer.finishExact();
}

/** Returns only the version for an unsupported format, and undefined for corrupt bytes. */
export function decodeManifest(
  bytes: Uint8Array,
): SegmentManifest | { readonly version: number } | undefined {
  if (bytes.length < HEADER_BYTES + CHECKSUM_BYTES) return undefined;
  const checkedBytes = bytes.length - CHECKSUM_BYTES;
  if (new ByteReader(bytes, checkedBytes).u32() !== crc32c(bytes, 0, checkedBytes, 0)) {
    return undefined;
  }
  const reader = new ByteReader(bytes);
  if (reader.u32() !== MAGIC) return undefined;
  const version = reader.u16();
  return version === FILE_VERSION ? decodeVersion1(reader) : { version };
}

function decodeVersion1(reader: ByteReader): SegmentManifest | undefined {
  const store = reader.raw(STORE_ID_BYTES).slice();
  const generation = reader.u48();
  const lost = { segment: reader.u32(), offset: reader.u32() };
  const loss = lost.segment === 0 ? undefined : lost;
  const count = reader.u32();
  if (reader.remaining !== count * SEGMENT_BYTES + CHECKSUM_BYTES) return undefined;
  const segments: ManifestSegment[] = [];
  for (let i = 0; i < count; i++) {
    const number = reader.u32();
    const isSealed = reader.u8() === SEALED;
    segments.push({ number, isSealed, first: reader.u48(), bytes: reader.u32() });
  }
  return { store, generation, loss, segments };
}
