/**
 * The encoding of the `context` field for `cas` buckets, which carry versions instead of causal
 * contexts.
 *
 *     version    │ 2 │ operation u64 │ counter │ expiresAtMs │      in responses: the current value
 *     options    │ 1 │ flags │ operation u64 │ since │ version? │   in requests
 *     since      │ 3 │ counter │                                    in OUTCOME_UNKNOWN responses
 *
 * The flags are 1 (the expected version follows) and 2 (keep the TTL).
 *
 * A version is identified by the ID of the operation that wrote the value, so versions never
 * repeat. An absent value has the ID 0. Any write based on a version has a higher counter.
 *
 * A retry reuses the operation ID, so the operation is applied at most once. `since` is 0 on the
 * first attempt. On a retry it is a lower bound on the ballot counter of the first attempt.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { COUNTER_MAX } from "./ballot.ts";

export interface Version {
  readonly operationId: number;
  /**
   * The ballot counter of the write, which is the value's fencing token. Without a value, it is the
   * counter of the latest operation, or 0 if the key never existed.
   */
  readonly counter: number;
  /** The wall-clock time at which the value expires, or 0 if it has no TTL. */
  readonly expiresAtMs: number;
}

export interface CasOptions {
  /** The operation ID, or 0 if the client has none. Without an ID a retry cannot be recognized. */
  readonly operation: number;
  readonly since: number;
  /** The write is applied only if the register has this version. */
  readonly expected: Version | undefined;
  /** A put without a TTL takes over the expiry time of the value that it replaces. */
  readonly keepsTtl?: true;
}

export const ABSENT: Version = { operationId: 0, counter: 0, expiresAtMs: 0 };
/** The exclusive upper bound of operation IDs. An ID is never 0. */
export const CAS_OPERATION_ID_LIMIT: number = Number.MAX_SAFE_INTEGER;

const OPTIONS_TAG = 1;
const VERSION_TAG = 2;
const SINCE_TAG = 3;
const FLAG_EXPECTED = 1;
const FLAG_KEEP_TTL = 2;
const INITIAL_BYTES = 48;
const NO_OPTIONS: CasOptions = { operation: 0, since: 0, expected: undefined };

export function encodeVersion(version: Version): Uint8Array {
  const writer = new ByteWriter(INITIAL_BYTES);
  writeVersion(writer, version);
  return writer.finish();
}

export function encodeCasOptions({ operation, since, expected, keepsTtl }: CasOptions): Uint8Array {
  const writer = new ByteWriter(INITIAL_BYTES);
  writer.u8(OPTIONS_TAG);
  writer.u8((expected === undefined ? 0 : FLAG_EXPECTED) | (keepsTtl ? FLAG_KEEP_TTL : 0));
  writer.u64(operation);
  writer.varint(since);
  if (expected !== undefined) writeVersion(writer, expected);
  return writer.finish();
}

export function encodeSince(since: number): Uint8Array {
  const writer = new ByteWriter(INITIAL_BYTES);
  writer.u8(SINCE_TAG);
  writer.varint(since);
  return writer.finish();
}

/** Returns undefined if the bytes are not a version. */
export function decodeVersion(bytes: Uint8Array): Version | undefined {
  const reader = new ByteReader(bytes);
  const version = readVersion(reader);
  return reader.finished ? version : undefined;
}

/**
 * A bare version is also accepted, so a client can pass the context of a read straight to a write.
 */
export function decodeCasOptions(bytes: Uint8Array): CasOptions | undefined {
  if (bytes.length === 0) return NO_OPTIONS;
  if (bytes[0] === VERSION_TAG) {
    const expected = decodeVersion(bytes);
    return expected === undefined ? undefined : { ...NO_OPTIONS, expected };
  }
  const reader = new ByteReader(bytes);
  const tag = reader.u8();
  const flags = reader.u8();
  if (tag !== OPTIONS_TAG || flags > (FLAG_EXPECTED | FLAG_KEEP_TTL)) return undefined;
  const operation = reader.u64();
  const since = reader.varint();
  const expected = (flags & FLAG_EXPECTED) === 0 ? undefined : readVersion(reader);
  if (!reader.finished || since > COUNTER_MAX) return undefined;
  const options = { operation, since, expected };
  return (flags & FLAG_KEEP_TTL) === 0 ? options : { ...options, keepsTtl: true };
}

/**
 * Returns the options for a retry after OUTCOME_UNKNOWN. `responseContext` is the context of that
 * failure, or empty if there was no response. The lowest possible ballot counter is 1.
 */
export function casOptionsForRetry(options: Uint8Array, responseContext: Uint8Array): Uint8Array {
  const before = decodeCasOptions(options);
  if (before === undefined || before.operation === 0 || before.since > 0) return options;
  const reader = new ByteReader(responseContext);
  const isSince = responseContext.length > 0 && reader.u8() === SINCE_TAG;
  const since = isSince ? reader.varint() : (before.expected?.counter ?? 0);
  return encodeCasOptions({ ...before, since: reader.failed ? 1 : Math.max(1, since) });
}

/** Formats a version for a conflict message. */
export function formatVersion({ operationId }: Version): string {
  return operationId === 0 ? "nothing" : `version ${operationId.toString(36)}`;
}

function writeVersion(writer: ByteWriter, { operationId, counter, expiresAtMs }: Version): void {
  writer.u8(VERSION_TAG);
  writer.u64(operationId);
  writer.varint(counter);
  writer.varint(expiresAtMs);
}

function readVersion(reader: ByteReader): Version | undefined {
  if (reader.u8() !== VERSION_TAG) reader.fail();
  const operationId = reader.u64();
  const counter = reader.varint();
  const expiresAtMs = reader.varint();
  if (counter > COUNTER_MAX) reader.fail();
  return reader.failed ? undefined : { operationId, counter, expiresAtMs };
}
