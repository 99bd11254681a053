/**
 * Encodes and decodes the core's messages as frames. The frequent messages have hand-written
 * codecs, which are faster. The others are declared in `peer-messages.ts`.
 *
 *     write          │ id u64 │ epoch │ gcEpoch │ remainingMs │ stamp │ rows │
 *     read           │ id u64 │ epoch │ remainingMs │ key │ digestHigh u32 │ digestLow u32 │
 *     write-relay    │ origin │ count u8 │ targets │ frames of writes … │
 *     read-response  │ flags u8 │ id u64 │ record … │
 *     write-ack      │ id u64 │         also digest-match
 *
 *     rows           │ count │ count × (key │ delta blob) │ key │ delta … │
 *
 * The first row of a write comes last. Its delta then needs no length, and can be sent
 * without being copied.
 *
 * Example: the `write-ack` for request 7.
 *
 *     00 00 00 09 | 11 | 00 00 00 00 00 00 00 07
 *     length        kind id
 *
 * Encoding appends a frame directly to a peer's send buffer, so no message needs its own
 * allocation. Decoding reads all fields and then checks once that they were valid and that no bytes
 * remain. It never throws, and returns `undefined` for malformed input. Byte fields in a message
 * are views of the frame.
 *
 * `hello`, `goodbye` and `located` have no wire form. The transport generates them from handshakes
 * and closed connections.
 */
import { assert } from "../base/assert.ts";
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { LAYOUT_REQUEST } from "../cluster/rebalance/messages.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Message } from "../node/messages.ts";
import { readName, readRest } from "../codec/field-codec.ts";
import { readKey, writeKey } from "../codec/key-codec.ts";
import {
  type AckBatch,
  type RequestBatch,
  type ForwardResponse,
  type ReadResponse,
  type ReadMessage,
  type WriteMessage,
  type WriteRelay,
  BATCH_ENTRIES_MAX,
  digestMatch,
  writeAck,
  writeRelay,
} from "../protocol/messages.ts";
import {
  readAckBatch,
  readRequestBatch,
  writeAckBatch,
  writeRequestBatch,
  readMoreRows,
  repeatsKey,
  writeMoreRows,
} from "./batch-codec.ts";
import { decodeClientRequest } from "./request-decoder.ts";
import { decodeResponse, encodeClientRequest, encodeLayoutRequest } from "./client-codec.ts";
import type { LayoutResponse } from "../cluster/rebalance/messages.ts";
import { writeLayout } from "../protocol/layout-codec.ts";
import { writeOutcome } from "../protocol/outcome-codec.ts";
import { hasTransactionTiming, type RequestTiming } from "../protocol/request-timing.ts";
import { FRAME_KIND, beginFrame, endFrame, encodeFrame } from "./frame.ts";
import type { JournalMessage } from "../journal/messages.ts";
import { JOURNAL_MESSAGES } from "./journal-codec.ts";
import { PEER_MESSAGES } from "./peer-messages.ts";

const READ_FLAG_CHUNKS = 1;

export function encodeMessage(writer: ByteWriter, message: Message): void {
  switch (message.kind) {
    case "write":
      return encodeWrite(writer, message);
    case "write-ack":
      return encodeId(writer, FRAME_KIND.writeAck, message.id);
    case "read":
      return encodeRead(writer, message);
    case "digest-match":
      return encodeId(writer, FRAME_KIND.digestMatch, message.id);
    case "read-response":
      return encodeReadResponse(writer, message);
    case "request-batch":
    case "ack-batch":
      return encodeBatch(writer, message);
    case "write-relay":
      return encodeWriteRelay(writer, message);
    case "forward-request":
      return encodeClientRequest(writer, message);
    case "forward-response":
      return encodeClientResponse(writer, message);
    case "layout-request":
      return encodeLayoutRequest(writer);
    case "layout-response":
      return encodeLayoutResponse(writer, message);
    case "hello":
    case "goodbye":
    case "located":
      return assert(false, "{} is not a frame", message.kind);
    default:
      if (PEER_MESSAGES.has(message)) return encodeFrame(writer, PEER_MESSAGES, message);
      return encodeJournalMessage(writer, message);
  }
}

function encodeJournalMessage(writer: ByteWriter, message: JournalMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.journalEnvelope);
  JOURNAL_MESSAGES.write(writer, message);
  endFrame(writer, frame);
}

/**
 * Decodes the frame body bytes[start, end). Returns undefined if it is malformed or the frame kind
 * is not a core message.
 */
export function decodeMessage(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): Message | undefined {
  const reader = new ByteReader(bytes, start, end);
  switch (kind) {
    case FRAME_KIND.write:
      return decodeWrite(reader);
    case FRAME_KIND.writeRelay:
      return decodeWriteRelay(reader);
    case FRAME_KIND.writeAck:
      return decodeId(reader, writeAck);
    case FRAME_KIND.read:
      return decodeRead(reader);
    case FRAME_KIND.digestMatch:
      return decodeId(reader, digestMatch);
    case FRAME_KIND.readResponse:
      return decodeReadResponse(reader);
    case FRAME_KIND.requestBatch:
      return readRequestBatch(reader);
    case FRAME_KIND.ackBatch:
      return readAckBatch(reader);
    case FRAME_KIND.clientRequest:
    case FRAME_KIND.requestWithDigest:
      return decodeClientRequest(reader, kind === FRAME_KIND.requestWithDigest);
    case FRAME_KIND.clientResponse:
    case FRAME_KIND.layoutResponse:
    case FRAME_KIND.provisionalLayout:
      return decodeResponse(kind, reader);
    case FRAME_KIND.journalEnvelope:
      return JOURNAL_MESSAGES.read(reader);
    case FRAME_KIND.layoutRequest:
      return reader.finished ? LAYOUT_REQUEST : undefined;
    default:
      return PEER_MESSAGES.readBody(reader, kind);
  }
}

