/**
 * The messages of a register as bytes, inside one kind of frame.
 *
 *     prepare      │ 1 │ id u64 │ epoch │ key │ ballot │
 *     promised     │ 2 │ id u64 │ ballot │ accepted ballot │ floor ballot │ value … │
 *     accept       │ 3 │ id u64 │ epoch │ key │ ballot │ next │ value … │
 *     accepted     │ 4 │ id u64 │ ballot │
 *     vote-refused │ 5 │ id u64 │ ballot │ reason u8 │ promise ballot │ epoch │
 *     remove       │ 6 │ epoch │ key │ ballot │
 *
 * The first byte says which it is; `ballot.ts` draws a ballot. `next` is how far the next counter
 * is ahead of the ballot's. A value goes on to the end of the frame, and is a view of it.
 */
import { unreachable } from "../base/assert.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { COUNTER_MAX, readBallot, writeBallot } from "../protocol/ballot.ts";
import type {
  Accept,
  Promised,
  PaxosMessage,
  Remove,
  VoteRejected,
} from "../consensus/paxos/messages.ts";
import { VOTE_REJECTION_REASONS } from "../consensus/paxos/messages.ts";
import { readRest } from "../protocol/field-codec.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";

const KINDS = [
  "prepare",
  "promised",
  "accept",
  "accepted",
  "vote-rejected",
  "remove",
] as const satisfies readonly PaxosMessage["kind"][];

export function writeRegister(writer: ByteWriter, message: PaxosMessage): void {
  writer.u8(KINDS.indexOf(message.kind) + 1);
  if (message.kind !== "remove") writer.u64(message.id);
  if ("key" in message) {
    writer.varint(message.epoch);
    writeKey(writer, message.key);
  }
  writeBallot(writer, message.ballot);
  switch (message.kind) {
    case "prepare":
    case "accepted":
    case "remove":
      return;
    case "promised":
      writeBallot(writer, message.accepted);
      writeBallot(writer, message.floor);
      return writer.raw(message.value);
    case "accept":
      writer.varint(message.next - message.ballot.counter);
      return writer.raw(message.value);
    case "vote-rejected":
      writer.u8(VOTE_REJECTION_REASONS.indexOf(message.reason));
      writeBallot(writer, message.promise);
      return writer.varint(message.epoch);
    default:
      return unreachable(message);
  }
}

/** Takes the reader to its end. Nothing for malformed bytes. */
export function readRegister(reader: ByteReader): PaxosMessage | undefined {
  return readRegisterOf(reader, reader.u8());
}

/** As `readRegister`, when the first byte was read. */
export function readRegisterOf(reader: ByteReader, first: number): PaxosMessage | undefined {
  const kind = KINDS[first - 1];
  const message = kind === undefined ? undefined : readBody(reader, kind);
  return message !== undefined && reader.finished ? message : undefined;
}

function readBody(reader: ByteReader, kind: PaxosMessage["kind"]): PaxosMessage | undefined {
  if (kind === "remove") return readRemove(reader);
  const id = reader.u64();
  switch (kind) {
    case "prepare": {
      const epoch = reader.varint();
      const key = readKey(reader);
      return { kind, id, epoch, key, ballot: readBallot(reader) };
    }
    case "promised":
      return readPromised(reader, id);
    case "accept":
      return readAccept(reader, id);
    case "accepted": {
      const ballot = readBallot(reader);
      return ballot.counter === 0 ? undefined : { kind, id, ballot };
    }
    case "vote-rejected":
      return readRefused(reader, id);
    default:
      return unreachable(kind);
  }
}

function readPromised(reader: ByteReader, id: number): Promised | undefined {
  const ballot = readBallot(reader);
  const accepted = readBallot(reader);
  const floor = readBallot(reader);
  const value = readRest(reader);
  // What was accepted is never nothing: also a deletion has an envelope.
  if ((accepted.counter === 0) !== (value.length === 0)) return undefined;
  return { kind: "promised", id, ballot, accepted, floor, value };
}

function readAccept(reader: ByteReader, id: number): Accept | undefined {
  const epoch = reader.varint();
  const key = readKey(reader);
  const ballot = readBallot(reader);
  const next = ballot.counter + reader.varint();
  const value = readRest(reader);
  if (ballot.counter === 0 || next > COUNTER_MAX || value.length === 0) return undefined;
  return { kind: "accept", id, epoch, key, ballot, next, value };
}

function readRefused(reader: ByteReader, id: number): VoteRejected | undefined {
  const ballot = readBallot(reader);
  const reason = VOTE_REJECTION_REASONS[reader.u8()];
  const promise = readBallot(reader);
  const epoch = reader.varint();
  return reason === undefined
    ? undefined
    : { kind: "vote-rejected", id, ballot, reason, promise, epoch };
}

function readRemove(reader: ByteReader): Remove | undefined {
  const epoch = reader.varint();
  const key = readKey(reader);
  const ballot = readBallot(reader);
  return ballot.counter === 0 ? undefined : { kind: "remove", epoch, key, ballot };
}
