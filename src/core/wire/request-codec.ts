/**
 * The encoding of a request in a `clientRequest` frame.
 *
 *     ├────┼───────────┼───────┼───┼───┼────┼────┼───────────┼─────┼─────────┼───────┤
 *     │ id │ operation │ flags │ r │ w │ pr │ pw │ timeoutMs │ key │ context │ value │
 *     └────┴───────────┴───────┴───┴───┴────┴────┴───────────┴─────┴─────────┴───────┘
 *       u64  u8          u8      varint each       varint      blob  blob      rest
 *
 *     ttlMs (varint), traceparent (blob), declined (varint) and the call ID follow timeoutMs if
 *     their flags are set
 *
 *     Bit 3 of the operation is set for a shared run, and bit 4 for an unconfirmed get
 *
 *     Bits 5 and 6 of the operation hold the stated kind: 0 none · 1 Dynamo · 2 linearizable
 *
 *     If bit 7 of the operation is set, the context is followed by the size (u32) of the later
 *     commands of the run, and then by these commands. Each has its operation (bit 7: it ignores
 *     the context) and its key. A put adds ttlMs and a value blob, and a query or mutation
 *     its call.
 *
 *     level   0 default · 1 to 6 the names in `NAMED_LEVELS` · 7 + n for the number n
 *     flags   bit 0 forwarded, bit 1 session, bit 2 expires, bit 3 traced, bit 4 ignores the
 *             context, bit 5 declined, bit 6 has a call ID, bit 7 ordered
 *
 * A request with a body has it in place of the value. `protocol/range.ts` describes a range.
 *
 *     call      the command's name · its input
 *     batch     count × check │ count × item │ optional preview, turn, claim, step and progress
 *       check     kind u8 · key · version u64, and for a range (1) bounds, and for an
 *                 index (2) count u8 · paths · reverse u8 · entries · positions (both bounds)
 *       item      operation u8 · key · context blob · ttlMs · value blob or call
 *       preview   0 u8 · key · call
 *       turn      1 u8 · id · isRerun u8 · waitedMs · turnMs
 *       claim     2 u8 · count × key
 *       step      3 u8 · kind u8 · attempt · decision key · scope
 *       progress  4 u8 · reruns · isLastRun u8 · callbackMs · contentionMs
 *
 * Wall-clock time is not sent. The node that runs the request uses its own, so a decoded `wallMs`
 * is 0. A numeric level is sent even if it is out of range, so that the node can reject it with a
 * specific error.
 */
import { assert } from "../base/assert.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { toBinary, utf8Decode } from "../base/utf8.ts";
import {
  bool,
  inRange,
  key as keyField,
  list,
  oneOf,
  struct,
  varint,
  type WireField,
} from "../codec/schema.ts";
import type { CommandCall } from "../commands/command.ts";
import { readVersion, writeVersion } from "../model/crdt/key-version.ts";
import type { IndexSpan } from "../model/buckets/index-entry.ts";
import {
  ATOMIC_ITEMS_MAX,
  type AtomicBatch,
  type AtomicCheck,
  type AtomicItem,
  type TransactionProgress,
  type TurnRequest,
} from "../protocol/atomic-batch.ts";
import { PEER_STEP } from "../protocol/cross-partition.ts";
import type { Key } from "../model/keys/key.ts";
import { encodeRangeQuery, readBounds, writeBounds } from "../protocol/range.ts";
import { isUndecodable } from "../protocol/undecodable-body.ts";
import type { ClientRequest, Level, OperationKind } from "../protocol/requests.ts";
import { writeCallId } from "../protocol/call-id.ts";
import { readKeyOrPrefix, writeKey } from "../codec/key-codec.ts";
import { NAMED_LEVELS } from "../model/buckets/level.ts";

/** In these two lists the index is the wire code. Append only. */
export const OPERATIONS: readonly OperationKind[] = [
  "get",
  "put",
  "delete",
  "query",
  "mutate",
  "range",
  "batch",
  "transaction",
];
export const LEVEL_NAMES: readonly Level[] = ["default", ...NAMED_LEVELS];

