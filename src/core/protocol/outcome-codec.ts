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
 *     8 run        │ the first outcome │ count │ count × an outcome without its receipt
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
  type Failed,
  type FoundOutcome,
  type Outcome,
  type CoreReceipt,
  type ReplyOutcome,
  FAILURE_CODES,
  SIBLINGS_MAX,
} from "./outcomes.ts";
import { laterOutcomesOf, RUN_COMMANDS_MAX } from "./run.ts";
import { REPLICAS_MAX } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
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
const RUN = 8;

/** The exclusive upper bound of a replica bit mask. */
const MASK_END: number = 1 << REPLICAS_MAX;
/** A sibling has at least a timestamp and a value length. */
const SIBLING_BYTES_MIN = 2;
const EVENTS = list(u8, name);
export const COMMAND_NAME: WireField<string> = binary(64);

export function writeOutcome(writer: ByteWriter, outcome: Outcome): void {
  const later = laterOutcomesOf(outcome);
  if (later.length > 0) writer.u8(RUN);
  writeOne(writer, outcome, true);
  if (later.length > 0) writer.varint(later.length);
  for (const each of later) writeOne(writer, each, false);
}

/**
 * Reads one outcome and leaves any following bytes unread. For malformed input it returns undefined
 * or fails the reader, so check both.
 */
export function readOutcome(reader: ByteReader): Outcome | undefined {
  const code = reader.u8();
  if (code !== RUN) return readOne(reader, code, undefined);
  const first = readOne(reader, reader.u8(), undefined);
  const count = reader.varint();
  if (first === undefined || first.kind === "failed") return undefined;
  if (count === 0 || count >= RUN_COMMANDS_MAX) return undefined;
  const later: Outcome[] = [];
  while (later.length < count) {
    const outcome = readOne(reader, reader.u8(), first.receipt);
    if (outcome === undefined || reader.failed) return undefined;
    later.push(outcome);
  }
  return { ...first, later };
}

function writeOne(writer: ByteWriter, outcome: Outcome, hasReceipt: boolean): void {
  if (outcome.kind === "failed") return writeFailed(writer, outcome);
  writer.u8(codeOf(outcome));
  if (outcome.kind === "deleted") bool.write(writer, outcome.existed);
  if (hasReceipt) writeReceipt(writer, outcome.receipt);
  writer.blob(outcome.context);
  if (outcome.kind === "found") writeFound(writer, outcome);
  else if (outcome.kind === "stored") writeOptionalVersion(writer, outcome.version);
  else if (outcome.kind === "reply") writeReply(writer, outcome);
  else if (outcome.kind === "result") writer.blob(outcome.result);
}

function codeOf({ kind }: Exclude<Outcome, Failed>): number {
  switch (kind) {
    case "found":
      return FOUND;
    case "not-found":
      return NOT_FOUND;
    case "stored":
      return STORED;
    case "deleted":
      return DELETED;
    case "reply":
      return REPLY;
    case "result":
      return RESULT;
    default:
      return unreachable(kind);
  }
}

/** `shared` is the receipt of the run, if this is one of its later outcomes. */
function readOne(
  reader: ByteReader,
  code: number,
  shared: CoreReceipt | undefined,
): Outcome | undefined {
  if (code === FAILED || code === SETTLED) {
    const failure = readFailed(reader);
    return code === FAILED ? failure : failure && { ...failure, isSettled: true };
  }
  const existed = code === DELETED && bool.read(reader);
  const receipt = shared ?? readReceipt(reader);
  const context = readBytes(reader);
  switch (code) {
    case FOUND:
      return readFound(reader, context, receipt);
    case NOT_FOUND:
      return { kind: "not-found", context, receipt };
    case STORED: {
      const version = readOptionalVersion(reader);
      if (version === undefined) return { kind: "stored", context, receipt };
      return { kind: "stored", context, receipt, version };
    }
    case DELETED:
      return { kind: "deleted", existed, context, receipt };
    case REPLY:
      return readReply(reader, context, receipt);
    case RESULT:
      return { kind: "result", result: readBytes(reader), context, receipt };
    default:
      return undefined;
  }
}

function writeFound(writer: ByteWriter, { version, siblings }: FoundOutcome): void {
  assert(siblings.length <= SIBLINGS_MAX, "too many siblings in one response: {}", siblings.length);
  writeOptionalVersion(writer, version);
  writer.varint(siblings.length);
  for (const sibling of siblings) {
    writer.varint(sibling.writtenMs);
    writer.blob(sibling.value);
  }
}

function readFound(
  reader: ByteReader,
  context: Uint8Array,
  receipt: CoreReceipt,
): FoundOutcome | undefined {
  const version = readOptionalVersion(reader);
  const count = reader.varint();
  if (count > SIBLINGS_MAX || count * SIBLING_BYTES_MIN > reader.remaining) return undefined;
  // An array that grows from empty takes room for 17 elements.
  const siblings = new Array<Sibling>(count);
  for (let at = 0; at < count; at++) {
    const writtenMs = reader.varint();
    siblings[at] = { value: readBytes(reader), writtenMs };
    if (reader.failed) return undefined;
  }
  if (version === undefined) return { kind: "found", siblings, context, receipt };
  return { kind: "found", siblings, context, receipt, version };
}

function writeReply(writer: ByteWriter, outcome: ReplyOutcome): void {
  bool.write(writer, outcome.existed);
  EVENTS.write(writer, outcome.events);
  writer.binary(outcome.command.name);
  outcome.command.reply.write(writer, outcome.reply);
}

function readReply(
  reader: ByteReader,
  context: Uint8Array,
  receipt: CoreReceipt,
): ReplyOutcome | undefined {
  const existed = bool.read(reader);
  const events = EVENTS.read(reader);
  const command = replySignatureNamed(COMMAND_NAME.read(reader));
  if (command === undefined) return undefined;
  const reply = command.reply.read(reader);
  return { kind: "reply", command, reply, events, existed, context, receipt };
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

function writeReceipt(writer: ByteWriter, receipt: CoreReceipt): void {
  writer.binary(receipt.coordinator);
  writer.varint(receipt.epoch);
  writer.varint(receipt.needed);
  writer.varint(receipt.answered);
  writer.varint(receipt.stored);
  writer.varint(receipt.hinted);
  writer.varint(receipt.siblings);
  writer.varint(receipt.sequence ?? 0);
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
