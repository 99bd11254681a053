/** The wire format of the messages of the commit logs. */
import { type ByteReader, type ByteWriter, copyTransient } from "../base/bytes.ts";
import { decodeEntry, withEncoding } from "../commit-log/entry-codec.ts";
import {
  type EntrySpan,
  LOG_REJECTIONS,
  type LogAccept,
  type LogAccepted,
  type LogConfirm,
  type LogConfirmed,
  type LogEntry,
  type LogEnvelope,
  type LogMessage,
  type LogPosition,
  type LogTail,
  NO_ENTRY,
  type StoredReply,
} from "../commit-log/messages.ts";
import { readOptionalVersion, writeOptionalVersion } from "../model/crdt/key-version.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { type Ballot, readBallot, writeBallot } from "../protocol/ballot.ts";
import { type CallId, readCallId, writeCallId } from "../protocol/call-id.ts";
import {
  blob,
  bool,
  firstFlag,
  inRange,
  list,
  MessageTable,
  nextFlag,
  oneOf,
  optional,
  partitionIndex as partition,
  struct,
  u64,
  varint,
  where,
  type WireField,
  type WireFields,
} from "../codec/schema.ts";

const anyBallot: WireField<Ballot> = { write: writeBallot, read: readBallot };
const ballot = where(anyBallot, ({ counter }) => counter > 0);
const sequence = inRange(varint, 1, Number.MAX_SAFE_INTEGER);
const entry: WireField<LogEntry> = { write: writeEntry, read: readEntry };
const tail = optional(struct<LogTail>({ ballot, sequence, entry, previous: entry }));
const call: WireField<CallId> = { write: writeCallId, read: readCallId };
const previous = optional(entry);
const position = optional(struct<LogPosition>({ sequence, token: varint }));
const request = { partition, ballot, epoch: varint };

/** Every request needs these, so their codec is written by hand. */
type FrequentMessage = LogAccept | LogAccepted | LogConfirm | LogConfirmed;
const [ACCEPT, ACCEPTED, CONFIRM, CONFIRMED] = [3, 4, 5, 6];

const MESSAGES = new MessageTable<Exclude<LogMessage, FrequentMessage>>({
  "log-prepare": { code: 1, fields: { ...request, isOptional: bool } },
  "log-promised": { code: 2, fields: { partition, ballot, tail } },
  "log-rejected": {
    code: 7,
    fields: { ...request, reason: oneOf(LOG_REJECTIONS), promised: anyBallot },
  },
  "log-state-request": { code: 8, fields: { partition, epoch: varint, id: u64 } },
  "log-state-response": {
    code: 9,
    fields: {
      partition,
      id: u64,
      isIntact: firstFlag(3),
      hasLogs: nextFlag(1),
      isVolatile: nextFlag(2),
      promised: anyBallot,
      tail,
    },
  },
  "log-reply-request": { code: 10, fields: { partition, call } },
  "log-reply-response": {
    code: 11,
    fields: {
      partition,
      call,
      spans: list(varint, struct<EntrySpan>({ first: varint, last: varint, fenceMs: varint })),
      reply: optional(struct<StoredReply>({ token: varint, outcome: blob })),
    },
  },
});

export const LOG_ENVELOPE: WireFields<LogEnvelope> = {
  gcEpoch: varint,
  messages: list(varint, { write: writeMessage, read: readMessage }),
};

/**
 *     code u8 · partition · ballot, and then
 *       accept      epoch · sequence · canUseReserve · entry · optional previous entry
 *       accepted    sequence · optional root
 *       confirm     epoch · round
 *       confirmed   round · optional root · optional position
 */
function writeMessage(writer: ByteWriter, message: LogMessage): void {
  switch (message.kind) {
    case "log-accept":
      writeHead(writer, ACCEPT, message.partition, message.ballot);
      writer.varint(message.epoch);
      writer.varint(message.sequence);
      writer.u8(message.canUseReserve ? 1 : 0);
      writeEntry(writer, message.entry);
      return previous.write(writer, message.previous);
    case "log-accepted":
      writeHead(writer, ACCEPTED, message.partition, message.ballot);
      writer.varint(message.sequence);
      writeOptionalVersion(writer, message.root);
      return bool.write(writer, message.isBackedUp === true);
    case "log-confirm":
      writeHead(writer, CONFIRM, message.partition, message.ballot);
      writer.varint(message.epoch);
      return writer.varint(message.round);
    case "log-confirmed":
      writeHead(writer, CONFIRMED, message.partition, message.ballot);
      writer.varint(message.round);
      writeOptionalVersion(writer, message.root);
      return position.write(writer, message.position);
    default:
      return MESSAGES.write(writer, message);
  }
}

function writeHead(writer: ByteWriter, code: number, log: number, value: Ballot): void {
  writer.u8(code);
  writer.u16(log);
  writeBallot(writer, value);
}

function readMessage(reader: ByteReader): LogMessage {
  const code = reader.remaining > 0 ? reader.bytes[reader.offset]! : 0;
  if (code < ACCEPT || code > CONFIRMED) return MESSAGES.readNext(reader)!;
  reader.skip(1);
  const log = reader.u16();
  const term = readBallot(reader);
  if (log >= PARTITION_COUNT_MAX || term.counter === 0) reader.fail();
  const epoch = code === ACCEPT || code === CONFIRM ? reader.varint() : 0;
  const number = reader.varint();
  if (number === 0 && code < CONFIRM) reader.fail();
  if (code === CONFIRM) {
    return { kind: "log-confirm", partition: log, ballot: term, epoch, round: number };
  }
  if (code !== ACCEPT) {
    const root = readOptionalVersion(reader);
    return code === ACCEPTED
      ? {
          kind: "log-accepted",
          partition: log,
          ballot: term,
          sequence: number,
          root,
          isBackedUp: bool.read(reader),
        }
      : {
          kind: "log-confirmed",
          partition: log,
          ballot: term,
          round: number,
          root,
          position: position.read(reader),
        };
  }
  return {
    kind: "log-accept",
    partition: log,
    ballot: term,
    epoch,
    sequence: number,
    canUseReserve: bool.read(reader),
    entry: readEntry(reader),
    previous: previous.read(reader),
  };
}

function writeEntry(writer: ByteWriter, value: LogEntry): void {
  writer.blob(withEncoding(value).encoded);
}

function readEntry(reader: ByteReader): LogEntry {
  const decoded = decodeEntry(copyTransient(reader.blob()));
  if (decoded === undefined) reader.fail();
  return decoded ?? NO_ENTRY;
}