export const FORWARDED = 1;
export const SESSION = 2;
export const EXPIRES = 4;
export const TRACED = 8;
export const IGNORES_CONTEXT = 16;
export const DECLINED = 32;
export const HAS_CALL = 64;
export const ORDERED = 128;
/** These four are bits beside the code of an operation. */
export const SHARED = 8;
export const UNCONFIRMED = 16;
export const HAS_LATER = 128;
export const LATER_IGNORES_CONTEXT = 128;
/** The index of the stated kind is in the two bits above the code of an operation. */
export const STATED_KINDS: readonly ClientRequest["statedKind"][] = [
  undefined,
  "dynamo",
  "linearizable",
];
export const KIND_SHIFT = 5;

const CHECK = { key: 0, range: 1, index: 2 } as const;
export const ENTRY_COUNT: WireField<number> = inRange(varint, 0, ATOMIC_ITEMS_MAX);
export const CHECKS: WireField<readonly AtomicCheck[]> = list(ENTRY_COUNT, {
  write: writeCheck,
  read: readCheck,
});
export const ITEM_OPERATION: WireField<AtomicItem["operation"]> = oneOf([
  "put",
  "delete",
  "mutate",
]);
export const BATCH_FIELD = { preview: 0, turn: 1, claim: 2, step: 3, progress: 4 } as const;
export const CLAIM: WireField<readonly Key[]> = list(ENTRY_COUNT, keyField);
export const TURN: WireField<TurnRequest> = struct<TurnRequest>({
  id: varint,
  isRerun: bool,
  waitedMs: varint,
  turnMs: varint,
});
export const PROGRESS: WireField<TransactionProgress> = struct<TransactionProgress>({
  reruns: varint,
  isLastRun: bool,
  callbackMs: varint,
  contentionMs: varint,
});

export function writeRequest(writer: ByteWriter, request: ClientRequest): void {
  writer.u64(request.id);
  const kind = STATED_KINDS.indexOf(request.statedKind) << KIND_SHIFT;
  const bits =
    (request.isUnconfirmed ? UNCONFIRMED : 0) | (request.later.length > 0 ? HAS_LATER : 0);
  writer.u8(OPERATIONS.indexOf(request.operation) | kind | bits | (request.isShared ? SHARED : 0));
  writer.u8(flagsOf(request));
  writeLevel(writer, request.r);
  writeLevel(writer, request.w);
  writeLevel(writer, request.pr);
  writeLevel(writer, request.pw);
  // Round up, because 0 selects the node's default timeout.
  writer.varint(Math.ceil(request.timeoutMs));
  if (request.ttlMs !== 0) writer.varint(request.ttlMs);
  if (request.traceparent !== "") writer.binary(request.traceparent);
  if (request.declined !== 0) writer.varint(request.declined);
  if (request.call !== undefined) writeCallId(writer, request.call);
  writeKey(writer, request.key);
  writer.blob(request.context);
  if (request.later.length > 0) writeLater(writer, request.later);
  if (request.body === undefined || isUndecodable(request)) writer.raw(request.value);
  else writeBody(writer, request);
}

function writeLater(writer: ByteWriter, later: readonly ClientRequest[]): void {
  const start = writer.length;
  writer.u32(0);
  for (const { operation, ignoresContext, key, ttlMs, value, body } of later) {
    writer.u8(OPERATIONS.indexOf(operation) | (ignoresContext ? LATER_IGNORES_CONTEXT : 0));
    writeKey(writer, key);
    if (operation === "query" || operation === "mutate") writeCall(writer, body);
    else if (operation === "put") {
      writer.varint(ttlMs);
      writer.blob(value);
    }
  }
  writer.patchU32(start, writer.length - start - 4);
}

