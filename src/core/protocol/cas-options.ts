/**
 * What a request to a `cas` bucket carries in place of a causal context, and what its answers do.
 *
 *     version    │ 2 │ change u64 │ counter │        of every answer: names the value that is there
 *     terms      │ 1 │ operation u64 │ since │ version, or nothing │
 *     since      │ 3 │ counter │                     of an unknown outcome
 *
 * A version is the id of the operation that made the value, so no two values ever have the same
 * one; that of an absent value has the id 0. The counter is that of the last ballot then: what is
 * made in view of this version has no lower one.
 *
 * An operation has the same id whenever it is tried again, and is done once. `since` is 0 at its
 * first try; later it bounds from below under which ballot it was tried first.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { COUNTER_MAX } from "./ballot.ts";

export interface Version {
  readonly operationId: number;
  readonly counter: number;
}

export interface CasOptions {
  /** 0 when whoever asks has none: then nobody recognises the operation when it comes again. */
  readonly operation: number;
  readonly since: number;
  /** The change happens only if this is there. */
  readonly expected: Version | undefined;
}

export const ABSENT: Version = { operationId: 0, counter: 0 };
/** Ids of operations are drawn below this, and are not 0. */
export const CAS_OPERATION_ID_LIMIT: number = Number.MAX_SAFE_INTEGER;

const OPTIONS_TAG = 1;
const VERSION_TAG = 2;
const SINCE_TAG = 3;
const INITIAL_BYTES = 40;
const NO_OPTIONS: CasOptions = { operation: 0, since: 0, expected: undefined };

export function encodeVersion(version: Version): Uint8Array {
  const writer = new ByteWriter(INITIAL_BYTES);
  writeVersion(writer, version);
  return writer.finish();
}

export function encodeCasOptions({ operation, since, expected }: CasOptions): Uint8Array {
  const writer = new ByteWriter(INITIAL_BYTES);
  writer.u8(OPTIONS_TAG);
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

/** Nothing for bytes that are no version. */
export function decodeVersion(bytes: Uint8Array): Version | undefined {
  const reader = new ByteReader(bytes);
  const version = readVersion(reader);
  return reader.finished ? version : undefined;
}

/** A version alone is terms too: whoever has read may write with what it was told. */
export function decodeCasOptions(bytes: Uint8Array): CasOptions | undefined {
  if (bytes.length === 0) return NO_OPTIONS;
  if (bytes[0] === VERSION_TAG) {
    const expected = decodeVersion(bytes);
    return expected === undefined ? undefined : { ...NO_OPTIONS, expected };
  }
  const reader = new ByteReader(bytes);
  const kind = reader.u8();
  const operation = reader.u64();
  const since = reader.varint();
  const expected = reader.remaining > 0 ? readVersion(reader) : undefined;
  if (kind !== OPTIONS_TAG || !reader.finished || since > COUNTER_MAX) return undefined;
  return { operation, since, expected };
}

/**
 * The terms for another try after one whose outcome is unknown; `told` is what the answer carried,
 * if there was one. No ballot has a lower counter than 1.
 */
export function casOptionsForRetry(options: Uint8Array, responseContext: Uint8Array): Uint8Array {
  const before = decodeCasOptions(options);
  if (before === undefined || before.operation === 0 || before.since > 0) return options;
  const reader = new ByteReader(responseContext);
  const isSince = responseContext.length > 0 && reader.u8() === SINCE_TAG;
  const since = isSince ? reader.varint() : (before.expected?.counter ?? 0);
  return encodeCasOptions({ ...before, since: reader.failed ? 1 : Math.max(1, since) });
}

/** For people: what a conflict names. */
export function formatVersion({ operationId }: Version): string {
  return operationId === 0 ? "nothing" : `version ${operationId.toString(36)}`;
}

function writeVersion(writer: ByteWriter, { operationId, counter }: Version): void {
  writer.u8(VERSION_TAG);
  writer.u64(operationId);
  writer.varint(counter);
}

function readVersion(reader: ByteReader): Version | undefined {
  if (reader.u8() !== VERSION_TAG) reader.fail();
  const operationId = reader.u64();
  const counter = reader.varint();
  if (counter > COUNTER_MAX) reader.fail();
  return reader.failed ? undefined : { operationId, counter };
}
