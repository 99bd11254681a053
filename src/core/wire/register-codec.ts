/**
 * The wire format of Paxos messages. The rebalance frame carries them.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { type PaxosMessage, VOTE_REJECTION_REASONS } from "../consensus/paxos/messages.ts";
import { type Ballot, readBallot, writeBallot } from "../protocol/ballot.ts";
import {
  type MessageSchemas,
  type WireField,
  MessageTable,
  oneOf,
  rest,
  u64,
  varint,
  where,
} from "../codec/schema.ts";

const ballot: WireField<Ballot> = { write: writeBallot, read: readBallot };
/** Any ballot except `NO_BALLOT`. */
const realBallot: WireField<Ballot> = where(ballot, ({ counter }) => counter > 0);

const PAXOS_SCHEMAS: MessageSchemas<PaxosMessage> = {
  prepare: { code: 1, fields: { id: u64, epoch: varint, ballot } },
  promised: {
    code: 2,
    fields: { id: u64, ballot, accepted: ballot, value: rest },
    // An accepted value is never empty, because it is wrapped in an envelope.
    isValid: ({ accepted, value }) => (accepted.counter === 0) === (value.length === 0),
  },
  accept: {
    code: 3,
    fields: { id: u64, epoch: varint, ballot: realBallot, value: rest },
    isValid: ({ value }) => value.length > 0,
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
};

const MESSAGES = new MessageTable<PaxosMessage>(PAXOS_SCHEMAS);

export function writeRegister(writer: ByteWriter, message: PaxosMessage): void {
  MESSAGES.write(writer, message);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readRegister(reader: ByteReader): PaxosMessage | undefined {
  return MESSAGES.read(reader);
}
