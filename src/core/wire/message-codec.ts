/**
 * Encodes and decodes the core's messages as frames. docs/internals/formats/wire.md specifies every
 * body; update it before changing a format here.
 *
 *     write          │ terms │ id u64 │ epoch │ gcEpoch │ remainingMs │ stamp │ rows │
 *     read           │ id u64 │ epoch │ remainingMs │ key │ digestHigh u32 │ digestLow u32 │
 *     range-read     │ the fields of read │ wallMs │ query … │
 *     root-read      │ id u64 │ epoch │ remainingMs │ partition u16 │
 *     write-relay    │ origin │ count u8 │ targets │ frames of writes … │
 *     read-response  │ flags u8 │ id u64 │ record … │
 *     write-ack      │ id u64 │         also digest-match, ping and pong
 *     rejected       │ id u64 │ reason u8 │ epoch │
 *     read-repair    │ epoch │ gcEpoch │ key │ record … │
 *     hint           │ id u64 │ epoch │ gcEpoch │ remainingMs │ target │ stamp │ rows │
 *     hint-read      │ id u64 │ epoch │ remainingMs │ target │ key │
 *     slow-node      │ degradedMs │
 *     disk-health    │ latencyMs │ degraded u8 │
 *
 *     rows           │ count │ count × (key │ delta blob) │ key │ delta … │
 *
 * The first row of a write or hint comes last. Its delta then needs no length, and can be sent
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
import { assert, unreachable } from "../base/assert.ts";
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import type { MembershipEnvelope } from "../cluster/membership/messages.ts";
import { type RebalanceEnvelope, LAYOUT_REQUEST } from "../cluster/rebalance/messages.ts";
import { kindOf } from "../model/ring/key.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { ConditionMessage, Message } from "../node/messages.ts";
import { readName, readRest } from "../codec/field-codec.ts";
import { readKey, readKeyOrPrefix, writeKey } from "../codec/key-codec.ts";
import {
  type AckBatch,
  type RequestBatch,
  type SlowNodeMessage,
  type DiskHealthMessage,
  type ReadResponse,
  type HintMessage,
  type HintReadMessage,
  type IndexReadMessage,
  type RangeReadMessage,
  type RootReadMessage,
  type ReadMessage,
  type RejectedMessage,
  type ReadRepairMessage,
  type WriteMessage,
  type WriteRelay,
  BATCH_ENTRIES_MAX,
  digestMatch,
  slowNodeMessage,
  diskHealthMessage,
  hint,
  ping,
  pong,
  REJECT_REASONS,
  writeAck,
  type ProposalMessage,
  writeRelay,
} from "../protocol/messages.ts";
import { decodeRangeQuery, encodeRangeQuery } from "../protocol/range.ts";
import type { AntiEntropyEnvelope } from "../replication/anti-entropy/messages.ts";
import { type SizeLimitEnvelope, sizeLimitEnvelope } from "../replication/size-limit/messages.ts";
import type { CollectionEnvelope } from "../replication/collections/messages.ts";
import type { KeyWatchEnvelope } from "../replication/key-watch/messages.ts";
import type { GcEnvelope } from "../replication/tombstone-gc/messages.ts";
import { readAntiEntropy, writeAntiEntropy } from "./anti-entropy-codec.ts";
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
import {
  decodeResponse,
  encodeClientRequest,
  encodeClientResponse,
  encodeLayoutRequest,
  encodeLayoutResponse,
} from "./client-codec.ts";
import { readCollectionMessage, writeCollectionMessage } from "./collection-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";
import { readMembership, writeMembership } from "./membership-codec.ts";
import type { JournalMessage } from "../replication/journal/messages.ts";
import { INDEX_READ } from "./index-codec.ts";
import { JOURNAL_MESSAGES } from "./journal-codec.ts";
import type { HandoverEnvelope } from "../replication/handover/messages.ts";
import type { StreamEnvelope } from "../stream/messages.ts";
import { STREAM_MESSAGES } from "./stream-codec.ts";
import { HANDOVER_MESSAGES } from "./handover-codec.ts";
import { KEY_WATCH_MESSAGES } from "./key-watch-codec.ts";
import { readRebalance, writeRebalance } from "./rebalance-codec.ts";
import { readSizeLimit, writeSizeLimit } from "./size-limit-codec.ts";
import { readTombstoneGc, writeTombstoneGc } from "./tombstone-gc-codec.ts";
import type { LogEnvelope } from "../consensus/commit-log/messages.ts";
import { LOG_ENVELOPE } from "./commit-log-codec.ts";
import { PROPOSAL_MESSAGES, readTerms, writeTerms } from "./proposal-codec.ts";

const READ_FLAG_CHUNKS = 1;

export function encodeMessage(writer: ByteWriter, message: Message): void {
  switch (message.kind) {
    case "write":
      return encodeWrite(writer, message);
    case "write-ack":
      return encodeId(writer, FRAME_KIND.writeAck, message.id);
    case "proposal-refused":
    case "settle-request":
    case "settle-response":
      return encodeProposalMessage(writer, message);
    case "read":
    case "range-read":
      return encodeRead(writer, message);
    case "root-read":
      return encodeRootRead(writer, message);
    case "index-read":
      return encodeIndexRead(writer, message);
    case "digest-match":
      return encodeId(writer, FRAME_KIND.digestMatch, message.id);
    case "read-response":
      return encodeReadResponse(writer, message);
    case "request-batch":
    case "ack-batch":
      return encodeAtomicBatch(writer, message);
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
    case "slow-node":
      return encodeSlowNode(writer, message);
    case "disk-health":
      return encodeDiskHealth(writer, message);
    case "condition":
      return encodeCondition(writer, message);
    case "commit-log":
      return encodeLogEnvelope(writer, message);
    case "clock":
    case "journal-part":
    case "journal-part-ack":
      return encodeJournalMessage(writer, message);
    case "layout-request":
      return encodeLayoutRequest(writer);
    case "layout-response":
      return encodeLayoutResponse(writer, message);
    case "hello":
    case "goodbye":
    case "located":
      return assert(false, "{} is not a frame", message.kind);
    default:
      return encodeEnvelope(writer, message);
  }
}

function encodeEnvelope(writer: ByteWriter, message: Extract<Message, { payload: unknown }>): void {
  switch (message.kind) {
    case "membership":
      return encodeMembershipEnvelope(writer, message);
    case "anti-entropy":
      return encodeAntiEntropyEnvelope(writer, message);
    case "collection":
      return encodeCollectionEnvelope(writer, message);
    case "tombstone-gc":
      return encodeGcEnvelope(writer, message);
    case "stream":
      return encodeStreamEnvelope(writer, message);
    case "handover":
      return encodeHandoverEnvelope(writer, message);
    case "key-watch":
      return encodeKeyWatchEnvelope(writer, message);
    case "size-limit":
      return encodeSizeLimitEnvelope(writer, message);
    case "rebalance":
      return encodeRebalanceEnvelope(writer, message);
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
      return decodeWrite(reader);
    case FRAME_KIND.writeRelay:
      return decodeWriteRelay(reader);
    case FRAME_KIND.writeAck:
      return decodeId(reader, writeAck);
    case FRAME_KIND.proposalEnvelope:
      return PROPOSAL_MESSAGES.read(reader);
    case FRAME_KIND.read:
      return decodeRead(reader);
    case FRAME_KIND.indexRead:
      return decodeIndexRead(reader);
    case FRAME_KIND.rootRead:
      return decodeRootRead(reader);
    case FRAME_KIND.rangeRead:
      return decodeRangeRead(reader);
    case FRAME_KIND.digestMatch:
      return decodeId(reader, digestMatch);
    case FRAME_KIND.readResponse:
      return decodeReadResponse(reader);
    case FRAME_KIND.requestBatch:
      return readRequestBatch(reader);
    case FRAME_KIND.ackBatch:
      return readAckBatch(reader);
    case FRAME_KIND.rejected:
      return decodeRejected(reader);
    case FRAME_KIND.repair:
      return decodeRepair(reader);
    case FRAME_KIND.hint:
      return decodeHint(reader);
    case FRAME_KIND.hintReadRequest:
      return decodeHintRead(reader);
    case FRAME_KIND.ping:
      return decodeId(reader, ping);
    case FRAME_KIND.pong:
      return decodeId(reader, pong);
    case FRAME_KIND.clientRequest:
    case FRAME_KIND.requestWithDigest:
      return decodeClientRequest(reader, kind === FRAME_KIND.requestWithDigest);
    case FRAME_KIND.clientResponse:
    case FRAME_KIND.layoutResponse:
    case FRAME_KIND.provisionalLayout:
      return decodeResponse(kind, reader);
    default:
      return decodeSubsystemMessage(kind, reader);
  }
}

function decodeSubsystemMessage(kind: number, reader: ByteReader): Message | undefined {
  switch (kind) {
    case FRAME_KIND.membershipEnvelope:
      return decodeMembershipEnvelope(reader);
    case FRAME_KIND.antiEntropyEnvelope:
      return decodeAntiEntropyEnvelope(reader);
    case FRAME_KIND.collectionEnvelope:
      return decodeCollectionEnvelope(reader);
    case FRAME_KIND.gcEnvelope:
      return decodeGcEnvelope(reader);
    case FRAME_KIND.streamEnvelope:
      return decodeStreamEnvelope(reader);
    case FRAME_KIND.handoverEnvelope:
      return decodeHandoverEnvelope(reader);
    case FRAME_KIND.keyWatchEnvelope:
      return decodeKeyWatchEnvelope(reader);
    case FRAME_KIND.sizeLimitEnvelope:
      return decodeSizeLimitEnvelope(reader);
    case FRAME_KIND.slowNode:
      return decodeSlowNode(reader);
    case FRAME_KIND.diskHealth:
      return decodeDiskHealth(reader);
    case FRAME_KIND.condition:
      return decodeCondition(reader);
    case FRAME_KIND.rebalanceEnvelope:
      return decodeRebalanceEnvelope(reader);
    case FRAME_KIND.logEnvelope:
      return decodeLogEnvelope(reader);
    case FRAME_KIND.journalEnvelope:
      return JOURNAL_MESSAGES.read(reader);
    case FRAME_KIND.layoutRequest:
      return reader.finished ? LAYOUT_REQUEST : undefined;
    default:
      return undefined;
  }
}

function encodeWrite(writer: ByteWriter, message: WriteMessage): void {
  encodeWriteHead(writer, message);
  writer.raw(message.delta);
}

/** Encodes the frame of a write up to `message.delta`, which the caller must send next. */
export function encodeWriteHead(writer: ByteWriter, message: WriteMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.write);
  writeTerms(writer, message.terms);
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
  const terms = readTerms(reader);
  const id = reader.u64();
  const epoch = reader.varint();
  const gcEpoch = reader.varint();
  const remainingMs = reader.varint();
  const stamp = reader.varint();
  const more = readMoreRows(reader);
  const key = readKey(reader);
  const delta = readRest(reader);
  if (!reader.finished || repeatsKey(key, more)) return undefined;
  return { kind: "write", id, epoch, gcEpoch, remainingMs, key, delta, more, terms, stamp };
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

