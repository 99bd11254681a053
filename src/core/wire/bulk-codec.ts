/**
 * The messages that backup, restore and scan exchange with a node over a client connection. The
 * host responds; the core never sees them. Each message has its own frame kind.
 *
 * The codec does not parse records or positions.
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { type Key, KEY_BYTES_MAX } from "../model/keys/key.ts";
import {
  type KeySelection,
  LISTED_PARTITIONS_MAX,
  LISTED_ROWS_MAX,
} from "../storage/key-listing.ts";
import { CURSOR_BYTES_MAX, DAMAGED_KEYS_MAX } from "../storage/page-limits.ts";
import {
  isReceiverMessage,
  isSenderMessage,
  type ReceiverMessage,
  type SenderMessage,
} from "../stream/messages.ts";
import {
  type PubSubRequest,
  type PubSubResponse,
  PUBSUB_REQUEST,
  PUBSUB_RESPONSE,
} from "./pubsub-codec.ts";
import { type FrameKind, FRAME_KIND, encodeFrame } from "./frame.ts";
import {
  INDEX_REQUEST,
  INDEX_RESPONSE,
  type IndexRequest,
  type IndexResponse,
} from "./index-codec.ts";
import {
  JOURNAL_REQUEST,
  JOURNAL_RESPONSE,
  type JournalRequest,
  type JournalResponse,
} from "./journal-codec.ts";
import {
  MessageTable,
  binary,
  blob,
  bool,
  firstFlag,
  inRange,
  key,
  keyRecord,
  list,
  maxLength,
  nameOrEmpty,
  nextFlag,
  nonEmpty,
  oneOf,
  optional,
  partitionIndex,
  restList,
  struct,
  u64,
  varint,
  type WireField,
} from "../codec/schema.ts";
import { nestedStreamMessage } from "./stream-codec.ts";

/** A key and its encoded record. */
export interface KeyRecord {
  readonly key: Key;
  readonly record: Uint8Array;
}

export interface ListedRecord extends KeyRecord {
  /** A small value. It replaces a get only if every owner lists it with the same record. */
  readonly value?: Uint8Array | undefined;
}

/** Carries one message of the stream with which a client reads a partition. */
export interface BulkRowsRequest {
  readonly kind: "rows-request";
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  readonly message: ReceiverMessage;
  /** Limits the rows to those of one bucket. */
  readonly bucket?: string | undefined;
  /** Reads the hints that the node stores for other replicas, instead of its own rows. */
  readonly isHinted?: boolean | undefined;
}

/** Carries the messages that the stream has sent since the previous response, if any. */
export interface BulkBlocksResponse {
  readonly kind: "blocks-response";
  readonly id: number;
  readonly messages: readonly SenderMessage[];
}

/** Lists keys with the metadata of their records. See `key-listing.ts`. */
export interface BulkKeysRequest extends KeySelection {
  readonly kind: "keys-request";
  readonly id: number;
  readonly epoch: number;
  /** Lists the hints that the node stores for other replicas, instead of its own rows. */
  readonly isHinted: boolean;
  /** Asks for `ListedRecord.value`. */
  readonly withValues: boolean;
  readonly position: Uint8Array;
}

/** Reads the row of one key. */
export interface BulkRecordRequest {
  readonly kind: "record-request";
  readonly id: number;
  readonly epoch: number;
  readonly key: Key;
}

export interface BulkRowsResponse {
  readonly kind: "rows-response";
  readonly id: number;
  /** The position of the next page, or empty if this is the last page. */
  readonly next: Uint8Array;
  /** In a listing of keys, whether the node knows of no sloppy quorums in their bucket. */
  readonly isStrict?: boolean | undefined;
  /** It is set in a listing of keys. See `protocol/skipped-entries.ts`. */
  readonly msSinceSkip?: number | undefined;
  /** Keys whose rows cannot be read. */
  readonly damaged: readonly Key[];
  readonly records: readonly ListedRecord[];
}

export interface BulkMergeRequest {
  readonly kind: "merge-request";
  readonly id: number;
  readonly epoch: number;
  readonly records: readonly KeyRecord[];
}

/** The index is the wire code. Append only. */
const MERGE_RESULTS = [
  "held",
  "not-owner",
  "stale-epoch",
  "damaged",
  "full",
  "epochs-exhausted",
  "malformed",
  "linearizable",
] as const;
export type BulkMergeResult = (typeof MERGE_RESULTS)[number];

export interface BulkMergeResponse {
  readonly kind: "merge-response";
  readonly id: number;
  /** One result for each record, in request order. */
  readonly results: readonly BulkMergeResult[];
}

/** The index is the wire code. Append only. */
const BULK_REJECTIONS = [
  "not-owner",
  "stale-epoch",
  "busy",
  "refilling",
  "damaged",
  "unfinished-transaction",
  "unmerged-entry",
] as const;
export type BulkRejectionReason = (typeof BULK_REJECTIONS)[number];

