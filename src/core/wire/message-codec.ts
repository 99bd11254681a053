/**
 * Encodes and decodes the core's messages as frames. docs/internals/formats/wire.md specifies every
 * body; update it before changing a format here.
 *
 *     write          │ id u64 │ epoch │ remainingMs │ key │ delta … │
 *     read           │ id u64 │ epoch │ remainingMs │ key │ digestHigh u32 │ digestLow u32 │
 *     range-read     │ the fields of read │ wallMs │ query … │
 *     write-relay    │ origin │ count u8 │ targets │ frames of writes … │
 *     read-response  │ id u64 │ record … │
 *     write-ack      │ id u64 │                     also digest-match, ping and pong
 *     rejected       │ id u64 │ reason u8 │ epoch │
 *     read-repair    │ epoch │ key │ record … │
 *     hint           │ id u64 │ epoch │ remainingMs │ target │ key │ delta … │
 *     hint-read      │ id u64 │ epoch │ remainingMs │ target │ key │
 *     disk-health    │ latencyMs │ degraded u8 │
 *
 * After GC epoch 0, `write`, `read-repair` and `hint` use other frame kinds and start with the GC
 * epoch. So do a `write` and a `hint` of several rows, which end with a list of keys and deltas.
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
import { assert, unreachable } from "../base/assert.ts";
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import type { MembershipEnvelope } from "../cluster/membership/messages.ts";
import {
  type RebalanceEnvelope,
  type LayoutResponse,
  LAYOUT_REQUEST,
} from "../cluster/rebalance/messages.ts";
import type { CasEnvelope } from "../consensus/cas/messages.ts";
import { kindOf } from "../model/ring/key.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Message } from "../node/messages.ts";
import { readBytes, readName, readRest } from "../protocol/field-codec.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";
import { readLayout, writeLayout } from "../protocol/layout-codec.ts";
import {
  type AckBatch,
  type RequestBatch,
  type ForwardResponse,
  type ForwardRequest,
  type DiskHealthMessage,
  type ReadResponse,
  type HintMessage,
  type HintReadMessage,
  type PingMessage,
  type PongMessage,
  type RangeReadMessage,
  type ReadMessage,
  type RejectedMessage,
  type ReadRepairMessage,
  type DigestMatch,
  type WriteMessage,
  type WriteAck,
  type WriteRelay,
  type WrittenRows,
  type RowDelta,
  BATCH_ENTRIES_MAX,
  NO_ROWS,
  diskHealthMessage,
  ping,
  pong,
  REJECT_REASONS,
  writeRelay,
} from "../protocol/messages.ts";
import { decodeRangeQuery, encodeRangeQuery } from "../protocol/range.ts";
import type { AntiEntropyEnvelope } from "../replication/anti-entropy/messages.ts";
import { type SizeLimitEnvelope, sizeLimitEnvelope } from "../replication/size-limit/messages.ts";
import type { CollectionEnvelope } from "../replication/collections/messages.ts";
import type { KeyWatchEnvelope } from "../replication/key-watch/messages.ts";
import type { GcEnvelope } from "../replication/tombstone-gc/messages.ts";
import { readAntiEntropy, writeAntiEntropy } from "./anti-entropy-codec.ts";
import { readAckBatch, readRequestBatch, writeAckBatch, writeRequestBatch } from "./batch-codec.ts";
import { readCas, writeCas } from "./cas-codec.ts";
import { readCollectionMessage, writeCollectionMessage } from "./collection-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";
import { readMembership, writeMembership } from "./membership-codec.ts";
import { KEY_WATCH_MESSAGES } from "./key-watch-codec.ts";
import { readOutcome, writeOutcome } from "./outcome-codec.ts";
import { readRebalance, writeRebalance } from "./rebalance-codec.ts";
import { readRequest, writeRequest } from "./request-codec.ts";
import { readSizeLimit, writeSizeLimit } from "./size-limit-codec.ts";
import { readTombstoneGc, writeTombstoneGc } from "./tombstone-gc-codec.ts";

export function encodeMessage(writer: ByteWriter, message: Message): void {
  switch (message.kind) {
    case "write":
      return encodeWrite(writer, message);
    case "write-ack":
      return encodeId(writer, FRAME_KIND.writeAck, message.id);
    case "read":
    case "range-read":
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
    case "rejected":
      return encodeRejected(writer, message);
    case "read-repair":
      return encodeRepair(writer, message);
    case "hint":
      return encodeHint(writer, message);
    case "hint-read":
      return encodeHintRead(writer, message);
    case "ping":
      return encodeId(writer, FRAME_KIND.ping, message.id);
    case "pong":
      return encodeId(writer, FRAME_KIND.pong, message.id);
    case "forward-request":
      return encodeClientRequest(writer, message);
    case "forward-response":
      return encodeClientResponse(writer, message);
    case "membership":
      return encodeMembershipEnvelope(writer, message);
    case "anti-entropy":
      return encodeAntiEntropyEnvelope(writer, message);
    case "collection":
      return encodeCollectionEnvelope(writer, message);
    case "tombstone-gc":
      return encodeGcEnvelope(writer, message);
    case "key-watch":
      return encodeKeyWatchEnvelope(writer, message);
    case "size-limit":
      return encodeSizeLimitEnvelope(writer, message);
    case "disk-health":
      return encodeDiskHealth(writer, message);
    case "rebalance":
      return encodeRebalanceEnvelope(writer, message);
    case "cas":
      return encodeCasEnvelope(writer, message);
    case "layout-request":
      return endFrame(writer, beginFrame(writer, FRAME_KIND.layoutRequest));
    case "layout-response":
      return encodeLayoutResponse(writer, message);
    case "hello":
    case "goodbye":
    case "located":
      return assert(false, "{} is not a frame", message.kind);
    default:
      unreachable(message);
  }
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
    case FRAME_KIND.writeInGcEpoch:
    case FRAME_KIND.writeRows:
      return decodeAnyWrite(kind, reader);
    case FRAME_KIND.writeRelay:
      return decodeWriteRelay(reader);
    case FRAME_KIND.writeAck:
      return decodeWriteAck(reader);
    case FRAME_KIND.read:
      return decodeRead(reader);
    case FRAME_KIND.rangeRead:
      return decodeRangeRead(reader);
    case FRAME_KIND.digestMatch:
      return decodeDigestMatch(reader);
    case FRAME_KIND.readResponse:
      return decodeReadResponse(reader);
    case FRAME_KIND.requestBatch:
      return readRequestBatch(reader);
    case FRAME_KIND.ackBatch:
      return readAckBatch(reader);
    case FRAME_KIND.rejected:
      return decodeRejected(reader);
    case FRAME_KIND.repair:
      return decodeRepair(reader, 0);
    case FRAME_KIND.repairInGcEpoch:
      return decodeRepair(reader, readGcEpoch(reader));
    case FRAME_KIND.hint:
      return decodeHint(reader, 0);
    case FRAME_KIND.hintInGcEpoch:
      return decodeHint(reader, readGcEpoch(reader));
    case FRAME_KIND.hintRows:
      return decodeHintRows(reader);
    case FRAME_KIND.hintReadRequest:
      return decodeHintRead(reader);
    case FRAME_KIND.ping:
      return decodePing(reader);
    case FRAME_KIND.pong:
      return decodePong(reader);
    case FRAME_KIND.clientRequest:
      return decodeClientRequest(reader);
    case FRAME_KIND.clientResponse:
      return decodeClientResponse(reader);
    case FRAME_KIND.membershipEnvelope:
      return decodeMembershipEnvelope(reader);
    case FRAME_KIND.antiEntropyEnvelope:
      return decodeAntiEntropyEnvelope(reader);
    case FRAME_KIND.collectionEnvelope:
      return decodeCollectionEnvelope(reader);
    case FRAME_KIND.gcEnvelope:
      return decodeGcEnvelope(reader);
    case FRAME_KIND.keyWatchEnvelope:
      return decodeKeyWatchEnvelope(reader);
    case FRAME_KIND.sizeLimitEnvelope:
      return decodeSizeLimitEnvelope(reader);
    case FRAME_KIND.diskHealth:
      return decodeDiskHealth(reader);
    case FRAME_KIND.rebalanceEnvelope:
      return decodeRebalanceEnvelope(reader);
    case FRAME_KIND.casEnvelope:
      return decodeCasEnvelope(reader);
    case FRAME_KIND.layoutRequest:
      return reader.finished ? LAYOUT_REQUEST : undefined;
    case FRAME_KIND.layoutResponse:
      return decodeLayoutResponse(reader);
    default:
      return undefined;
  }
}

/**
 * GC epoch 0 is implied by the frame kind and takes no bytes, because most clusters stay in it for
 * a long time.
 */