function encodeAtomicBatch(writer: ByteWriter, message: RequestBatch | AckBatch): void {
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

function decodeId(reader: ByteReader, create: (id: number) => Message): Message | undefined {
  const id = reader.u64();
  return reader.finished ? create(id) : undefined;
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
  const fields = readReadFields(reader, true);
  const wallMs = reader.varint();
  const query = decodeRangeQuery(readRest(reader));
  if (!reader.finished || query === undefined || kindOf(fields.key) === "chunk") return undefined;
  return { ...fields, kind: "range-read", wallMs, query };
}

function encodeRootRead(writer: ByteWriter, message: RootReadMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.rootRead);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(Math.ceil(message.remainingMs));
  writer.u16(message.partition);
  endFrame(writer, frame);
}

function decodeRootRead(reader: ByteReader): RootReadMessage | undefined {
  const [id, epoch, remainingMs] = [reader.u64(), reader.varint(), reader.varint()];
  const partition = reader.u16();
  return reader.finished ? { kind: "root-read", id, epoch, remainingMs, partition } : undefined;
}

function encodeIndexRead(writer: ByteWriter, message: IndexReadMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.indexRead);
  INDEX_READ.write(writer, { ...message, remainingMs: Math.ceil(message.remainingMs) });
  endFrame(writer, frame);
}