function flagsOf(request: ClientRequest): number {
  const { forwarded, session, ignoresContext, ttlMs, traceparent } = request;
  const fields = (ttlMs === 0 ? 0 : EXPIRES) | (traceparent === "" ? 0 : TRACED);
  const options = (session ? SESSION : 0) | (ignoresContext ? IGNORES_CONTEXT : 0);
  const route = (forwarded ? FORWARDED : 0) | (request.declined === 0 ? 0 : DECLINED);
  const order = request.isOrdered ? ORDERED : 0;
  return route | order | options | fields | (request.call === undefined ? 0 : HAS_CALL);
}

function writeLevel(writer: ByteWriter, level: Level): void {
  if (typeof level === "number") {
    // Without this check, -1 would be encoded as "all", and 1.5 would silently become 1.
    assert(Number.isInteger(level) && level >= 0, "invalid consistency level {}", level);
    writer.varint(LEVEL_NAMES.length + level);
  } else {
    writer.u8(LEVEL_NAMES.indexOf(level));
  }
}

export function writeBody(writer: ByteWriter, { operation, body }: ClientRequest): void {
  if (operation === "query" || operation === "mutate") writeCall(writer, body);
  else if (operation === "range") writer.raw(encodeRangeQuery(body));
  else if (operation === "batch") writeBatch(writer, body);
}

function writeCall(writer: ByteWriter, { command, input }: CommandCall): void {
  writer.binary(command.name);
  command.input.write(writer, input);
}

function writeBatch(writer: ByteWriter, batch: AtomicBatch): void {
  const { checks, items, preview, turn, claim, step, progress } = batch;
  CHECKS.write(writer, checks);
  ENTRY_COUNT.write(writer, items.length);
  for (const item of items) {
    ITEM_OPERATION.write(writer, item.operation);
    writeKey(writer, item.key);
    writer.blob(item.context);
    writer.varint(item.ttlMs);
    if (item.operation === "mutate") writeCall(writer, item.body);
    else writer.blob(item.value);
  }
  if (preview !== undefined) {
    writer.u8(BATCH_FIELD.preview);
    writeKey(writer, preview.key);
    return writeCall(writer, preview.query);
  }
  if (turn !== undefined) {
    writer.u8(BATCH_FIELD.turn);
    TURN.write(writer, turn);
  }
  if (claim !== undefined) {
    writer.u8(BATCH_FIELD.claim);
    CLAIM.write(writer, claim);
  } else if (step !== undefined) {
    assert(step.kind !== "decide", "a home would send only its own part of a batch");
    writer.u8(BATCH_FIELD.step);
    PEER_STEP.write(writer, step);
  } else if (progress !== undefined) {
    writer.u8(BATCH_FIELD.progress);
    PROGRESS.write(writer, progress);
  }
}

function writeCheck(writer: ByteWriter, { key, bounds, index, version }: AtomicCheck): void {
  writer.u8(index ? CHECK.index : bounds ? CHECK.range : CHECK.key);
  writeKey(writer, key);
  writeVersion(writer, version);
  if (index !== undefined) writeIndexSpan(writer, index);
  else if (bounds !== undefined) writeBounds(writer, bounds);
}

function readCheck(reader: ByteReader): AtomicCheck {
  const kind = reader.u8();
  const [key, version] = [readKeyOrPrefix(reader, kind === CHECK.range), readVersion(reader)];
  if (kind === CHECK.range) return { key, version, bounds: readBounds(reader) };
  if (kind === CHECK.index) return { key, version, index: readIndexSpan(reader) };
  if (kind !== CHECK.key) reader.fail();
  return { key, version };
}

function writeIndexSpan(writer: ByteWriter, span: IndexSpan): void {
  writer.u8(span.paths.length);
  for (const path of span.paths) writer.binary(toBinary(path));
  bool.write(writer, span.reverse);
  writeBounds(writer, span.entries);
  writeBounds(writer, span.positions);
}

function readIndexSpan(reader: ByteReader): IndexSpan {
  const paths = Array.from({ length: reader.u8() }, () => {
    const path = utf8Decode(reader.blob());
    if (path === undefined) reader.fail();
    return path ?? "";
  });
  const reverse = bool.read(reader);
  return { paths, reverse, entries: readBounds(reader), positions: readBounds(reader) };
}
