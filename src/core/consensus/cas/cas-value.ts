/**
 * The value that a `cas` bucket stores in a register.
 *
 *     │ operationId u64 │ counter │ expiresAtMs │ value … │
 *
 * The first three fields are the value's version (see `protocol/cas-options.ts`).
 */
import { allocTransient, ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { ABSENT, type Version } from "../../protocol/cas-options.ts";
import { isEmpty, type AcceptorState } from "../paxos/acceptor-state.ts";
import { decodeEnvelope } from "../paxos/envelope.ts";

export interface CasValue {
  readonly version: Version;
  readonly value: Uint8Array;
}

const HEADER_BYTES_MAX = 24;
const NEVER = Number.POSITIVE_INFINITY;

export function encodeCasValue({ version, value }: CasValue): Uint8Array {
  const writer = new ByteWriter(allocTransient(HEADER_BYTES_MAX + value.length));
  writer.u64(version.operationId);
  writer.varint(version.counter);
  writer.varint(version.expiresAtMs);
  writer.raw(value);
  return writer.view();
}

export function decodeCasValue(bytes: Uint8Array | undefined): CasValue {
  if (bytes === undefined) return { version: ABSENT, value: EMPTY_BYTES };
  const reader = new ByteReader(bytes);
  return { version: readVersion(reader), value: reader.raw(reader.remaining) };
}

function readVersion(reader: ByteReader): Version {
  return { operationId: reader.u64(), counter: reader.varint(), expiresAtMs: reader.varint() };
}

/** Returns the wall-clock time at which an encoded value expires, or infinity without a TTL. */
export function casValueExpiry(bytes: Uint8Array): number {
  return readVersion(new ByteReader(bytes)).expiresAtMs || NEVER;
}

/** Returns the wall-clock time from which an acceptor's row is garbage, or 0 if it has no value. */
export function garbageFromMs(vote: AcceptorState): number {
  const value = isEmpty(vote) ? undefined : decodeEnvelope(vote.value)?.value;
  return value === undefined ? 0 : casValueExpiry(value);
}
