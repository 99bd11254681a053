/**
 * What members say while a layout changes, as bytes inside one kind of frame.
 *
 *     fence-ask       │ 1 │ id u64 │ partition u16 │ epoch │
 *     fenced          │ 2 │ id u64 │
 *     rows-ask        │ 3 │ id u64 │ partition u16 │ epoch │ page │
 *     rows-told       │ 4 │ id u64 │ page │ era │ 1 last, 2 damaged │ (key │ length │ record) … │
 *     rows-refused    │ 5 │ id u64 │
 *     progress-told   │ 6 │ epoch │ owed │ 1 votes │ count │ filled u16 … │ leftovers u16 … │
 *     leftovers-told  │ 7 │ partition u16 │ epoch │
 *     leftovers-taken │ 8 │ partition u16 │ epoch │
 *     of the register │ 9 │ as in `register-codec.ts` │
 *     outlines-ask    │ 10 │ as rows-ask │
 *     outlines-told   │ 11 │ as rows-told │
 *
 * The first byte says which it is. What has no count goes on to the end of the frame.
 */
import { unreachable } from "../base/assert.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { LayoutMessage, MovedRow, ProgressTold } from "../cluster/rebalance/messages.ts";
import type { RegisterMessage } from "../consensus/paxos/messages.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";
import { readRegister, writeRegister } from "./register-codec.ts";

type ChangeMessage = Exclude<LayoutMessage, RegisterMessage>;

const KINDS = [
  "fence-ask",
  "fenced",
  "rows-ask",
  "rows-told",
  "rows-refused",
  "progress-told",
  "leftovers-told",
  "leftovers-taken",
  undefined,
  "outlines-ask",
  "outlines-told",
] as const satisfies readonly (ChangeMessage["kind"] | undefined)[];
const OF_REGISTER = 9;
const LAST = 1;
const DAMAGED = 2;
const PARTITION_BYTES = 2;

export function writeChange(writer: ByteWriter, message: LayoutMessage): void {
  const kind = KINDS.indexOf(message.kind as ChangeMessage["kind"]) + 1;
  writer.u8(kind === 0 ? OF_REGISTER : kind);
  switch (message.kind) {
    case "fence-ask":
    case "rows-ask":
    case "outlines-ask":
      writer.u64(message.id);
      writer.u16(message.partition);
      writer.varint(message.epoch);
      if (message.kind !== "fence-ask") writer.varint(message.page);
      return;
    case "fenced":
    case "rows-refused":
      return writer.u64(message.id);
    case "rows-told":
    case "outlines-told":
      writer.u64(message.id);
      writer.varint(message.page);
      writer.varint(message.era);
      writer.u8((message.isLast ? LAST : 0) + (message.isDamaged ? DAMAGED : 0));
      for (const { key, record } of message.rows) {
        writeKey(writer, key);
        writer.blob(record);
      }
      return;
    case "progress-told":
      writer.varint(message.epoch);
      writer.varint(message.owed);
      writer.u8(message.isVoting ? 1 : 0);
      writer.varint(message.filled.length);
      for (const partition of message.filled) writer.u16(partition);
      for (const partition of message.leftovers) writer.u16(partition);
      return;
    case "leftovers-told":
    case "leftovers-taken":
      writer.u16(message.partition);
      return writer.varint(message.epoch);
    default:
      return writeRegister(writer, message);
  }
}

/** Takes the reader to its end. Nothing for malformed bytes. */
export function readChange(reader: ByteReader): LayoutMessage | undefined {
  const first = reader.u8();
  if (first === OF_REGISTER) return readRegister(reader);
  const kind = KINDS[first - 1];
  const message = kind === undefined ? undefined : readBody(reader, kind);
  return message !== undefined && reader.finished ? message : undefined;
}

function readBody(reader: ByteReader, kind: ChangeMessage["kind"]): ChangeMessage | undefined {
  switch (kind) {
    case "fence-ask": {
      const id = reader.u64();
      const partition = reader.u16();
      return { kind, id, partition, epoch: reader.varint() };
    }
    case "rows-ask":
    case "outlines-ask": {
      const id = reader.u64();
      const partition = reader.u16();
      const epoch = reader.varint();
      return { kind, id, partition, epoch, page: reader.varint() };
    }
    case "fenced":
    case "rows-refused":
      return { kind, id: reader.u64() };
    case "rows-told":
    case "outlines-told": {
      const id = reader.u64();
      const page = reader.varint();
      const era = reader.varint();
      const flags = reader.u8();
      const rows = readRows(reader);
      if (rows === undefined || flags > LAST + DAMAGED) return undefined;
      const isLast = (flags & LAST) !== 0;
      return { kind, id, page, era, isLast, isDamaged: (flags & DAMAGED) !== 0, rows };
    }
    case "progress-told":
      return readProgress(reader);
    case "leftovers-told":
    case "leftovers-taken": {
      const partition = reader.u16();
      return { kind, partition, epoch: reader.varint() };
    }
    default:
      return unreachable(kind);
  }
}

function readRows(reader: ByteReader): readonly MovedRow[] | undefined {
  const rows: MovedRow[] = [];
  while (!reader.failed && reader.remaining > 0) {
    const key = readKey(reader);
    rows.push({ key, record: reader.blob() });
  }
  return reader.failed ? undefined : rows;
}

function readProgress(reader: ByteReader): ProgressTold | undefined {
  const epoch = reader.varint();
  const owed = reader.varint();
  const votes = reader.u8();
  const count = reader.varint();
  if (votes > 1 || count > PARTITION_COUNT_MAX) return undefined;
  const filled = readPartitions(reader, count);
  const left = reader.remaining / PARTITION_BYTES;
  if (left > PARTITION_COUNT_MAX || !Number.isInteger(left)) return undefined;
  const leftovers = readPartitions(reader, left);
  return { kind: "progress-told", epoch, filled, leftovers, owed, isVoting: votes === 1 };
}

function readPartitions(reader: ByteReader, count: number): readonly number[] {
  const partitions: number[] = [];
  while (partitions.length < count && !reader.failed) partitions.push(reader.u16());
  return partitions;
}
