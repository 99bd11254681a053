/**
 * The encoding of a request in a `clientRequest` frame.
 *
 *     ├────┼───────────┼──────┼───────┼───┼───┼────┼────┼───────────┼─────┼─────────┼───────┤
 *     │ id │ operation │ mode │ flags │ r │ w │ pr │ pw │ timeoutMs │ key │ context │ value │
 *     └────┴───────────┴──────┴───────┴───┴───┴────┴────┴───────────┴─────┴─────────┴───────┘
 *       u64  u8          u8     u8      varint each       varint      blob  blob      rest
 *
 *     ttlMs (varint), traceparent (blob), declined (varint) and the call ID follow timeoutMs if
 *     their flags are set
 *
 *     level   0 default · 1 to 6 the names in `NAMED_LEVELS` · 7 + n for the number n
 *     flags   bit 0 forwarded, bit 1 session, bit 2 expires, bit 3 traced, bit 4 ignores the
 *             context, bit 5 declined, bit 6 has a call ID, the other zero
 *
 * A request with a body has it in place of the value. `protocol/range.ts` describes a range.
 *
 *     call      the command's name · its input
 *     batch     count × check │ count × item │ optional preview or turn
 *       check     kind u8 · key · version u64, and for a range (1) bounds, and for an
 *                 index (2) count u8 · paths · reverse u8 · entries · positions (both bounds)
 *       item      operation u8 · key · context blob · ttlMs · value blob or call
 *       preview   0 u8 · key · call
 *       turn      1 u8 · id · isRerun u8 · waitedMs · turnMs
 *
 * Wall-clock time is not sent. The node that runs the request uses its own, so a decoded `wallMs`
 * is 0. A numeric level is sent even if it is out of range, so that the node can reject it with a
 * specific error.
 */
import { assert } from "../base/assert.ts";
import { ByteReader, type ByteWriter, copyTransient, EMPTY_BYTES } from "../base/bytes.ts";
import { toBinary, utf8Decode } from "../base/utf8.ts";
import { bool, inRange, list, oneOf, struct, varint } from "../codec/schema.ts";
import { type CommandCall, NAMED_PARTS_MAX } from "../commands/command.ts";
import { readVersion, writeVersion } from "../model/crdt/key-version.ts";
import type { IndexSpan } from "../model/ring/index-entry.ts";
import {
  ATOMIC_ITEMS_MAX,
  type AtomicBatch,
  type AtomicCheck,
  type AtomicItem,
  type TurnRequest,
} from "../protocol/atomic-batch.ts";
import { readCommand } from "../protocol/outcome-codec.ts";
import { decodeRangeQuery, encodeRangeQuery, readBounds, writeBounds } from "../protocol/range.ts";
import { isUndecodable, UNDECODABLE_BODIES } from "../protocol/request-body.ts";
import { inputSizeOf } from "../protocol/request-size.ts";
import type {
  BucketMode,
  ClientRequest,
  ClientRequestBody,
  Level,
  OperationKind,
} from "../protocol/requests.ts";
import { readCallId, writeCallId } from "../protocol/call-id.ts";
import { readBytes, readRest } from "../codec/field-codec.ts";
import { readKey, readKeyOrPrefix, writeKey } from "../codec/key-codec.ts";
import { isTraceparent } from "../base/trace-context.ts";
import { NAMED_LEVELS } from "../model/ring/level.ts";

/** In these three lists the index is the wire code. Append only. */
const OPERATIONS = [
  "get",
  "put",
  "delete",
  "query",
  "mutate",
  "range",
  "batch",
  "transaction",
] as const satisfies readonly OperationKind[];
const MODES = [
  "overwrite",
  "siblings",
  "lww",
  "merge",
  "linearizable",
] as const satisfies readonly BucketMode[];
const LEVEL_NAMES = ["default", ...NAMED_LEVELS] as const;

const FORWARDED = 1;
const SESSION = 2;
const EXPIRES = 4;
const TRACED = 8;
const IGNORES_CONTEXT = 16;
const DECLINED = 32;
const HAS_CALL = 64;

const CHECK = { key: 0, range: 1, index: 2 } as const;
const ENTRY_COUNT = inRange(varint, 0, ATOMIC_ITEMS_MAX);
const CHECKS = list(ENTRY_COUNT, { write: writeCheck, read: readCheck });
const ITEM_OPERATION = oneOf(["put", "delete", "mutate"]);
const TURN = struct<TurnRequest>({ id: varint, isRerun: bool, waitedMs: varint, turnMs: varint });

