/**
 * The frames between nodes that are declared by their fields. The code of an entry is its frame
 * kind, so it must differ from those in `FRAME_KIND`.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { readKeyOrPrefix, writeKey } from "../codec/key-codec.ts";
import {
  bool,
  key,
  MessageTable,
  nodeName,
  oneOf,
  rest,
  u32,
  u64,
  varint,
  type WireField,
} from "../codec/schema.ts";
import type { CausalContext } from "../model/causality/context.ts";
import { readContext, writeEntries } from "../model/causality/record-codec.ts";
import { kindOf } from "../model/keys/key.ts";
import type { FrequentMessage, Message } from "../node/messages.ts";
import { REJECT_REASONS } from "../protocol/messages.ts";
import { decodeRangeQuery, encodeRangeQuery, type RangeQuery } from "../protocol/range.ts";
import type { JournalMessage } from "../journal/messages.ts";
import type { KeyWatchMessage } from "../replica/key-watch/messages.ts";
import { ANTI_ENTROPY_MESSAGES } from "./anti-entropy-codec.ts";
import { readMoreRows, repeatsKey, writeMoreRows } from "./batch-codec.ts";
import { COLLECTION_MESSAGES } from "./collection-codec.ts";
import { LOG_ENVELOPE } from "./commit-log-codec.ts";
import { INDEX_LOOKUP } from "./index-codec.ts";
import { MEMBERSHIP_MESSAGES } from "./membership-codec.ts";
import { readRebalance, writeRebalance } from "./rebalance-codec.ts";
import { SIZE_LIMIT_MESSAGES } from "./size-limit-codec.ts";
import { STREAM_MESSAGES } from "./stream-codec.ts";
import { GC_MESSAGES } from "./tombstone-gc-codec.ts";

/** Every message for which `message-codec.ts` has no other encoding. */
type PeerMessage = Exclude<
  Message,
  | FrequentMessage
  | JournalMessage
  | { kind: "hello" | "goodbye" | "located" | "layout-request" | "layout-response" }
>;

/** Encodes a value that ends the frame. `read` returns undefined if it is malformed. */
interface TailCodec<T> {
  write(writer: ByteWriter, value: T): void;
  read(reader: ByteReader): T | undefined;
}

function tail<T>(codec: TailCodec<T>): WireField<T> {
  return {
    write: (writer, value) => codec.write(writer, value),
    read(reader) {
      const value = codec.read(reader);
      if (value === undefined) reader.fail();
      return value!;
    },
  };
}

const remainingMs: WireField<number> = {
  write: (writer, ms) => writer.varint(Math.ceil(ms)),
  read: varint.read,
};
const readHead = { id: u64, epoch: varint, remainingMs };
const context = tail<CausalContext>({
  write: writeEntries,
  read: (reader) => readContext(reader, Infinity),
});
const rangeQuery = tail<RangeQuery>({
  write: (writer, query) => writer.raw(encodeRangeQuery(query)),
  read: (reader) => decodeRangeQuery(rest.read(reader)),
});

const KEY_WATCH_MESSAGES = new MessageTable<KeyWatchMessage>({
  "key-watch-request": { code: 1, fields: { key, version: u64 } },
  "key-watch-response": { code: 2, fields: { key, version: u64 } },
});

export const PEER_MESSAGES: MessageTable<PeerMessage> = new MessageTable<PeerMessage>({
  rejected: { code: 21, fields: { id: u64, reason: oneOf(REJECT_REASONS), epoch: varint } },
  "read-repair": { code: 22, fields: { epoch: varint, gcEpoch: varint, key, record: rest } },
  hint: {
    code: 23,
    fields: {
      id: u64,
      epoch: varint,
      gcEpoch: varint,
      remainingMs,
      target: nodeName,
      stamp: varint,
      more: { write: writeMoreRows, read: readMoreRows },
      key,
      delta: rest,
    },
    isValid: (hint) => !repeatsKey(hint.key, hint.more),
  },
  "hint-read": { code: 24, fields: { ...readHead, key } },
  "conflict-ack": { code: 25, fields: { id: u64, seen: context } },
  ping: { code: 28, fields: { id: u64 } },
  pong: { code: 29, fields: { id: u64 } },
  "range-read": {
    code: 34,
    fields: {
      ...readHead,
      key: { write: writeKey, read: (reader) => readKeyOrPrefix(reader, true) },
      digestHigh: u32,
      digestLow: u32,
      wallMs: varint,
      query: rangeQuery,
    },
    isValid: (read) => kindOf(read.key) !== "chunk",
  },
  "slow-node": { code: 39, fields: { degradedMs: varint } },
  membership: { code: 40, fields: { payload: tail(MEMBERSHIP_MESSAGES) } },
  "anti-entropy": { code: 41, fields: { payload: tail(ANTI_ENTROPY_MESSAGES) } },
  "tombstone-gc": { code: 42, fields: { payload: tail(GC_MESSAGES) } },
  "disk-health": { code: 43, fields: { latencyMs: varint, isDegraded: bool } },
  rebalance: {
    code: 44,
    fields: { payload: tail({ write: writeRebalance, read: readRebalance }) },
  },
  condition: { code: 45, fields: { id: varint, isRequest: bool, json: rest } },
  "size-limit": { code: 47, fields: { payload: tail(SIZE_LIMIT_MESSAGES) } },
  collection: { code: 50, fields: { payload: tail(COLLECTION_MESSAGES) } },
  "commit-log": { code: 51, fields: LOG_ENVELOPE },
  "key-watch": { code: 55, fields: { payload: tail(KEY_WATCH_MESSAGES) } },
  stream: { code: 59, fields: { payload: tail(STREAM_MESSAGES) } },
  "index-read": { code: 96, fields: { ...readHead, ...INDEX_LOOKUP } },
});
