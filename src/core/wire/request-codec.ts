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
 * Wall-clock time is not sent. The node that runs the request uses its own, so a decoded `wallMs`
 * is 0. A numeric level is sent even if it is out of range, so that the node can reject it with a
 * specific error.
 */
import { assert } from "../base/assert.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { BucketMode, ClientRequest, Level, OperationKind } from "../protocol/requests.ts";
import { readCallId, writeCallId } from "../protocol/call-id.ts";
import { readBytes, readRest } from "../protocol/field-codec.ts";
import { readKeyOrPrefix, writeKey } from "../protocol/key-codec.ts";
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
  writer.raw(request.value);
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
  const value = readRest(reader);
  if (reader.failed || operation === undefined || mode === undefined) return undefined;
  if (flags >= 2 * HAS_CALL || ((flags & DECLINED) !== 0 && declined === 0)) return undefined;
  if ((expires && ttlMs === 0) || (isTraced && !isTraceparent(traceparent))) return undefined;
  return {
    id,
    operation,
    key,
    value,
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
    forwarded: (flags & FORWARDED) !== 0,
    declined,
    traceparent,
    ignoresContext: (flags & IGNORES_CONTEXT) !== 0,
    call,
  };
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