function decodeIndexRead(reader: ByteReader): IndexReadMessage | undefined {
  const fields = INDEX_READ.read(reader);
  return reader.finished ? { kind: "index-read", ...fields } : undefined;
}

function readReadFields(reader: ByteReader, isRange = false): ReadMessage {
  const id = reader.u64();
  const epoch = reader.varint();
  const remainingMs = reader.varint();
  const key = readKeyOrPrefix(reader, isRange);
  const digestHigh = reader.u32();
  const digestLow = reader.u32();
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
  const frame = beginFrame(writer, FRAME_KIND.repair);
  writer.varint(message.epoch);
  writer.varint(message.gcEpoch);
  writeKey(writer, message.key);
  writer.raw(message.record);
  endFrame(writer, frame);
}

function decodeRepair(reader: ByteReader): ReadRepairMessage | undefined {
  const epoch = reader.varint();
  const gcEpoch = reader.varint();
  const key = readKey(reader);
  const record = readRest(reader);
  return reader.finished ? { kind: "read-repair", epoch, gcEpoch, key, record } : undefined;
}

function encodeHint(writer: ByteWriter, message: HintMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.hint);
  writer.u64(message.id);
  writer.varint(message.epoch);
  writer.varint(message.gcEpoch);
  writer.varint(Math.ceil(message.remainingMs));
  writer.binary(message.target);
  writer.varint(message.stamp);
  writeMoreRows(writer, message.more);
  writeKey(writer, message.key);
  writer.raw(message.delta);
  endFrame(writer, frame);
}

