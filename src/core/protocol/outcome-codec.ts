/**
 * The encoding of a request's outcome in a `clientResponse` frame.
 *
 *     0 found      │ receipt │ context │ version? │ count │ count × ( writtenMs · value )
 *     1 not-found  │ receipt │ context
 *     2 stored     │ receipt │ context │ version?
 *     3 deleted    │ existed │ receipt │ context
 *     4 failed     │ code │ needed │ got │ retryAfterMs │ detail │ context
 *     5 reply      │ receipt │ context │ existed │ count │ count × event │ command │ reply
 *     6 result     │ receipt │ context │ result
 *     7 settled    │ like `failed`
 *
 *     receipt      coordinator (name) · epoch · needed · answered · stored · hinted · siblings ·
 *                  sequence
 *
 * Example: a write in epoch 1 that needed two replicas. Replicas 0 and 1 responded and stored it,
 * there is one sibling, and it has neither a context nor a version.
 *
 *     02 | 02 6e 31 | 01 | 02 | 03 | 03 | 00 | 01 | 00 | 00 | 00
 *     stored, "n1", epoch, needed, answered, stored, hinted, siblings, sequence, context length,
 *     hasVersion
 */
import { assert, unreachable } from "../base/assert.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { Sibling } from "../model/causality/register.ts";
import { binary, bool, list, name, u8, type WireField } from "../codec/schema.ts";
import {
  type DeletedOutcome,
  type Failed,
  type FoundOutcome,
  type NotFoundOutcome,
  type Outcome,
  type CoreReceipt,
  type ReplyOutcome,
  type StoredOutcome,
  FAILURE_CODES,
  SIBLINGS_MAX,
  type ResultOutcome,
} from "./outcomes.ts";
import { REPLICAS_MAX } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { readBytes, readName, readText, writeText } from "../codec/field-codec.ts";
import { readOptionalVersion, writeOptionalVersion } from "../model/crdt/key-version.ts";
import { replySignatureNamed } from "../commands/signatures.ts";

/** The limit on a failure's human-readable detail. Longer text is truncated. */
export const DETAIL_BYTES_MAX = 1024;

/** These are wire codes. Append only. */
const FOUND = 0;
const NOT_FOUND = 1;
const STORED = 2;
const DELETED = 3;
const FAILED = 4;
const REPLY = 5;
const RESULT = 6;
const SETTLED = 7;

/** The exclusive upper bound of a replica bit mask. */
const MASK_END: number = 1 << REPLICAS_MAX;
/** A sibling has at least a timestamp and a value length. */
const SIBLING_BYTES_MIN = 2;
const EVENTS = list(u8, name);
export const COMMAND_NAME: WireField<string> = binary(64);

export function writeOutcome(writer: ByteWriter, outcome: Outcome): void {
  switch (outcome.kind) {
    case "found":
      return writeFound(writer, outcome);
    case "not-found":
      writer.u8(NOT_FOUND);
      return writeReceiptAndContext(writer, outcome);
    case "stored":
      writer.u8(STORED);
      writeReceiptAndContext(writer, outcome);
      return writeOptionalVersion(writer, outcome.version);
    case "deleted":
      writer.u8(DELETED);
      writer.u8(outcome.existed ? 1 : 0);
      return writeReceiptAndContext(writer, outcome);
    case "failed":
      return writeFailed(writer, outcome);
    case "reply":
      return writeReply(writer, outcome);
    case "result":
      writer.u8(RESULT);
      writeReceiptAndContext(writer, outcome);
      return writer.blob(outcome.result);
    default:
      unreachable(outcome);
  }
}

/**
 * Reads one outcome and leaves any following bytes unread. For malformed input it returns undefined
 * or fails the reader, so check both.
 */
export function readOutcome(reader: ByteReader): Outcome | undefined {
  switch (reader.u8()) {
    case FOUND:
      return readFound(reader);
    case NOT_FOUND:
      return readNotFound(reader);
    case STORED:
      return readStored(reader);
    case DELETED:
      return readDeleted(reader);
    case FAILED:
      return readFailed(reader);
    case SETTLED: {
      const failure = readFailed(reader);
      return failure && { ...failure, isSettled: true };
    }
    case REPLY:
      return readReply(reader);
    case RESULT:
      return readResult(reader);
    default:
      return undefined;
  }
}

function writeFound(writer: ByteWriter, outcome: FoundOutcome): void {
  const { siblings } = outcome;
  assert(siblings.length <= SIBLINGS_MAX, "too many siblings in one response: {}", siblings.length);
  writer.u8(FOUND);
  writeReceiptAndContext(writer, outcome);
  writeOptionalVersion(writer, outcome.version);
  writer.varint(siblings.length);
  for (const sibling of siblings) {
    writer.varint(sibling.writtenMs);
    writer.blob(sibling.value);
  }
}

