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
import type {
  LayoutMessage,
  TransferredRow,
  ProgressMessage,
} from "../cluster/rebalance/messages.ts";
import type { PaxosMessage } from "../consensus/paxos/messages.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";
import { readRegister, writeRegister } from "./register-codec.ts";

type ChangeMessage = Exclude<LayoutMessage, PaxosMessage>;

const KINDS = [
  "fence-request",
  "fence-response",
  "rows-request",
  "rows-response",
  "rows-rejected",
  "progress-report",
  "stale-rows-offer",
  "stale-rows-ack",
  undefined,
  "metadata-request",
  "metadata-response",
] as const satisfies readonly (ChangeMessage["kind"] | undefined)[];
const OF_REGISTER = 9;
const LAST = 1;
const DAMAGED = 2;
const PARTITION_BYTES = 2;

export function writeRebalance(writer: ByteWriter, message: LayoutMessage): void {
  const kind = KINDS.indexOf(message.kind as ChangeMessage["kind"]) + 1;
  writer.u8(kind === 0 ? OF_REGISTER : kind);
  switch (message.kind) {
    case "fence-request":
    case "rows-request":
    case "metadata-request":
      writer.u64(message.id);
      writer.u16(message.partition);
      writer.varint(message.epoch);
      if (message.kind !== "fence-request") writer.varint(message.page);
      return;
    case "fence-response":
    case "rows-rejected":
      return writer.u64(message.id);
    case "rows-response":
    case "metadata-response":
      writer.u64(message.id);
      writer.varint(message.page);
      writer.varint(message.gcEpoch);
      writer.u8((message.isLast ? LAST : 0) + (message.isDamaged ? DAMAGED : 0));
      for (const { key, record } of message.rows) {
        writeKey(writer, key);
        writer.blob(record);
      }
      return;
    case "progress-report":
      writer.varint(message.epoch);
      writer.varint(message.pendingHandoffs);
      writer.u8(message.isVoting ? 1 : 0);
      writer.varint(message.transferred.length);
      for (const partition of message.transferred) writer.u16(partition);
      for (const partition of message.stalePartitions) writer.u16(partition);
      return;
    case "stale-rows-offer":
    case "stale-rows-ack":
      writer.u16(message.partition);
      return writer.varint(message.epoch);
    default:
      return writeRegister(writer, message);
  }
}

/** Takes the reader to its end. Nothing for malformed bytes. */
export function readRebalance(reader: ByteReader): LayoutMessage | undefined {
  const first = reader.u8();
  if (first === OF_REGISTER) return readRegister(reader);
  const kind = KINDS[first - 1];
  const message = kind === undefined ? undefined : readBody(reader, kind);
  return message !== undefined && reader.finished ? message : undefined;
}

function readBody(reader: ByteReader, kind: ChangeMessage["kind"]): ChangeMessage | undefined {
  switch (kind) {
    case "fence-request": {
      const id = reader.u64();
      const partition = reader.u16();
      return { kind, id, partition, epoch: reader.varint() };
    }
    case "rows-request":
    case "metadata-request": {
      const id = reader.u64();
      const partition = reader.u16();
      const epoch = reader.varint();
      return { kind, id, partition, epoch, page: reader.varint() };
    }
    case "fence-response":
    case "rows-rejected":
      return { kind, id: reader.u64() };
    case "rows-response":
    case "metadata-response": {
      const id = reader.u64();
      const page = reader.varint();
      const gcEpoch = reader.varint();
      const flags = reader.u8();
      const rows = readRows(reader);
      if (rows === undefined || flags > LAST + DAMAGED) return undefined;
      const isLast = (flags & LAST) !== 0;
      return { kind, id, page, gcEpoch, isLast, isDamaged: (flags & DAMAGED) !== 0, rows };
    }
    case "progress-report":
      return readProgress(reader);
    case "stale-rows-offer":
    case "stale-rows-ack": {
      const partition = reader.u16();
      return { kind, partition, epoch: reader.varint() };
    }
    default:
      return unreachable(kind);
  }
}

function readRows(reader: ByteReader): readonly TransferredRow[] | undefined {
  const rows: TransferredRow[] = [];
  while (!reader.failed && reader.remaining > 0) {
    const key = readKey(reader);
    rows.push({ key, record: reader.blob() });
  }
  return reader.failed ? undefined : rows;
}

function readProgress(reader: ByteReader): ProgressMessage | undefined {
  const epoch = reader.varint();
  const pendingHandoffs = reader.varint();
  const votes = reader.u8();
  const count = reader.varint();
  if (votes > 1 || count > PARTITION_COUNT_MAX) return undefined;
  const transferred = readPartitions(reader, count);
  const left = reader.remaining / PARTITION_BYTES;
  if (left > PARTITION_COUNT_MAX || !Number.isInteger(left)) return undefined;
  const stalePartitions = readPartitions(reader, left);
  return {
    kind: "progress-report",
    epoch,
    transferred,
    stalePartitions,
    pendingHandoffs,
    isVoting: votes === 1,
  };
}

function readPartitions(reader: ByteReader, count: number): readonly number[] {
  const partitions: number[] = [];
  while (partitions.length < count && !reader.failed) partitions.push(reader.u16());
  return partitions;
}
