/**
 * The position of a reader in the journals of all members, and its form as text.
 *
 *     │ version u8 │ journal │ time │ time - horizon │ member, sign u8, offset from time … │ CRC │
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { crc32c } from "../base/crc32c.ts";
import { checkNodeId, type NodeId } from "../model/ring/node-id.ts";

export interface FeedPosition {
  readonly journal: string;
  /** Up to this cluster time, the reader has had every acknowledged write, or a gap. */
  readonly time: number;
  /** A reader that resumes reads the entries after this time again, to recognize their copies. */
  readonly horizon: number;
  /** The time up to which the reader has had the entries of each member. */
  readonly members: ReadonlyMap<NodeId, number>;
}

const VERSION = 1;
const CHECKSUM_BYTES = 4;

export function encodePosition({ journal, time, horizon, members }: FeedPosition): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(VERSION);
  writer.binary(journal);
  writer.varint(time);
  writer.varint(Math.max(0, time - horizon));
  for (const [member, done] of members) {
    writer.binary(member);
    writer.u8(done > time ? 1 : 0);
    writer.varint(Math.abs(done - time));
  }
  writer.u32(crc32c(writer.bytes, 0, writer.length, 0));
  return writer.view();
}

/** Returns undefined if the bytes are not a position. */
export function decodePosition(bytes: Uint8Array): FeedPosition | undefined {
  const end = bytes.length - CHECKSUM_BYTES;
  if (end <= 0 || new ByteReader(bytes, end).u32() !== crc32c(bytes, 0, end, 0)) return undefined;
  const reader = new ByteReader(bytes, 0, end);
  const [version, journal, time] = [reader.u8(), reader.binary(), reader.varint()];
  const horizon = time - reader.varint();
  const members = new Map<NodeId, number>();
  while (reader.remaining > 0 && !reader.failed) {
    const member = reader.binary();
    const done = reader.u8() === 1 ? time + reader.varint() : time - reader.varint();
    if (checkNodeId(member) !== undefined || done <= 0) return undefined;
    members.set(member as NodeId, done);
  }
  const isValid = version === VERSION && reader.finished && horizon > 0;
  return isValid ? { journal, time, horizon, members } : undefined;
}
