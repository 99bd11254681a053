/**
 * Identifies a write across the requests that carry it, so that a caller that has lost a response
 * can send it again. See docs/internals/exactly-once.md.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";

export interface CallId {
  /** The caller's estimate of the cluster's wall time, in whole milliseconds. */
  readonly timeMs: number;
  /** A random number below `NONCE_END`. */
  readonly nonce: number;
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

export const NO_REPLIES: readonly CallReply[] = [];

const NONCE_END = 2 ** 53;
const TIME_MS_MAX = 2 ** 48 - 1;
const AGE_MS_MAX = 2 ** 27 - 1;

/** `fraction` is a uniform random number in [0, 1). */
export function newCallId(wallMs: number, fraction: number): CallId {
  const timeMs = Math.min(Math.max(1, Math.floor(wallMs)), TIME_MS_MAX);
  return { timeMs, nonce: Math.floor(fraction * NONCE_END), isResent: false, ageMs: 0 };
}

/** Returns the ID as it must be sent after its sender has held it for this long. */
export function agedBy(call: CallId, heldMs: number): CallId {
  if (heldMs < 1) return call;
  return { ...call, ageMs: Math.min(call.ageMs + Math.floor(heldMs), AGE_MS_MAX) };
}

export function asLocal({ timeMs, nonce, isResent, ageMs }: CallId): CallId {
  return { timeMs, nonce, isResent, ageMs, isLocal: true };
}

export function isSameCall(one: CallId, other: CallId | undefined): boolean {
  return one.nonce === other?.nonce && one.timeMs === other.timeMs;
}

export function writeCallId(writer: ByteWriter, { timeMs, nonce, isResent, ageMs }: CallId): void {
  writer.u48(timeMs);
  writer.u64(nonce);
  writer.varint(2 * ageMs + (isResent ? 1 : 0));
}

export function readCallId(reader: ByteReader): CallId {
  const timeMs = reader.u48();
  const nonce = reader.u64();
  const state = reader.varint();
  const ageMs = Math.floor(state / 2);
  if (ageMs > AGE_MS_MAX) reader.fail();
  return { timeMs, nonce, isResent: state % 2 === 1, ageMs };
}
