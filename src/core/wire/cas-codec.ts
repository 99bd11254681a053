/**
 * The wire format of the messages that replicas exchange about the registers of `cas` buckets.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { CasMessage } from "../consensus/cas/messages.ts";
import { type Ballot, NO_BALLOT } from "../protocol/ballot.ts";
import { PAXOS_SCHEMAS, realBallot } from "./register-codec.ts";
import {
  type WireField,
  MessageTable,
  bool,
  firstFlag,
  key,
  list,
  nextFlag,
  u32,
  u64,
  varint,
} from "./schema.ts";

/** The shortest key has a length, a one-character bucket, a slash and one more byte. */
const KEY_BYTES_MIN = 4;

const hasFloor = nextFlag(3);
/**
 * A partition's floor (the highest ballot of a removed tombstone): a flag, followed by the ballot
 * if there is one.
 */
const optionalFloor: WireField<Ballot> = {
  write(writer, floor) {
    hasFloor.write(writer, floor.counter > 0);
    if (floor.counter > 0) realBallot.write(writer, floor);
  },
  read: (reader) => (hasFloor.read(reader) ? realBallot.read(reader) : NO_BALLOT),
};

const MESSAGES = new MessageTable<CasMessage>({
  ...PAXOS_SCHEMAS,
  "enroll-request": { code: 16, fields: { high: u32, low: u32, since: varint } },
  "enroll-response": { code: 17, fields: { high: u32, low: u32, isAccepted: bool } },
  "list-registers-request": {
    code: 18,
    fields: { id: varint, partition: varint, epoch: varint, page: varint },
  },
  "list-registers-response": {
    code: 19,
    fields: {
      id: varint,
      page: varint,
      isLast: firstFlag(4),
      isUsed: nextFlag(1),
      isIntact: nextFlag(2),
      floor: optionalFloor,
      keys: list(varint, key, KEY_BYTES_MIN),
    },
  },
  "pending-check-request": { code: 20, fields: { request: u64, id: u64 } },
  "pending-check-response": { code: 21, fields: { id: u64, isPending: bool } },
  "enroll-solicit": { code: 22, fields: {} },
});

export function writeCas(writer: ByteWriter, message: CasMessage): void {
  MESSAGES.write(writer, message);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readCas(reader: ByteReader): CasMessage | undefined {
  return MESSAGES.read(reader);
}
