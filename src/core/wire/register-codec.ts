/**
 * The wire format of the messages of the layout register. The rebalance frame carries them.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { RegisterMessage } from "../cluster/rebalance/messages.ts";
import type { AcceptorState } from "../cluster/register/acceptor-state.ts";
import { type PaxosRequest, VOTE_REJECTION_REASONS } from "../cluster/register/messages.ts";
import { type Ballot, isHigherBallot, readBallot, writeBallot } from "../protocol/ballot.ts";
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

/** An accepted value is never empty, because it is an encoded `RegisterContent`. */
function hasValueIfAccepted({ accepted, value }: Omit<AcceptorState, "promise">): boolean {
  return (accepted.counter === 0) === (value.length === 0);
}

const REQUEST_SCHEMAS: MessageSchemas<PaxosRequest> = {
  prepare: { code: 1, fields: { id: u64, epoch: varint, ballot } },
  accept: {
    code: 3,
    fields: { id: u64, epoch: varint, ballot: realBallot, value: rest },
    isValid: ({ value }) => value.length > 0,
  },
};

const REQUESTS = new MessageTable<PaxosRequest>(REQUEST_SCHEMAS);

const request: WireField<PaxosRequest> = {
  write: (writer, message) => REQUESTS.write(writer, message),
  read: (reader) => REQUESTS.readNext(reader)!,
};

const MESSAGES = new MessageTable<RegisterMessage>({
  ...REQUEST_SCHEMAS,
  promised: {
    code: 2,
    fields: { id: u64, ballot, accepted: ballot, value: rest },
    isValid: hasValueIfAccepted,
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
  "copy-request": { code: 6, fields: { id: u64, epoch: varint } },
  "copy-response": {
    code: 7,
    fields: { id: u64, promise: ballot, accepted: ballot, value: rest },
    isValid: (copy) => hasValueIfAccepted(copy) && !isHigherBallot(copy.accepted, copy.promise),
  },
  "forced-request": { code: 8, fields: { request } },
});

export function writeRegister(writer: ByteWriter, message: RegisterMessage): void {
  MESSAGES.write(writer, message);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readRegister(reader: ByteReader): RegisterMessage | undefined {
  return MESSAGES.read(reader);
}
