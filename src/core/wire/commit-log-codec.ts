/** The wire format of the messages of the commit logs. */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  type EntrySpan,
  LOG_REJECTIONS,
  type LogEntry,
  type LogEnvelope,
  type LogMessage,
  type LogTail,
} from "../replication/coordinator/log/messages.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import { type Ballot, readBallot, writeBallot } from "../protocol/ballot.ts";
import { type CallId, readCallId, writeCallId } from "../protocol/call-id.ts";
import type { LogRow } from "../replication/journal/written-row.ts";
import type { StoredReply } from "../replication/coordinator/log/log-term.ts";
import {
  blob,
  bool,
  firstFlag,
  inRange,
  key,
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

/** Every linearizable write passes through this codec, so it is written by hand for speed. */
function writeEntry(writer: ByteWriter, value: LogEntry): void {
  writer.varint(value.token);
  writer.varint(value.groupSizes.length);
  for (const size of value.groupSizes) writer.varint(size);
  writer.varint(value.rows.length);
  for (const row of value.rows) {
    key.write(writer, row.key);
    writer.blob(row.delta);
    writer.blob(row.result);
  }
  writer.varint(value.stamp);
  writer.varint(value.fenceMs);
  writer.blob(value.replies);
}

function readEntry(reader: ByteReader): LogEntry {
  const token = reader.varint();
  const groupSizes: number[] = [];
  let count = 0;
  for (let left = reader.varint(); left > 0 && !reader.failed; left--) {
    const size = reader.varint();
    if (size === 0) reader.fail();
    groupSizes.push(size);
    count += size;
  }
  if (reader.varint() !== count) reader.fail();
  const rows: LogRow[] = [];
  while (rows.length < count && !reader.failed) {
    rows.push({ key: key.read(reader), delta: blob.read(reader), result: blob.read(reader) });
  }
  const stamp = reader.varint();
  const fenceMs = reader.varint();
  return { token, groupSizes, rows, stamp, fenceMs, replies: blob.read(reader) };
}
