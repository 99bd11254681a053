/**
 * Identifies a write across the requests that carry it, so that a caller that has lost a response
 * can send it again. See docs/internals/exactly-once.md.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { hash32OfString } from "../base/hashes/hash.ts";
import type { Key } from "../model/keys/key.ts";

export interface CallId {
  /** The caller's estimate of the cluster's wall time, in whole milliseconds. */
  readonly timeMs: number;
  /** A random number below `NONCE_END`. */
  readonly nonce: number;
  /**
   * Identifies the client's token, and is 0 without one. A node that has checked a token overwrites
   * it, so a client cannot name the call of another token.
   */
  readonly caller: number;
  /** A hash of the keys of the run. Every node that admits the request overwrites it. */
  readonly keyHash: number;
  /** Whether an earlier request with this ID may have taken effect, or may still do so. */
  readonly isResent: boolean;
  /** How long its senders have held the ID, by their monotonic clocks. */
  readonly ageMs: number;
  /**
   * Set by the host of a cluster's only member, for a caller in its own process. Such a caller
   * cannot lose a response. No message carries this field.
   */
  readonly isLocal?: true;
}

/** The encoded outcome that every other request of the call gets, once its write is chosen. */
export interface CallReply {
  readonly call: CallId;
  readonly outcome: Uint8Array;
}

/** The most bytes that `writeCallId` writes. */
export const CALL_ID_BYTES_MAX = 29;

const CALLER_END = 2 ** 48;
const NONCE_END = 2 ** 53;
const TIME_MS_MAX = 2 ** 48 - 1;
const AGE_MS_MAX = 2 ** 27 - 1;

/** `fraction` is a uniform random number in [0, 1). */
export function newCallId(wallMs: number, fraction: number): CallId {
  const timeMs = Math.min(Math.max(1, Math.floor(wallMs)), TIME_MS_MAX);
  const nonce = Math.floor(fraction * NONCE_END);
  return { timeMs, nonce, caller: 0, keyHash: 0, isResent: false, ageMs: 0 };
}

export function withCaller(call: CallId, caller: number): CallId {
  return call.caller === caller ? call : { ...call, caller };
}

export function boundToKeys(call: CallId, key: Key, later: readonly { key: Key }[]): CallId {
  let keyHash = hash32OfString(key, 0);
  for (const command of later) keyHash = hash32OfString(command.key, keyHash | 0);
  const { timeMs, nonce, caller, isResent, ageMs } = call;
  const bound = { timeMs, nonce, caller, keyHash, isResent, ageMs };
  return call.isLocal ? asLocal(bound) : bound;
}

/** Returns the ID as it must be sent after its sender has held it for this long. */
export function agedBy(call: CallId, heldMs: number): CallId {
  if (heldMs < 1) return call;
  return { ...call, ageMs: Math.min(call.ageMs + Math.floor(heldMs), AGE_MS_MAX) };
}

export function asLocal({ timeMs, nonce, caller, keyHash, isResent, ageMs }: CallId): CallId {
  return { timeMs, nonce, caller, keyHash, isResent, ageMs, isLocal: true };
}

export function isSameCall(one: CallId, other: CallId | undefined): boolean {
  if (one.nonce !== other?.nonce || one.timeMs !== other.timeMs) return false;
  // Rule L41: A client chooses the time and the nonce, so it could copy those of another call.
  return one.caller === other.caller && one.keyHash === other.keyHash;
}

export function writeCallId(writer: ByteWriter, call: CallId): void {
  writer.u48(call.timeMs);
  writer.u64(call.nonce);
  writer.varint(call.caller);
  writer.u32(call.keyHash);
  writer.varint(2 * call.ageMs + (call.isResent ? 1 : 0));
}

export function readCallId(reader: ByteReader): CallId {
  const timeMs = reader.u48();
  const nonce = reader.u64();
  const caller = reader.varint();
  const keyHash = reader.u32();
  const state = reader.varint();
  const ageMs = Math.floor(state / 2);
  if (ageMs > AGE_MS_MAX || caller >= CALLER_END) reader.fail();
  return { timeMs, nonce, caller, keyHash, isResent: state % 2 === 1, ageMs };
}
