/**
 * The format version covers everything that nodes store or pass on to each other: rows, layouts and
 * the files of a data directory. A cluster stays at its version until an operator finalizes an
 * upgrade, so that the previous release can still run. A node then announces the new version to
 * each peer before it sends any data in that format.
 *
 *     formatVersion (11)   │ version varint │
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

/** The version of an empty node. It must not be higher, because the node's peers would adopt it. */
export const FORMAT_INITIAL = 1;
/** The highest format version that this code can read and write. */
export const FORMAT_MAX = 1;

export function encodeFormatVersion(writer: ByteWriter, version: number): void {
  const frame = beginFrame(writer, FRAME_KIND.formatVersion);
  writer.varint(version);
  endFrame(writer, frame);
}

/** Returns undefined if the frame body bytes[start, end) is malformed. */
export function decodeFormatVersion(
  bytes: Uint8Array,
  start: number,
  end: number,
): number | undefined {
  const reader = new ByteReader(bytes, start, end);
  const version = reader.varint();
  return reader.finished ? version : undefined;
}
