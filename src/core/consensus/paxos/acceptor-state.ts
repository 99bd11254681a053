/**
 * What one acceptor has promised and accepted for one register, as a row of the ordinary engine.
 *
 *     │ version 1 │ promise ballot │ accepted ballot │ envelope … │
 *
 * One that has promised and accepted nothing yet has no envelope. The floor of a partition is a row
 * of its own, with a ballot behind the version. A row that cannot be read is not an absent one:
 * whoever finds one does not vote on that register, see `rejoining.ts`.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { isHigherBallot, readBallot, writeBallot } from "../../protocol/ballot.ts";
import { isTombstone } from "./envelope.ts";

const VERSION = 1;
const HEADER_BYTES = 32;

export interface AcceptorState {
  readonly promise: Ballot;
  readonly accepted: Ballot;
  /** An envelope, or no bytes while nothing is accepted. */
  readonly value: Uint8Array;
}

/** All that an acceptor knows of a register. */
export interface StoredRegister {
  readonly vote: AcceptorState | undefined;
  /**
   * Of the partition: the highest ballot under which a tombstone was removed. What has no vote has
   * promised this.
   */
  readonly floor: Ballot;
}

export function promiseOf({ vote, floor }: StoredRegister): Ballot {
  return vote === undefined ? floor : vote.promise;
}

/** It has no value: a tombstone, or a promise alone. */
export function isEmpty({ value }: AcceptorState): boolean {
  return value.length === 0 || isTombstone(value);
}

export function encodeAcceptorState({ promise, accepted, value }: AcceptorState): Uint8Array {
  const writer = new ByteWriter(HEADER_BYTES + value.length);
  writer.u8(VERSION);
  writeBallot(writer, promise);
  writeBallot(writer, accepted);
  writer.raw(value);
  return writer.finish();
}

/** Nothing for malformed bytes. The value is a view of them. */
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
