/** Decodes the format of `request-codec.ts`. It needs all commands, so clients do not load it. */
import { ByteReader, copyTransient, EMPTY_BYTES } from "../base/bytes.ts";
import { type CommandCall, NAMED_PARTS_MAX } from "../commands/command.ts";
import type { AtomicBatch, AtomicItem } from "../protocol/atomic-batch.ts";
import { PEER_STEP } from "../protocol/cross-partition.ts";
import { decodeRangeQuery } from "../protocol/range.ts";
import { UNDECODABLE_BODIES } from "../protocol/undecodable-body.ts";
import { inputSizeOf } from "../protocol/request-size.ts";
import {
  type ClientRequest,
  clientRequest,
  type ClientRequestBody,
  type Level,
  NO_COMMANDS,
  type OperationKind,
} from "../protocol/requests.ts";
import { RUN_COMMANDS_MAX } from "../protocol/run.ts";
import { readCallId } from "../protocol/call-id.ts";
import { readBytes, readRest } from "../codec/field-codec.ts";
import { readKey, readKeyOrPrefix } from "../codec/key-codec.ts";
import { isTraceparent } from "../protocol/trace-context.ts";
import { commandNamed } from "../commands/table.ts";
import { COMMAND_NAME } from "../protocol/outcome-codec.ts";
import {
  OPERATIONS,
  ORDERED,
  LEVEL_NAMES,
  FORWARDED,
  SESSION,
  SHARED,
  STATED_KINDS,
  EXPIRES,
  TRACED,
  IGNORES_CONTEXT,
  DECLINED,
  HAS_CALL,
  HAS_LATER,
  KIND_SHIFT,
  LATER_IGNORES_CONTEXT,
  ENTRY_COUNT,
  BATCH_FIELD,
  CHECKS,
  CLAIM,
  ITEM_OPERATION,
  PROGRESS,
  TURN,
  UNCONFIRMED,
} from "./request-codec.ts";
import type { ForwardRequest } from "../protocol/messages.ts";

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readRequest(reader: ByteReader): ClientRequest | undefined {
  const id = reader.u64();
  const code = reader.u8();
  const operation = OPERATIONS[code % SHARED];
  const kind = (code & ~HAS_LATER) >> KIND_SHIFT;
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
  const later = (code & HAS_LATER) === 0 ? NO_COMMANDS : decodeLater(reader.raw(reader.u32()));
  const rest = readRest(reader);
  if (reader.failed || operation === undefined || later === undefined) return undefined;
  if (kind >= STATED_KINDS.length || ((flags & DECLINED) !== 0 && declined === 0)) return undefined;
  if ((expires && ttlMs === 0) || (isTraced && !isTraceparent(traceparent))) return undefined;
  const forwarded = (flags & FORWARDED) !== 0;
  const isPlain = operation === "get" || operation === "put";
  const isShared = (code & SHARED) !== 0;
  if (isShared && !isPlain) return undefined;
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
    isOrdered: (flags & ORDERED) !== 0,
    isUnconfirmed: (code & UNCONFIRMED) !== 0,
    isShared,
    statedKind: STATED_KINDS[kind],
    call,
    later,
  } as ClientRequest;
}

/** Returns undefined if the bytes are malformed. The commands outlive their frame. */
function decodeLater(bytes: Uint8Array): readonly ClientRequest[] | undefined {
  const reader = new ByteReader(copyTransient(bytes));
  const later: ClientRequest[] = [];
  let parts = 0;
  do {
    const code = reader.u8();
    const operation = OPERATIONS[code & ~LATER_IGNORES_CONTEXT];
    const key = readKey(reader);
    const ttlMs = operation === "put" ? reader.varint() : 0;
    const value = operation === "put" ? readBytes(reader) : EMPTY_BYTES;
    const body = operation === "query" || operation === "mutate" ? readCall(reader) : undefined;
    const isPlain = operation === "get" || operation === "put" || operation === "delete";
    if (operation === undefined || reader.failed || !(isPlain || body)) return undefined;
    if (body !== undefined && (parts += inputSizeOf(body).parts) > NAMED_PARTS_MAX) {
      return undefined;
    }
    const ignoresContext = (code & LATER_IGNORES_CONTEXT) !== 0;
    later.push(clientRequest({ operation, key, value, body, ttlMs, ignoresContext }));
  } while (reader.remaining > 0 && later.length < RUN_COMMANDS_MAX - 1);
  return reader.finished ? later : undefined;
}

function readLevel(reader: ByteReader): Level {
  const code = reader.varint();
  return code < LEVEL_NAMES.length ? LEVEL_NAMES[code]! : code - LEVEL_NAMES.length;
}

/** Returns undefined if the bytes are malformed. The values are views. */
function decodeBody(operation: OperationKind, bytes: Uint8Array): ClientRequestBody {
  if (operation === "range") return decodeRangeQuery(bytes);
  const reader = new ByteReader(bytes);
  const body = operation === "batch" ? readBatch(reader) : readCall(reader);
  return reader.finished ? body : undefined;
}

function readCall(reader: ByteReader): CommandCall | undefined {
  const command = commandNamed(COMMAND_NAME.read(reader));
  const call = command && { command, input: command.input.read(reader) };
  return reader.failed ? undefined : call;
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
  let field = reader.u8();
  if (field === BATCH_FIELD.preview) {
    const [key, query] = [readKey(reader), readCall(reader)];
    return query && { checks, items, preview: { key, query } };
  }
  let batch: AtomicBatch = { checks, items };
  if (field === BATCH_FIELD.turn) {
    batch = { checks, items, turn: TURN.read(reader) };
    if (reader.remaining === 0) return batch;
    field = reader.u8();
  }
  if (field === BATCH_FIELD.claim) return { ...batch, claim: CLAIM.read(reader) };
  if (field === BATCH_FIELD.progress) return { ...batch, progress: PROGRESS.read(reader) };
  return field === BATCH_FIELD.step ? { ...batch, step: PEER_STEP.read(reader) } : undefined;
}

function readItem(reader: ByteReader): AtomicItem | undefined {
  const operation = ITEM_OPERATION.read(reader);
  const [key, context, ttlMs] = [readKey(reader), readBytes(reader), reader.varint()];
  if (operation !== "mutate") return { operation, key, context, ttlMs, value: readBytes(reader) };
  const body = readCall(reader);
  return body && { operation, key, context, ttlMs, value: EMPTY_BYTES, body };
}

export function decodeClientRequest(
  reader: ByteReader,
  hasDigest: boolean,
): ForwardRequest | undefined {
  const digest = hasDigest
    ? { epoch: reader.varint(), high: reader.u32(), low: reader.u32() }
    : undefined;
  const request = readRequest(reader);
  return request !== undefined && reader.finished
    ? { kind: "forward-request", request, digest }
    : undefined;
}