function writeGcEpoch(writer: ByteWriter, gcEpoch: number): void {
  if (gcEpoch !== 0) writer.varint(gcEpoch);
}

function readGcEpoch(reader: ByteReader): number {
  const gcEpoch = reader.varint();
  if (gcEpoch === 0) reader.fail();
  return gcEpoch;
}

function encodeWrite(writer: ByteWriter, message: WriteMessage): void {
  if (message.more.length > 0) return encodeRows(writer, message);
  encodeWriteHead(writer, message);
  writer.raw(message.delta);
}

/** Encodes the frame of a single-row write up to its delta, which the caller must send next. */
export function encodeWriteHead(writer: ByteWriter, message: WriteMessage): void {
  const { write, writeInGcEpoch } = FRAME_KIND;
  const frame = beginFrame(writer, message.gcEpoch === 0 ? write : writeInGcEpoch);
  writeGcEpoch(writer, message.gcEpoch);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(Math.ceil(message.remainingMs));
  writeKey(writer, message.key);
  endFrame(writer, frame, message.delta.length);
}

function decodeWrite(reader: ByteReader, gcEpoch: number): WriteMessage | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const key = readKey(reader);
  const delta = readRest(reader);
  return reader.finished
    ? { kind: "write", id, epoch, gcEpoch, remainingMs, key, delta, more: NO_ROWS }
    : undefined;
}

