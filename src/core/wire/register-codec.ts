/**
 * The wire format of Paxos messages. The `cas` and rebalance frames both carry them.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  type Accept,
  type PaxosMessage,
  VOTE_REJECTION_REASONS,
} from "../consensus/paxos/messages.ts";
import { type Ballot, COUNTER_MAX, readBallot, writeBallot } from "../protocol/ballot.ts";
import {
  type MessageSchemas,
  type WireField,
  MessageTable,
  key,
  oneOf,
  rest,
  u64,
  varint,
  where,
} from "./schema.ts";

const ballot: WireField<Ballot> = { write: writeBallot, read: readBallot };
/** Any ballot except `NO_BALLOT`. */
export const realBallot: WireField<Ballot> = where(ballot, ({ counter }) => counter > 0);

/** Encoded as the distance from the counter of the message's ballot. */
const nextCounter: WireField<number, Accept> = {
  write: (writer, next, accept) => writer.varint(next - accept!.ballot.counter),
  read: (reader, accept) => accept!.ballot.counter + reader.varint(),
};

export const PAXOS_SCHEMAS: MessageSchemas<PaxosMessage> = {
  prepare: { code: 1, fields: { id: u64, epoch: varint, key, ballot } },
  promised: {
    code: 2,
    fields: { id: u64, ballot, accepted: ballot, floor: ballot, value: rest },
    // An accepted value is never empty, because even a delete is wrapped in an envelope of
    // metadata.
    isValid: ({ accepted, value }) => (accepted.counter === 0) === (value.length === 0),
  },
  accept: {
    code: 3,
    fields: { id: u64, epoch: varint, key, ballot: realBallot, next: nextCounter, value: rest },
    isValid: ({ next, value }) => next <= COUNTER_MAX && value.length > 0,
  },
  accepted: { code: 4, fields: { id: u64, ballot: realBallot } },
  "vote-rejected": {
    code: 5,
    fields: {
      id: u64,
      ballot,
      reason: oneOf(VOTE_REJECTION_REASONS),
      promise: ballot,
      epoch: varint,
    },
  },
  remove: { code: 6, fields: { epoch: varint, key, ballot: realBallot } },
};

const MESSAGES = new MessageTable<PaxosMessage>(PAXOS_SCHEMAS);

export function writeRegister(writer: ByteWriter, message: PaxosMessage): void {
  MESSAGES.write(writer, message);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readRegister(reader: ByteReader): PaxosMessage | undefined {
  return MESSAGES.read(reader);
}
