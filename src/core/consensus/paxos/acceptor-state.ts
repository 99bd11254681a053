/**
 * An acceptor's promise and accepted value for one register, and their encoding as a storage row.
 *
 *     │ version 1 │ promise ballot │ accepted ballot │ envelope … │
 *
 * The envelope is absent until a value is accepted. A partition's floor is a separate row that
 * holds the version and one ballot. An unreadable row is not the same as an absent one: the
 * acceptor must not vote on that register (see `rejoin.ts`).
 *
 * A partition's floor is the highest ballot of a removed tombstone. A register without a row counts
 * as having promised that ballot.
 */
import { allocTransient, ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { isHigherBallot, readBallot, writeBallot } from "../../protocol/ballot.ts";
import { isTombstone } from "./envelope.ts";

const VERSION = 1;
const HEADER_BYTES = 32;

export interface AcceptorState {
  readonly promise: Ballot;
  readonly accepted: Ballot;
  /** An encoded envelope, or empty if nothing has been accepted. */
  readonly value: Uint8Array;
}

/** An acceptor's complete state for one register. */
export interface StoredRegister {
  readonly vote: AcceptorState | undefined;
  /**
   * The highest ballot under which a tombstone was removed in this partition. A register without a
   * row has promised this ballot.
   */
  readonly floor: Ballot;
}

export function promiseOf({ vote, floor }: StoredRegister): Ballot {
  return vote === undefined ? floor : vote.promise;
}

/** Whether the register has no value: it holds a tombstone or only a promise. */
export function isEmpty({ value }: AcceptorState): boolean {
  return value.length === 0 || isTombstone(value);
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
  const value = reader.remaining === 0 ? EMPTY_BYTES : reader.raw(reader.remaining);
  if ((accepted.counter === 0) !== (value.length === 0)) return undefined;
  return { promise, accepted, value };
}

export function encodeFloor(floor: Ballot): Uint8Array {
  const writer = new ByteWriter(HEADER_BYTES);
  writer.u8(VERSION);
  writeBallot(writer, floor);
  return writer.finish();
}

export function decodeFloor(row: Uint8Array): Ballot | undefined {
  const reader = new ByteReader(row);
  const version = reader.u8();
  const floor = readBallot(reader);
  return reader.finished && version === VERSION ? floor : undefined;
}