function decodeAnyWrite(kind: number, reader: ByteReader): WriteMessage | undefined {
  if (kind === FRAME_KIND.write) return decodeWrite(reader, 0);
  if (kind === FRAME_KIND.writeInGcEpoch) return decodeWrite(reader, readGcEpoch(reader));
  return kind === FRAME_KIND.writeRows ? decodeWriteRows(reader) : undefined;
}

function encodeWriteRelay(writer: ByteWriter, { origin, targets, writes }: WriteRelay): void {
  const frame = beginFrame(writer, FRAME_KIND.writeRelay);
  writer.binary(origin);
  writer.u8(targets.length);
  for (const target of targets) writer.binary(target);
  for (const write of writes) encodeWrite(writer, write);
  endFrame(writer, frame);
}

function decodeWriteRelay(reader: ByteReader): WriteRelay | undefined {
  const origin = readName(reader) as NodeId;
  const targets = Array.from({ length: reader.u8() }, () => readName(reader) as NodeId);
  const writes: WriteMessage[] = [];
  do {
    const frame = new ByteReader(reader.raw(reader.u32()));
    const write = decodeAnyWrite(frame.u8(), frame);
    if (write === undefined) return undefined;
    writes.push(write);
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
  kind: (typeof FRAME_KIND)["writeAck" | "digestMatch" | "ping" | "pong"],
  id: number,
): void {
  const frame = beginFrame(writer, kind);
  writer.u64(id);
  endFrame(writer, frame);
}

function decodeWriteAck(reader: ByteReader): WriteAck | undefined {
  const id = reader.u64();
  return reader.finished ? { kind: "write-ack", id } : undefined;
}

function decodeDigestMatch(reader: ByteReader): DigestMatch | undefined {
  const id = reader.u64();
  return reader.finished ? { kind: "digest-match", id } : undefined;
}

function decodePing(reader: ByteReader): PingMessage | undefined {
  const id = reader.u64();
  return reader.finished ? ping(id) : undefined;
}

function decodePong(reader: ByteReader): PongMessage | undefined {
  const id = reader.u64();
  return reader.finished ? pong(id) : undefined;
}

function encodeRead(writer: ByteWriter, message: ReadMessage | RangeReadMessage): void {
  const isRange = message.kind === "range-read";
  const frame = beginFrame(writer, isRange ? FRAME_KIND.rangeRead : FRAME_KIND.read);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(Math.ceil(message.remainingMs));
  writeKey(writer, message.key);
  writer.u32(message.digestHigh);
  writer.u32(message.digestLow);
  if (isRange) {
    writer.varint(message.wallMs);
    writer.raw(encodeRangeQuery(message.query));
  }
  endFrame(writer, frame);
}

function decodeRead(reader: ByteReader): ReadMessage | undefined {
  const message = readReadFields(reader);
  return reader.finished ? message : undefined;
}

function decodeRangeRead(reader: ByteReader): RangeReadMessage | undefined {
  const fields = readReadFields(reader);
  const wallMs = reader.varint();
  const query = decodeRangeQuery(readRest(reader));
  if (!reader.finished || query === undefined || kindOf(fields.key) !== "tuple") return undefined;
  return { ...fields, kind: "range-read", wallMs, query };
}

function readReadFields(reader: ByteReader): ReadMessage {
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const key = readKey(reader);
  const digestHigh = reader.u32();
  const digestLow = reader.u32();
  return { kind: "read", id, epoch, remainingMs, key, digestHigh, digestLow };
}

function encodeReadResponse(writer: ByteWriter, message: ReadResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.readResponse);
  writer.u64(message.id);
  writer.raw(message.record);
  endFrame(writer, frame);
}