function readFound(reader: ByteReader): FoundOutcome | undefined {
  const receipt = readReceipt(reader);
  const context = readBytes(reader);
  const version = readOptionalVersion(reader);
  const count = reader.varint();
  if (count > SIBLINGS_MAX || count * SIBLING_BYTES_MIN > reader.remaining) return undefined;
  const siblings: Sibling[] = [];
  for (let i = 0; i < count; i++) {
    const writtenMs = reader.varint();
    const value = readBytes(reader);
    if (reader.failed) return undefined;
    siblings.push({ value, writtenMs });
  }
  if (version === undefined) return { kind: "found", siblings, context, receipt };
  return { kind: "found", siblings, context, receipt, version };
}

function readNotFound(reader: ByteReader): NotFoundOutcome {
  const receipt = readReceipt(reader);
  const context = readBytes(reader);
  return { kind: "not-found", context, receipt };
}

function readStored(reader: ByteReader): StoredOutcome {
  const receipt = readReceipt(reader);
  const context = readBytes(reader);
  const version = readOptionalVersion(reader);
  if (version === undefined) return { kind: "stored", context, receipt };
  return { kind: "stored", context, receipt, version };
}

function writeReply(writer: ByteWriter, outcome: ReplyOutcome): void {
  writer.u8(REPLY);
  writeReceiptAndContext(writer, outcome);
  bool.write(writer, outcome.existed);
  EVENTS.write(writer, outcome.events);
  writer.binary(outcome.command.name);
  outcome.command.reply.write(writer, outcome.reply);
}

function readReply(reader: ByteReader): ReplyOutcome | undefined {
  const receipt = readReceipt(reader);
  const context = readBytes(reader);
  const existed = bool.read(reader);
  const events = EVENTS.read(reader);
  const command = replySignatureNamed(COMMAND_NAME.read(reader));
  if (command === undefined) return undefined;
  const reply = command.reply.read(reader);
  return { kind: "reply", command, reply, events, existed, context, receipt };
}

function readResult(reader: ByteReader): ResultOutcome {
  const receipt = readReceipt(reader);
  const context = readBytes(reader);
  return { kind: "result", result: readBytes(reader), context, receipt };
}

function readDeleted(reader: ByteReader): DeletedOutcome | undefined {
  const existed = reader.u8();
  const receipt = readReceipt(reader);
  const context = readBytes(reader);
  return existed > 1 ? undefined : { kind: "deleted", existed: existed === 1, context, receipt };
}

function writeFailed(writer: ByteWriter, outcome: Failed): void {
  writer.u8(outcome.isSettled ? SETTLED : FAILED);
  writer.u8(FAILURE_CODES.indexOf(outcome.code));
  writer.varint(outcome.needed);
  writer.varint(outcome.got);
  writer.varint(outcome.retryAfterMs);
  writeText(writer, outcome.detail, DETAIL_BYTES_MAX);
  writer.blob(outcome.context);
}

function readFailed(reader: ByteReader): Failed | undefined {
  const code = FAILURE_CODES[reader.u8()];
  const needed = reader.varint();
  const got = reader.varint();
  const retryAfterMs = reader.varint();
  const detail = readText(reader, DETAIL_BYTES_MAX);
  const context = readBytes(reader);
  if (code === undefined) return undefined;
  return { kind: "failed", code, needed, got, retryAfterMs, detail, context };
}

/** Writes the two fields that all successful outcomes share. */
function writeReceiptAndContext(writer: ByteWriter, outcome: Exclude<Outcome, Failed>): void {
  const { receipt, context } = outcome;
  writer.binary(receipt.coordinator);
  writer.varint(receipt.epoch);
  writer.varint(receipt.needed);
  writer.varint(receipt.answered);
  writer.varint(receipt.stored);
  writer.varint(receipt.hinted);
  writer.varint(receipt.siblings);
  writer.varint(receipt.sequence ?? 0);
  writer.blob(context);
}

function readReceipt(reader: ByteReader): CoreReceipt {
  const coordinator = readName(reader) as NodeId;
  const epoch = reader.varint();
  const needed = reader.varint();
  const answered = reader.varint();
  const stored = reader.varint();
  const hinted = reader.varint();
  const siblings = reader.varint();
  const sequence = reader.varint();
  if (stored >= MASK_END || hinted >= MASK_END) reader.fail();
  if (sequence === 0) return { coordinator, epoch, needed, answered, stored, hinted, siblings };
  return { coordinator, epoch, needed, answered, stored, hinted, siblings, sequence };
}
