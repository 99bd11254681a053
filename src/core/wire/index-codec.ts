/** The wire format of the reads of secondary indexes, by coordinators and by clients. */
import {
  checkPaths,
  INDEX_PATH_LENGTH_MAX,
  ENTRY_BYTES_MAX,
  UNIQUE_ENTRY_BYTES_MAX,
} from "../model/buckets/index-definition.ts";
import { checkKey, KEY_BYTES_MAX } from "../model/keys/key.ts";
import { levelCodeOf, readLevel } from "../protocol/catalogue-codec.ts";
import {
  COMPLETE,
  INDEX_PAGE_MAX,
  type IndexQuery,
  type IndexResult,
} from "../protocol/index-query.ts";
import { FRAME_KIND, type FrameKind } from "./frame.ts";
import {
  binary,
  bool,
  firstFlag,
  nextFlag,
  inRange,
  key,
  list,
  type MessageSchema,
  name,
  partitionIndex,
  u64,
  u8,
  utf8Text,
  varint,
  where,
  type WireField,
  type WireFields,
} from "../codec/schema.ts";
import type { IndexLookup } from "../protocol/messages.ts";

export interface IndexRequest extends IndexQuery {
  readonly kind: "index-request";
  readonly id: number;
}

export interface IndexResponse extends IndexResult {
  readonly kind: "index-response";
  readonly id: number;
  /** The member's wall time, with which a client compares the times in the index. */
  readonly wallMs: number;
}

const paths = where(list(u8, utf8Text(3 * INDEX_PATH_LENGTH_MAX)), (each) => {
  return checkPaths(each) === undefined;
});
const position = binary(KEY_BYTES_MAX + ENTRY_BYTES_MAX);
export const level: WireField<IndexResult["r"]> = {
  write: (writer, value) => writer.u8(levelCodeOf(value)),
  read: (reader) => readLevel(reader) ?? (reader.fail(), "quorum"),
};
const entry = binary(UNIQUE_ENTRY_BYTES_MAX);
/** This must be the last field of its message. */
const entryOrBounds: WireField<IndexLookup["entry"]> = {
  write: (writer, value) => {
    for (const text of typeof value === "string" ? [value] : [value.from, value.to]) {
      writer.binary(text);
    }
  },
  read: (reader) => {
    const from = entry.read(reader);
    return reader.remaining > 0 ? { from, to: entry.read(reader) } : from;
  },
};

export const INDEX_LOOKUP: WireFields<IndexLookup> = { key, paths, entry: entryOrBounds };

export const INDEX_REQUEST: MessageSchema<IndexRequest, FrameKind> = {
  code: FRAME_KIND.indexRequest,
  fields: {
    id: u64,
    epoch: varint,
    bucket: where(name, (bucket) => checkKey(bucket, "any") === undefined),
    paths,
    from: position,
    to: position,
    reverse: firstFlag(2),
    isLinearizable: nextFlag(1),
    limit: inRange(varint, 1, INDEX_PAGE_MAX),
  },
};

export const INDEX_RESPONSE: MessageSchema<IndexResponse, FrameKind> = {
  code: FRAME_KIND.indexResponse,
  fields: {
    id: u64,
    wallMs: u64,
    epoch: varint,
    r: level,
    progress: inRange(varint, 0, COMPLETE),
    lacking: list(varint, partitionIndex),
    msSinceSkip: varint,
    unindexed: list(varint, key),
    positions: list(varint, position),
    hasMore: bool,
  },
};