/** The response to a bulk request that the node did not execute. */
export interface BulkRejected {
  readonly kind: "bulk-rejected";
  readonly id: number;
  readonly reason: BulkRejectionReason;
  /** The layout epoch of the rejecting node. */
  readonly epoch: number;
}

export type BulkRequest =
  | BulkRowsRequest
  | BulkKeysRequest
  | BulkRecordRequest
  | BulkMergeRequest
  | IndexRequest
  | JournalRequest
  | PubSubRequest;
export type BulkResponse =
  | BulkBlocksResponse
  | BulkRowsResponse
  | BulkMergeResponse
  | IndexResponse
  | JournalResponse
  | PubSubResponse
  | BulkRejected;

/** A request without its id. */
export type BulkRequestBody =
  | Omit<BulkRowsRequest, "id">
  | Omit<BulkKeysRequest, "id">
  | Omit<BulkRecordRequest, "id">
  | Omit<BulkMergeRequest, "id">
  | Omit<IndexRequest, "id">
  | Omit<JournalRequest, "id">
  | Omit<PubSubRequest, "id">;

export const MERGE_RECORDS_MAX = 1024;

const position = maxLength(blob, CURSOR_BYTES_MAX);
const optionalName: WireField<string | undefined> = {
  write: (writer, value) => nameOrEmpty.write(writer, value ?? ""),
  read: (reader) => nameOrEmpty.read(reader) || undefined,
};
const optionalFlag: WireField<boolean | undefined> = {
  write: (writer, value) => bool.write(writer, value === true),
  read: (reader) => bool.read(reader),
};
const partitionHeader = { id: u64, epoch: varint, partition: partitionIndex };

const REQUESTS = new MessageTable<BulkRequest, FrameKind>({
  "rows-request": {
    code: FRAME_KIND.rowsRequest,
    fields: {
      ...partitionHeader,
      isHinted: optionalFlag,
      bucket: optionalName,
      message: nestedStreamMessage(isReceiverMessage),
    },
  },
  "keys-request": {
    code: FRAME_KIND.keysRequest,
    fields: {
      id: u64,
      epoch: varint,
      partitions: list(inRange(varint, 1, LISTED_PARTITIONS_MAX), partitionIndex),
      isHinted: firstFlag(3),
      withTuples: nextFlag(1),
      withValues: nextFlag(2),
      position,
      prefix: binary(KEY_BYTES_MAX),
      limit: inRange(varint, 1, LISTED_ROWS_MAX),
    },
  },
  "record-request": {
    code: FRAME_KIND.recordRequest,
    fields: { id: u64, epoch: varint, key },
  },
  "merge-request": {
    code: FRAME_KIND.mergeRequest,
    fields: { id: u64, epoch: varint, records: nonEmpty(restList(keyRecord, MERGE_RECORDS_MAX)) },
  },
  "index-request": INDEX_REQUEST,
  "journal-request": JOURNAL_REQUEST,
  "pubsub-request": PUBSUB_REQUEST,
});

const RESPONSES = new MessageTable<BulkResponse, FrameKind>({
  "blocks-response": {
    code: FRAME_KIND.blocksResponse,
    fields: { id: u64, messages: restList(nestedStreamMessage(isSenderMessage), Infinity) },
  },
  "rows-response": {
    code: FRAME_KIND.rowsResponse,
    fields: {
      id: u64,
      isStrict: optional(bool),
      msSinceSkip: optional(varint),
      next: position,
      damaged: list(inRange(varint, 0, DAMAGED_KEYS_MAX), key),
      records: restList(
        struct<ListedRecord>({ key, record: blob, value: optional(blob) }),
        Infinity,
      ),
    },
  },
  "merge-response": {
    code: FRAME_KIND.mergeResponse,
    fields: { id: u64, results: list(inRange(varint, 0, MERGE_RECORDS_MAX), oneOf(MERGE_RESULTS)) },
  },
  "index-response": INDEX_RESPONSE,
  "journal-response": JOURNAL_RESPONSE,
  "pubsub-response": PUBSUB_RESPONSE,
  "bulk-rejected": {
    code: FRAME_KIND.bulkRejected,
    fields: { id: u64, reason: oneOf(BULK_REJECTIONS), epoch: varint },
  },
});

export function encodeBulk(writer: ByteWriter, message: BulkRequest | BulkResponse): void {
  if (REQUESTS.has(message)) encodeFrame(writer, REQUESTS, message);
  else encodeFrame(writer, RESPONSES, message);
}

/** Returns undefined if the body is malformed or the frame is not a bulk request. */
export function decodeBulkRequest(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): BulkRequest | undefined {
  return REQUESTS.readBody(new ByteReader(bytes, start, end), kind);
}

/** Returns undefined if the body is malformed or the frame is not a bulk response. */
export function decodeBulkResponse(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): BulkResponse | undefined {
  return RESPONSES.readBody(new ByteReader(bytes, start, end), kind);
}