function encodeWrite(writer: ByteWriter, message: WriteMessage): void {
  encodeWriteHead(writer, message);
  writer.raw(message.delta);
}

/** Encodes the frame of a write up to `message.delta`, which the caller must send next. */
export function encodeWriteHead(writer: ByteWriter, message: WriteMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.write);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(message.gcEpoch);
  writer.varint(Math.ceil(message.remainingMs));
  writer.varint(message.stamp);
  writeMoreRows(writer, message.more);
  writeKey(writer, message.key);
  endFrame(writer, frame, message.delta.length);
}

function decodeWrite(reader: ByteReader): WriteMessage | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const gcEpoch = reader.varint();
  const remainingMs = reader.varint();
  const stamp = reader.varint();
  const more = readMoreRows(reader);
  const key = readKey(reader);
  const delta = readRest(reader);
  if (!reader.finished || repeatsKey(key, more)) return undefined;
  return { kind: "write", id, epoch, gcEpoch, remainingMs, key, delta, more, stamp };
}

function encodeWriteRelay(writer: ByteWriter, { origin, targets, writes }: WriteRelay): void {
  const frame = beginFrame(writer, FRAME_KIND.writeRelay);
  writer.binary(origin);
  writer.u8(targets.length);
  for (const target of targets) writer.binary(target);
  for (const message of writes) encodeWrite(writer, message);
  endFrame(writer, frame);
}

function decodeWriteRelay(reader: ByteReader): WriteRelay | undefined {
  const origin = readName(reader) as NodeId;
  const targets = Array.from({ length: reader.u8() }, () => readName(reader) as NodeId);
  const writes: WriteMessage[] = [];
  do {
    const frame = new ByteReader(reader.raw(reader.u32()));
    const message = frame.u8() === FRAME_KIND.write ? decodeWrite(frame) : undefined;
    if (message === undefined) return undefined;
    writes.push(message);
  } while (reader.remaining > 0 && writes.length < BATCH_ENTRIES_MAX);
  return reader.finished ? writeRelay(origin, targets, writes) : undefined;
}

function encodeBatch(writer: ByteWriter, message: RequestBatch | AckBatch): void {
  const isAck = message.kind === "ack-batch";
  const frame = beginFrame(writer, isAck ? FRAME_KIND.ackBatch : FRAME_KIND.requestBatch);
  if (isAck) writeAckBatch(writer, message);
  else writeRequestBatch(writer, message);
  endFrame(writer, frame);
}

/** Encodes a message that consists only of a request id. */
function encodeId(
  writer: ByteWriter,
  kind: (typeof FRAME_KIND)["writeAck" | "digestMatch"],
  id: number,
): void {
  const frame = beginFrame(writer, kind);
  writer.u64(id);
  endFrame(writer, frame);
}

function decodeId(reader: ByteReader, create: (id: number) => Message): Message | undefined {
  const id = reader.u64();
  return reader.finished ? create(id) : undefined;
}

function encodeRead(writer: ByteWriter, message: ReadMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.read);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(Math.ceil(message.remainingMs));
  writeKey(writer, message.key);
  writer.u32(message.digestHigh);
  writer.u32(message.digestLow);
  endFrame(writer, frame);
}

function decodeRead(reader: ByteReader): ReadMessage | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const key = readKey(reader);
  const digestHigh = reader.u32();
  const digestLow = reader.u32();
  if (!reader.finished) return undefined;
  return { kind: "read", id, epoch, remainingMs, key, digestHigh, digestLow };
}

function encodeReadResponse(writer: ByteWriter, message: ReadResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.readResponse);
  writer.u8(message.hasChunks ? READ_FLAG_CHUNKS : 0);
  writer.u64(message.id);
  writer.raw(message.record);
  endFrame(writer, frame);
}

function decodeReadResponse(reader: ByteReader): ReadResponse | undefined {
  const flags = reader.u8();
  const id = reader.u64();
  const record = readRest(reader);
  if (!reader.finished || flags > READ_FLAG_CHUNKS) return undefined;
  return { kind: "read-response", id, record, hasChunks: flags === READ_FLAG_CHUNKS };
}

function encodeClientResponse(writer: ByteWriter, message: ForwardResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.clientResponse);
  writer.u64(message.id);
  writeOutcome(writer, message.outcome);
  if (message.timing !== undefined) writeTiming(writer, message.timing);
  endFrame(writer, frame);
}

function writeTiming(writer: ByteWriter, timing: RequestTiming): void {
  const { queueMs, scriptMs, diskMs, replicaMs, forwardMs, replicas } = timing;
  for (const ms of [queueMs, scriptMs, diskMs, replicaMs, forwardMs]) writeMs(writer, ms);
  writer.u8(replicas.length);
  for (const replica of replicas) writer.binary(replica);
  if (!hasTransactionTiming(timing)) return;
  writer.varint(timing.scopes);
  writeMs(writer, timing.prepareMs);
  writeMs(writer, timing.holdMs);
}

function writeMs(writer: ByteWriter, ms: number): void {
  writer.u32(Math.min(Math.round(ms * 1_000), 0xffff_ffff));
}

function encodeLayoutResponse(writer: ByteWriter, message: LayoutResponse): void {
  const kind = message.isProvisional ? FRAME_KIND.provisionalLayout : FRAME_KIND.layoutResponse;
  const frame = beginFrame(writer, kind);
  writeLayout(writer, message.layout);
  endFrame(writer, frame);
}
