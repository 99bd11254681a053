/**
 * An acceptor's promise and accepted value for the register, and their encoding as a storage row.
 *
 *     │ version 1 │ promise ballot │ accepted ballot │ content … │
 *
 * The content is absent until a value is accepted.  An unreadable row is not the same as an absent
 * one: the acceptor must not vote (see `rejoin.ts`).
 */
import { allocTransient, ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { isHigherBallot, readBallot, writeBallot } from "../../protocol/ballot.ts";

const VERSION = 1;
const HEADER_BYTES = 32;

export interface AcceptorState {
  readonly promise: Ballot;
  readonly accepted: Ballot;
  /** The encoded content, or empty if nothing has been accepted. */
  readonly value: Uint8Array;
}

export function encodeAcceptorState({ promise, accepted, value }: AcceptorState): Uint8Array {
  const writer = new ByteWriter(allocTransient(HEADER_BYTES + value.length));
  writer.u8(VERSION);
  writeBallot(writer, promise);
  writeBallot(writer, accepted);
  writer.raw(value);
  return writer.view();
}

/** Returns undefined for malformed bytes. The value is a view of the input. */
export function decodeAcceptorState(row: Uint8Array): AcceptorState | undefined {
  const reader = new ByteReader(row);
  const version = reader.u8();
  const promise = readBallot(reader);
  const accepted = readBallot(reader);
  if (reader.failed || version !== VERSION || isHigherBallot(accepted, promise)) return undefined;
  const value = reader.raw(reader.remaining);
  if ((accepted.counter === 0) !== (value.length === 0)) return undefined;
  return { promise, accepted, value };
}
