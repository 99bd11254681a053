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
  readonly change: number;
  readonly counter: number;
}

export interface CasTerms {
  /** 0 when whoever asks has none: then nobody recognises the operation when it comes again. */
  readonly operation: number;
  readonly since: number;
  /** The change happens only if this is there. */
  readonly expected: Version | undefined;
}

export const ABSENT: Version = { change: 0, counter: 0 };
/** Ids of operations are drawn below this, and are not 0. */
export const CAS_OPERATIONS: number = Number.MAX_SAFE_INTEGER;

const TERMS = 1;
const VERSION = 2;
const SINCE = 3;
const BYTES = 40;
const NO_TERMS: CasTerms = { operation: 0, since: 0, expected: undefined };

export function versionBytes(version: Version): Uint8Array {
  const writer = new ByteWriter(BYTES);
  writeVersion(writer, version);
  return writer.finish();
}

export function termsBytes({ operation, since, expected }: CasTerms): Uint8Array {
  const writer = new ByteWriter(BYTES);
  writer.u8(TERMS);
  writer.u64(operation);
  writer.varint(since);
  if (expected !== undefined) writeVersion(writer, expected);
  return writer.finish();
}

export function sinceBytes(since: number): Uint8Array {
  const writer = new ByteWriter(BYTES);
  writer.u8(SINCE);
  writer.varint(since);
  return writer.finish();
}

/** Nothing for bytes that are no version. */
export function versionIn(bytes: Uint8Array): Version | undefined {
  const reader = new ByteReader(bytes);
  const version = readVersion(reader);
  return reader.finished ? version : undefined;
}

/** A version alone is terms too: whoever has read may write with what it was told. */
export function termsIn(bytes: Uint8Array): CasTerms | undefined {
  if (bytes.length === 0) return NO_TERMS;
  if (bytes[0] === VERSION) {
    const expected = versionIn(bytes);
    return expected === undefined ? undefined : { ...NO_TERMS, expected };
  }
  const reader = new ByteReader(bytes);
  const kind = reader.u8();
  const operation = reader.u64();
  const since = reader.varint();
  const expected = reader.remaining > 0 ? readVersion(reader) : undefined;
  if (kind !== TERMS || !reader.finished || since > COUNTER_MAX) return undefined;
  return { operation, since, expected };
}

/**
 * The terms for another try after one whose outcome is unknown; `told` is what the answer carried,
 * if there was one. No ballot has a lower counter than 1.
 */
export function termsAfter(terms: Uint8Array, told: Uint8Array): Uint8Array {
  const before = termsIn(terms);
  if (before === undefined || before.operation === 0 || before.since > 0) return terms;
  const reader = new ByteReader(told);
  const isSince = told.length > 0 && reader.u8() === SINCE;
  const since = isSince ? reader.varint() : (before.expected?.counter ?? 0);
  return termsBytes({ ...before, since: reader.failed ? 1 : Math.max(1, since) });
}

/** For people: what a conflict names. */
export function versionText({ change }: Version): string {
  return change === 0 ? "nothing" : `version ${change.toString(36)}`;
}

function writeVersion(writer: ByteWriter, { change, counter }: Version): void {
  writer.u8(VERSION);
  writer.u64(change);
  writer.varint(counter);
}

function readVersion(reader: ByteReader): Version | undefined {
  if (reader.u8() !== VERSION) reader.fail();
  const change = reader.u64();
  const counter = reader.varint();
  if (counter > COUNTER_MAX) reader.fail();
  return reader.failed ? undefined : { change, counter };
}