function decodeReadResponse(reader: ByteReader): ReadResponse | undefined {
  const id = reader.u64();
  const record = readRest(reader);
  return reader.finished ? { kind: "read-response", id, record } : undefined;
}

function encodeRejected(writer: ByteWriter, message: RejectedMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.rejected);
  writer.u64(message.id);
  writer.u8(REJECT_REASONS.indexOf(message.reason));
  writer.varint(message.epoch);
  endFrame(writer, frame);
}

function decodeRejected(reader: ByteReader): RejectedMessage | undefined {
  const id = reader.u64();
  const reason = REJECT_REASONS[reader.u8()];
  const epoch = reader.varint();
  if (!reader.finished || reason === undefined) return undefined;
  return { kind: "rejected", id, reason, epoch };
}

function encodeRepair(writer: ByteWriter, message: ReadRepairMessage): void {
  const { repair, repairInGcEpoch } = FRAME_KIND;
  const frame = beginFrame(writer, message.gcEpoch === 0 ? repair : repairInGcEpoch);
  writeGcEpoch(writer, message.gcEpoch);
  writer.varint(message.epoch);
  writeKey(writer, message.key);
  writer.raw(message.record);
  endFrame(writer, frame);
}

function decodeRepair(reader: ByteReader, gcEpoch: number): ReadRepairMessage | undefined {
  const epoch = reader.varint();
  const key = readKey(reader);
  const record = readRest(reader);
  return reader.finished ? { kind: "read-repair", epoch, gcEpoch, key, record } : undefined;
}

function encodeHint(writer: ByteWriter, message: HintMessage): void {
  if (message.more.length > 0) return encodeRows(writer, message);
  const { hint, hintInGcEpoch } = FRAME_KIND;
  const frame = beginFrame(writer, message.gcEpoch === 0 ? hint : hintInGcEpoch);
  writeGcEpoch(writer, message.gcEpoch);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(Math.ceil(message.remainingMs));
  writer.binary(message.target);
  writeKey(writer, message.key);
  writer.raw(message.delta);
  endFrame(writer, frame);
}