export function writeRequest(writer: ByteWriter, request: ClientRequest): void {
  writer.u64(request.id);
  writer.u8(OPERATIONS.indexOf(request.operation));
  writer.u8(MODES.indexOf(request.mode));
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
  if (request.body === undefined || isUndecodable(request)) writer.raw(request.value);
  else writeBody(writer, request);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readRequest(reader: ByteReader): ClientRequest | undefined {
  const id = reader.u64();
  const operation = OPERATIONS[reader.u8()];
  const mode = MODES[reader.u8()];
  const flags = reader.u8();
  const r = readLevel(reader);
  const w = readLevel(reader);
  const pr = readLevel(reader);
  const pw = readLevel(reader);
  const timeoutMs = reader.varint();
  const expires = (flags & EXPIRES) !== 0;
  const ttlMs = expires ? reader.varint() : 0;
  const isTraced = (flags & TRACED) !== 0;
  const traceparent = isTraced ? reader.binary() : "";
  const declined = (flags & DECLINED) === 0 ? 0 : reader.varint();
  const call = (flags & HAS_CALL) === 0 ? undefined : readCallId(reader);
  const key = readKeyOrPrefix(reader, operation === "range" || operation === "batch");
  const context = readBytes(reader);
  const rest = readRest(reader);
  if (reader.failed || operation === undefined || mode === undefined) return undefined;
  if (flags >= 2 * HAS_CALL || ((flags & DECLINED) !== 0 && declined === 0)) return undefined;
  if ((expires && ttlMs === 0) || (isTraced && !isTraceparent(traceparent))) return undefined;
  const forwarded = (flags & FORWARDED) !== 0;
  const isPlain = operation === "get" || operation === "put";
  const undecodable = isPlain ? undefined : UNDECODABLE_BODIES[operation];
  // A forwarded request must own its bytes, and they are easier to copy before they are decoded.
  const body = undecodable && decodeBody(operation, forwarded ? copyTransient(rest) : rest);
  return {
    id,
    operation,
    key,
    value: body === undefined ? rest : EMPTY_BYTES,
    body: body ?? undecodable,
    context,
    mode,
    r,
    w,
    pr,
    pw,
    session: (flags & SESSION) !== 0,
    timeoutMs,
    wallMs: 0,
    ttlMs,
    forwarded,
    declined,
    traceparent,
    ignoresContext: (flags & IGNORES_CONTEXT) !== 0,
    call,
  } as ClientRequest;
}

function flagsOf(request: ClientRequest): number {
  const { forwarded, session, ignoresContext, ttlMs, traceparent } = request;
  const fields = (ttlMs === 0 ? 0 : EXPIRES) | (traceparent === "" ? 0 : TRACED);
  const options = (session ? SESSION : 0) | (ignoresContext ? IGNORES_CONTEXT : 0);
  const route = (forwarded ? FORWARDED : 0) | (request.declined === 0 ? 0 : DECLINED);
  return route | options | fields | (request.call === undefined ? 0 : HAS_CALL);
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

function readLevel(reader: ByteReader): Level {
  const code = reader.varint();
  return code < LEVEL_NAMES.length ? LEVEL_NAMES[code]! : code - LEVEL_NAMES.length;
}

export function writeBody(writer: ByteWriter, { operation, body }: ClientRequest): void {
  if (operation === "query" || operation === "mutate") writeCall(writer, body);
  else if (operation === "range") writer.raw(encodeRangeQuery(body));
  else if (operation === "batch") writeBatch(writer, body);
}

/** Returns undefined if the bytes are malformed. The values are views. */
function decodeBody(operation: OperationKind, bytes: Uint8Array): ClientRequestBody {
  if (operation === "range") return decodeRangeQuery(bytes);
  const reader = new ByteReader(bytes);
  const body = operation === "batch" ? readBatch(reader) : readCall(reader);
  return reader.finished ? body : undefined;
}

function writeCall(writer: ByteWriter, { command, input }: CommandCall): void {
  writer.binary(command.name);
  command.input.write(writer, input);
}

function readCall(reader: ByteReader): CommandCall | undefined {
  const command = readCommand(reader);
  const call = command && { command, input: command.input.read(reader) };
  return reader.failed ? undefined : call;
}

function writeBatch(writer: ByteWriter, { checks, items, preview, turn }: AtomicBatch): void {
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
    writer.u8(0);
    writeKey(writer, preview.key);
    writeCall(writer, preview.query);
  } else if (turn !== undefined) {
    writer.u8(1);
    TURN.write(writer, turn);
  }
}

function readBatch(reader: ByteReader): AtomicBatch | undefined {
  const checks = CHECKS.read(reader);
  const items: AtomicItem[] = [];
  let parts = 0;
  for (let count = ENTRY_COUNT.read(reader); count > 0; count--) {
    const item = readItem(reader);
    if (item?.operation === "mutate") parts += inputSizeOf(item.body).parts;
    // A frame can hold millions of parts, which would take far more memory than the frame.
    if (item === undefined || reader.failed || parts > NAMED_PARTS_MAX) return undefined;
    items.push(item);
  }
  if (reader.remaining === 0) return { checks, items };
  if (bool.read(reader)) return { checks, items, turn: TURN.read(reader) };
  const [key, query] = [readKey(reader), readCall(reader)];
  return query && { checks, items, preview: { key, query } };
}

function readItem(reader: ByteReader): AtomicItem | undefined {
  const operation = ITEM_OPERATION.read(reader);
  const [key, context, ttlMs] = [readKey(reader), readBytes(reader), reader.varint()];
  if (operation !== "mutate") return { operation, key, context, ttlMs, value: readBytes(reader) };
  const body = readCall(reader);
  return body && { operation, key, context, ttlMs, value: EMPTY_BYTES, body };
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
