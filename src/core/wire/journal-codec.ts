/**
 * The wire format of the messages about journals: those between members, and the reads that travel
 * over a client connection like the messages of `bulk-codec.ts`.
 */
import { JOURNAL_RETENTION_MS_MAX } from "../model/buckets/catalogue.ts";
import { BUCKET_LENGTH_MAX, checkKey, KEY_BYTES_MAX } from "../model/keys/key.ts";
import type { JournalMessage } from "../journal/messages.ts";
import {
  ALL_BUCKETS,
  bucketOfJournal,
  type InheritedJournal,
  type JournalQuery,
  type JournalResult,
  type LogProgress,
} from "../journal/reads.ts";
import type { UnconfirmedTimes } from "../journal/unconfirmed-period.ts";
import { FRAME_KIND, type FrameKind } from "./frame.ts";
import { level } from "./index-codec.ts";
import {
  binary,
  blob,
  bool,
  firstFlag,
  inRange,
  list,
  type MessageSchema,
  MessageTable,
  nameOrEmpty,
  nextFlag,
  nodeName,
  nodeNameOrEmpty,
  optional,
  partitionIndex,
  rest,
  struct,
  u64,
  varint,
  where,
} from "../codec/schema.ts";

export interface JournalRequest extends JournalQuery {
  readonly kind: "journal-request";
  readonly id: number;
  /** Delays the response until the member has a matching entry, or for about a second. */
  readonly waits: boolean;
}

export interface JournalResponse extends JournalResult {
  readonly kind: "journal-response";
  readonly id: number;
  /** The member's layout epoch. A newer layout may have other members to read. */
  readonly epoch: number;
  /** The prefix of the widest grant that covers the request. Without a token, it is empty. */
  readonly grantedPrefix: string;
}

const journal = where(binary(ALL_BUCKETS.length + BUCKET_LENGTH_MAX), (name) => {
  const bucket = bucketOfJournal(name);
  return bucket === undefined || checkKey(bucket, "any") === undefined;
});
const duration = inRange(varint, 0, JOURNAL_RETENTION_MS_MAX);
/** The bound, in the year 2200, leaves room for adding any duration. */
const time = inRange(u64, 0, 7.25e15);

export const JOURNAL_MESSAGES: MessageTable<JournalMessage> = new MessageTable<JournalMessage>({
  clock: { code: 1, fields: { time } },
  "journal-part": {
    code: 2,
    fields: {
      id: u64,
      journal,
      author: nodeName,
      retentionMs: duration,
      maxBytes: varint,
      floor: time,
      end: time,
      entries: rest,
    },
  },
  "journal-part-ack": { code: 3, fields: { id: u64, isStored: bool } },
});

export const JOURNAL_REQUEST: MessageSchema<JournalRequest, FrameKind> = {
  code: FRAME_KIND.journalRequest,
  fields: {
    id: u64,
    journal,
    author: nodeNameOrEmpty,
    after: time,
    bytesMax: varint,
    prefix: binary(KEY_BYTES_MAX),
    leaseMs: duration,
    consumer: nameOrEmpty,
    consumerTime: time,
    waits: bool,
    knownStep: optional(time),
  },
  isValid: ({ journal: name, prefix }) =>
    prefix === "" || prefix.startsWith(`${name}/`) || prefix.startsWith(`${name},/`),
};

export const JOURNAL_RESPONSE: MessageSchema<JournalResponse, FrameKind> = {
  code: FRAME_KIND.journalResponse,
  fields: {
    id: u64,
    epoch: varint,
    isKept: firstFlag(3),
    hasMore: nextFlag(1),
    hasLostLogs: nextFlag(2),
    time,
    w: level,
    grantedPrefix: binary(KEY_BYTES_MAX),
    history: blob,
    inherited: list(varint, struct<InheritedJournal>({ author: nodeName, end: time })),
    logs: list(
      varint,
      struct<LogProgress>({ partition: partitionIndex, sequence: varint, isActive: bool }),
    ),
    unconfirmed: optional(struct<UnconfirmedTimes>({ from: time, to: time, behindUs: varint })),
    from: time,
    upTo: time,
    entries: rest,
  },
};