function decodeHint(reader: ByteReader, gcEpoch: number): HintMessage | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const target = readName(reader) as NodeId;
  const key = readKey(reader);
  const delta = readRest(reader);
  if (!reader.finished) return undefined;
  return { kind: "hint", id, epoch, gcEpoch, remainingMs, target, key, delta, more: NO_ROWS };
}

function encodeRows(writer: ByteWriter, message: WriteMessage | HintMessage): void {
  const isHint = message.kind === "hint";
  const frame = beginFrame(writer, isHint ? FRAME_KIND.hintRows : FRAME_KIND.writeRows);
  writer.varint(message.gcEpoch);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(Math.ceil(message.remainingMs));
  if (isHint) writer.binary(message.target);
  for (const { key, delta } of [message, ...message.more]) {
    writeKey(writer, key);
    writer.blob(delta);
  }
  endFrame(writer, frame);
}

function decodeWriteRows(reader: ByteReader): WriteMessage | undefined {
  const gcEpoch = reader.varint();
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const rows = readRows(reader);
  return rows && { kind: "write", id, epoch, gcEpoch, remainingMs, ...rows };
}

function decodeHintRows(reader: ByteReader): HintMessage | undefined {
  const gcEpoch = reader.varint();
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const target = readName(reader) as NodeId;
  const rows = readRows(reader);
  return rows && { kind: "hint", id, epoch, gcEpoch, remainingMs, target, ...rows };
}

/** Reads at least two rows with distinct keys, up to the end of the frame. */
function readRows(reader: ByteReader): WrittenRows | undefined {
  const rows: RowDelta[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    rows.push({ key: readKey(reader), delta: readBytes(reader) });
  }
  const isValid = rows.length >= 2 && new Set(rows.map(({ key }) => key)).size === rows.length;
  return isValid && reader.finished ? { ...rows[0]!, more: rows.slice(1) } : undefined;
}

function encodeHintRead(writer: ByteWriter, message: HintReadMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.hintReadRequest);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(Math.ceil(message.remainingMs));
  writer.binary(message.target);
  writeKey(writer, message.key);
  endFrame(writer, frame);
}

function decodeHintRead(reader: ByteReader): HintReadMessage | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const target = readName(reader) as NodeId;
  const key = readKey(reader);
  if (!reader.finished) return undefined;
  return { kind: "hint-read", id, epoch, remainingMs, target, key };
}

function encodeClientRequest(writer: ByteWriter, message: ForwardRequest): void {
  const frame = beginFrame(writer, FRAME_KIND.clientRequest);
  writeRequest(writer, message.request);
  endFrame(writer, frame);
}

function decodeClientRequest(reader: ByteReader): ForwardRequest | undefined {
  const request = readRequest(reader);
  return request !== undefined && reader.finished
    ? { kind: "forward-request", request }
    : undefined;
}

function encodeClientResponse(writer: ByteWriter, message: ForwardResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.clientResponse);
  writer.u64(message.id);
  writeOutcome(writer, message.outcome);
  endFrame(writer, frame);
}

function decodeClientResponse(reader: ByteReader): ForwardResponse | undefined {
  const id = reader.u64();
  const outcome = readOutcome(reader);
  return outcome !== undefined && reader.finished
    ? { kind: "forward-response", id, outcome }
    : undefined;
}

function encodeMembershipEnvelope(writer: ByteWriter, { payload }: MembershipEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.membershipEnvelope);
  writeMembership(writer, payload);
  endFrame(writer, frame);
}

function decodeMembershipEnvelope(reader: ByteReader): MembershipEnvelope | undefined {
  const payload = readMembership(reader);
  return payload !== undefined && reader.finished ? { kind: "membership", payload } : undefined;
}

