/** The wire format of the messages of the commit logs. */
import { type ByteReader, type ByteWriter, copyTransient } from "../base/bytes.ts";
import { decodeEntry, withEncoding } from "../replication/coordinator/log/entry-codec.ts";
import {
  type EntrySpan,
  LOG_REJECTIONS,
  type LogEntry,
  type LogEnvelope,
  type LogMessage,
  type LogTail,
  NO_ENTRY,
} from "../replication/coordinator/log/messages.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import { type Ballot, readBallot, writeBallot } from "../protocol/ballot.ts";
import { type CallId, readCallId, writeCallId } from "../protocol/call-id.ts";
import type { StoredReply } from "../replication/coordinator/log/log-term.ts";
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
  u32,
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
const root = optional(struct<RecordDigest>({ high: u32, low: u32 }));
const request = { partition, ballot, epoch: varint };

const MESSAGES = new MessageTable<LogMessage>({
  "log-prepare": { code: 1, fields: { ...request, isOptional: bool } },
  "log-promised": { code: 2, fields: { partition, ballot, tail } },
  "log-accept": {
    code: 3,
    fields: {
      ...request,
      sequence,
      canUseReserve: bool,
      entry,
      previous: optional(entry),
    },
  },
  "log-accepted": { code: 4, fields: { partition, ballot, sequence, root } },
  "log-confirm": { code: 5, fields: { ...request, round: varint } },
  "log-confirmed": { code: 6, fields: { partition, ballot, round: varint, root } },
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
  messages: list(varint, {
    write: (writer, message) => MESSAGES.write(writer, message),
    read: (reader) => MESSAGES.readNext(reader)!,
  }),
};

function writeEntry(writer: ByteWriter, value: LogEntry): void {
  writer.blob(withEncoding(value).encoded);
}

function readEntry(reader: ByteReader): LogEntry {
  const decoded = decodeEntry(copyTransient(reader.blob()));
  if (decoded === undefined) reader.fail();
  return decoded ?? NO_ENTRY;
}
