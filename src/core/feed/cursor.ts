/**
 * The position of a reader in the journals of all members, and its form as text.
 *
 *     │ version u8 │ journal │ time │ kind u8 │ time - start │ commits │ members … │ CRC │
 *
 *     commits   │ partition + 1, sequence … │ 0 │   latest first, each relative to the one before
 *     member    │ name │ sign u8 │ offset from time │
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { crc32c } from "../base/hashes/crc32c.ts";
import { checkNodeId, type NodeId } from "../model/node-id.ts";
import type { Sequences } from "./commit-sequences.ts";

/** What a filter needs to continue where another has stopped. */
export interface FilterState {
  /** The kind of the bucket at this position. */
  readonly isLinearizable: boolean;
  /** The cluster time at which the feed has started, before any resume. */
  readonly startedAt: number;
  /** The last commit that the reader has had in each partition, or the last before its start. */
  readonly sequences: Sequences;
}

export interface FeedPosition extends FilterState {
  readonly journal: string;
  /** Up to this cluster time, the reader has had every acknowledged write, or a gap. */
  readonly time: number;
  /** The time up to which the reader has had the entries of each member. */
  readonly members: ReadonlyMap<NodeId, number>;
}

const VERSION = 1;
const CHECKSUM_BYTES = 4;

/** Returns the state of a filter that starts at this time. */
export function stateAt(time: number, isLinearizable = false): FilterState {
  return { isLinearizable, startedAt: time, sequences: new Map() };
}

export function encodePosition(position: FeedPosition): Uint8Array {
  const { journal, time, isLinearizable, startedAt, sequences, members } = position;
  const writer = new ByteWriter();
  writer.u8(VERSION);
  writer.binary(journal);
  writer.varint(time);
  writer.u8(Number(isLinearizable));
  writer.varint(Math.max(0, time - startedAt));
  writeSequences(writer, sequences);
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
  const isLinearizable = reader.u8() === 1;
  const startedAt = time - reader.varint();
  const sequences = readSequences(reader);
  const members = new Map<NodeId, number>();
  while (reader.remaining > 0 && !reader.failed) {
    const member = reader.binary();
    const done = reader.u8() === 1 ? time + reader.varint() : time - reader.varint();
    if (checkNodeId(member) !== undefined || done <= 0) return undefined;
    members.set(member as NodeId, done);
  }
  const isValid = version === VERSION && reader.finished && startedAt > 0;
  return isValid && sequences
    ? { journal, time, isLinearizable, startedAt, sequences, members }
    : undefined;
}

function writeSequences(writer: ByteWriter, sequences: Sequences): void {
  let before = 0;
  for (const [partition, sequence] of [...sequences].sort((left, right) => right[1] - left[1])) {
    writer.varint(partition + 1);
    writer.varint(Math.abs(before - sequence));
    before = sequence;
  }
  writer.varint(0);
}

function readSequences(reader: ByteReader): Sequences | undefined {
  const sequences = new Map<number, number>();
  let sequence = 0;
  for (let tag = reader.varint(); tag > 0 && !reader.failed; tag = reader.varint()) {
    sequence = sequence === 0 ? reader.varint() : sequence - reader.varint();
    if (sequence <= 0) return undefined;
    sequences.set(tag - 1, sequence);
  }
  return sequences;
}