function encodeRebalanceEnvelope(writer: ByteWriter, { payload }: RebalanceEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.rebalanceEnvelope);
  writeRebalance(writer, payload);
  endFrame(writer, frame);
}

function decodeRebalanceEnvelope(reader: ByteReader): RebalanceEnvelope | undefined {
  const payload = readRebalance(reader);
  return payload !== undefined && reader.finished ? { kind: "rebalance", payload } : undefined;
}

function encodeCasEnvelope(writer: ByteWriter, { payload }: CasEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.casEnvelope);
  writeCas(writer, payload);
  endFrame(writer, frame);
}

function decodeCasEnvelope(reader: ByteReader): CasEnvelope | undefined {
  const payload = readCas(reader);
  return payload !== undefined && reader.finished ? { kind: "cas", payload } : undefined;
}

function encodeAntiEntropyEnvelope(writer: ByteWriter, { payload }: AntiEntropyEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.antiEntropyEnvelope);
  writeAntiEntropy(writer, payload);
  endFrame(writer, frame);
}

function decodeAntiEntropyEnvelope(reader: ByteReader): AntiEntropyEnvelope | undefined {
  const payload = readAntiEntropy(reader);
  return payload !== undefined && reader.finished ? { kind: "anti-entropy", payload } : undefined;
}

function encodeCollectionEnvelope(writer: ByteWriter, { payload }: CollectionEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.collectionEnvelope);
  writeCollectionMessage(writer, payload);
  endFrame(writer, frame);
}

function decodeCollectionEnvelope(reader: ByteReader): CollectionEnvelope | undefined {
  const payload = readCollectionMessage(reader);
  return payload !== undefined && reader.finished ? { kind: "collection", payload } : undefined;
}

function encodeGcEnvelope(writer: ByteWriter, { payload }: GcEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.gcEnvelope);
  writeTombstoneGc(writer, payload);
  endFrame(writer, frame);
}

function decodeGcEnvelope(reader: ByteReader): GcEnvelope | undefined {
  const payload = readTombstoneGc(reader);
  return payload !== undefined && reader.finished ? { kind: "tombstone-gc", payload } : undefined;
}

function encodeSizeLimitEnvelope(writer: ByteWriter, { payload }: SizeLimitEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.sizeLimitEnvelope);
  writeSizeLimit(writer, payload);
  endFrame(writer, frame);
}

function decodeSizeLimitEnvelope(reader: ByteReader): SizeLimitEnvelope | undefined {
  const payload = readSizeLimit(reader);
  return payload === undefined ? undefined : sizeLimitEnvelope(payload);
}

function encodeKeyWatchEnvelope(writer: ByteWriter, { payload }: KeyWatchEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.keyWatchEnvelope);
  KEY_WATCH_MESSAGES.write(writer, payload);
  endFrame(writer, frame);
}

function decodeKeyWatchEnvelope(reader: ByteReader): KeyWatchEnvelope | undefined {
  const payload = KEY_WATCH_MESSAGES.read(reader);
  return payload !== undefined && reader.finished ? { kind: "key-watch", payload } : undefined;
}

function encodeDiskHealth(writer: ByteWriter, { latencyMs, isDegraded }: DiskHealthMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.diskHealth);
  writer.varint(latencyMs);
  writer.u8(isDegraded ? 1 : 0);
  endFrame(writer, frame);
}

function decodeDiskHealth(reader: ByteReader): DiskHealthMessage | undefined {
  const latencyMs = reader.varint();
  const degraded = reader.u8();
  return reader.finished && degraded <= 1
    ? diskHealthMessage(latencyMs, degraded === 1)
    : undefined;
}

function encodeLayoutResponse(writer: ByteWriter, message: LayoutResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.layoutResponse);
  writeLayout(writer, message.layout);
  endFrame(writer, frame);
}

function decodeLayoutResponse(reader: ByteReader): LayoutResponse | undefined {
  const layout = readLayout(reader);
  return layout !== undefined && reader.finished ? { kind: "layout-response", layout } : undefined;
}