function decodeHint(reader: ByteReader): HintMessage | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const gcEpoch = reader.varint();
  const remainingMs = reader.varint();
  const target = readName(reader) as NodeId;
  const stamp = reader.varint();
  const more = readMoreRows(reader);
  const key = readKey(reader);
  const delta = readRest(reader);
  if (!reader.finished || repeatsKey(key, more)) return undefined;
  return hint(id, epoch, gcEpoch, remainingMs, target, key, delta, more, stamp);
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

function encodeLogEnvelope(writer: ByteWriter, envelope: LogEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.logEnvelope);
  LOG_ENVELOPE.write(writer, envelope);
  endFrame(writer, frame);
}

function decodeLogEnvelope(reader: ByteReader): LogEnvelope | undefined {
  const { gcEpoch, messages } = LOG_ENVELOPE.read(reader);
  return reader.finished ? { kind: "commit-log", gcEpoch, messages } : undefined;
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

function encodeHandoverEnvelope(writer: ByteWriter, { payload }: HandoverEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.handoverEnvelope);
  HANDOVER_MESSAGES.write(writer, payload);
  endFrame(writer, frame);
}

function decodeHandoverEnvelope(reader: ByteReader): HandoverEnvelope | undefined {
  const payload = HANDOVER_MESSAGES.read(reader);
  return payload !== undefined && reader.finished ? { kind: "handover", payload } : undefined;
}

function encodeStreamEnvelope(writer: ByteWriter, { payload }: StreamEnvelope): void {
  const frame = beginFrame(writer, FRAME_KIND.streamEnvelope);
  STREAM_MESSAGES.write(writer, payload);
  endFrame(writer, frame);
}

function decodeStreamEnvelope(reader: ByteReader): StreamEnvelope | undefined {
  const payload = STREAM_MESSAGES.read(reader);
  return payload !== undefined && reader.finished ? { kind: "stream", payload } : undefined;
}

function encodeProposalMessage(writer: ByteWriter, message: ProposalMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.proposalEnvelope);
  PROPOSAL_MESSAGES.write(writer, message);
  endFrame(writer, frame);
}

function encodeJournalMessage(writer: ByteWriter, message: JournalMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.journalEnvelope);
  JOURNAL_MESSAGES.write(writer, message);
  endFrame(writer, frame);
}

function encodeCondition(writer: ByteWriter, { id, isRequest, json }: ConditionMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.condition);
  writer.varint(id);
  writer.u8(isRequest ? 1 : 0);
  writer.raw(json);
  endFrame(writer, frame);
}

function decodeCondition(reader: ByteReader): ConditionMessage | undefined {
  const [id, flag] = [reader.varint(), reader.u8()];
  const json = reader.raw(reader.remaining);
  if (!reader.finished || flag > 1) return undefined;
  return { kind: "condition", id, isRequest: flag === 1, json };
}

function encodeSlowNode(writer: ByteWriter, { degradedMs }: SlowNodeMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.slowNode);
  writer.varint(degradedMs);
  endFrame(writer, frame);
}

function decodeSlowNode(reader: ByteReader): SlowNodeMessage | undefined {
  const degradedMs = reader.varint();
  return reader.finished ? slowNodeMessage(degradedMs) : undefined;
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
