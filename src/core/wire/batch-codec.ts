/**
 * The bodies of the frames that combine several writes, reads or acknowledgments.
 *
 *     request-batch   │ lowest id u64 │ entry … │
 *       entry         │ flags u8 │ id - lowest id │ epoch │ remainingMs │ key │
 *                       then │ gcEpoch │ stamp │ more rows │ delta blob │
 *                       or │ digest 2 × u32 │
 *     ack-batch       │ runs of written ids │ runs of matched ids │
 *       runs          │ count │ then each: │ first id u64 │ length │
 *
 * A coordinator numbers its requests consecutively, so one run usually acknowledges a whole batch.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { readBytes } from "../codec/field-codec.ts";
import { readKey, writeKey } from "../codec/key-codec.ts";
import type { Key } from "../model/keys/key.ts";
import {
  type AckBatch,
  ackBatch,
  BATCH_ENTRIES_MAX,
  NO_ROWS,
  read,
  type ReadMessage,
  type RequestBatch,
  requestBatch,
  type RowDelta,
  write,
  type WriteMessage,
} from "../protocol/messages.ts";

const FLAG_WRITE = 1;

export function writeRequestBatch(writer: ByteWriter, { requests }: RequestBatch): void {
  let lowestId = Infinity;
  for (const { id } of requests) lowestId = Math.min(lowestId, id);
  writer.u64(lowestId);
  for (const request of requests) {
    writer.u8(request.kind === "read" ? 0 : FLAG_WRITE);
    writer.varint(request.id - lowestId);
    writer.varint(request.epoch);
    writer.varint(Math.ceil(request.remainingMs));
    writeKey(writer, request.key);
    if (request.kind === "write") {
      writer.varint(request.gcEpoch);
      writer.varint(request.stamp);
      writeMoreRows(writer, request.more);
      writer.blob(request.delta);
    } else {
      writer.u32(request.digestHigh);
      writer.u32(request.digestLow);
    }
  }
}

export function readRequestBatch(reader: ByteReader): RequestBatch | undefined {
  const lowestId = reader.u64();
  const requests: (WriteMessage | ReadMessage)[] = [];
  while (reader.remaining > 0 && requests.length < BATCH_ENTRIES_MAX) {
    const flags = reader.u8();
    const isWrite = flags === FLAG_WRITE;
    const id = lowestId + reader.varint();
    if ((!isWrite && flags !== 0) || id > Number.MAX_SAFE_INTEGER) return undefined;
    const epoch = reader.varint();
    const remainingMs = reader.varint();
    const key = readKey(reader);
    if (isWrite) {
      const gcEpoch = reader.varint();
      const stamp = reader.varint();
      const more = readMoreRows(reader);
      if (repeatsKey(key, more)) return undefined;
      const delta = readBytes(reader);
      requests.push(write(id, epoch, gcEpoch, remainingMs, key, delta, more, stamp));
    } else {
      requests.push(read(id, epoch, remainingMs, key, { high: reader.u32(), low: reader.u32() }));
    }
  }
  const isValid = reader.finished && requests.some(({ id }) => id === lowestId);
  return isValid ? requestBatch(requests) : undefined;
}

/** Writes the rows of a write or a hint after its first one. */
export function writeMoreRows(writer: ByteWriter, more: readonly RowDelta[]): void {
  writer.varint(more.length);
  for (let i = 0; i < more.length; i++) {
    writeKey(writer, more[i]!.key);
    writer.blob(more[i]!.delta);
  }
}

export function readMoreRows(reader: ByteReader): readonly RowDelta[] {
  const count = reader.varint();
  if (count === 0) return NO_ROWS;
  const more: RowDelta[] = [];
  while (more.length < count && !reader.failed) {
    more.push({ key: readKey(reader), delta: readBytes(reader) });
  }
  return more;
}

export function repeatsKey(first: Key, more: readonly RowDelta[]): boolean {
  return more.length > 0 && new Set(more.map(({ key }) => key)).add(first).size <= more.length;
}

export function writeAckBatch(writer: ByteWriter, { written, matched }: AckBatch): void {
  writeRuns(writer, written);
  writeRuns(writer, matched);
}

export function readAckBatch(reader: ByteReader): AckBatch | undefined {
  const written = readRuns(reader, BATCH_ENTRIES_MAX);
  const matched = readRuns(reader, BATCH_ENTRIES_MAX - written.length);
  return reader.finished ? ackBatch(written, matched) : undefined;
}

function writeRuns(writer: ByteWriter, ids: readonly number[]): void {
  const starts: number[] = [];
  for (let i = 0; i < ids.length; i++) if (i === 0 || ids[i] !== ids[i - 1]! + 1) starts.push(i);
  writer.varint(starts.length);
  for (let run = 0; run < starts.length; run++) {
    writer.u64(ids[starts[run]!]!);
    writer.varint((starts[run + 1] ?? ids.length) - starts[run]!);
  }
}

function readRuns(reader: ByteReader, idsMax: number): readonly number[] {
  const ids: number[] = [];
  for (let runs = reader.varint(); runs > 0 && !reader.failed; runs--) {
    const first = reader.u64();
    const length = reader.varint();
    const isValid = length > 0 && length - 1 <= Number.MAX_SAFE_INTEGER - first;
    if (!isValid || first - 1 === ids.at(-1) || ids.length + length > idsMax) reader.fail();
    else for (let i = 0; i < length; i++) ids.push(first + i);
  }
  return ids;
}
