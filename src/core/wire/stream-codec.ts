/** The wire format of the messages of a stream. `stream/block.ts` has the format of a block. */
import { CURSOR_BYTES_MAX } from "../storage/page-reader.ts";
import { SKIPPED_ROWS_MAX, type StreamMessage, SUBJECT_KINDS } from "../stream/messages.ts";
import {
  binary,
  bool,
  inRange,
  MessageTable,
  oneOf,
  rest,
  restList,
  u64,
  varint,
} from "./schema.ts";

const subject = { subjectKind: oneOf(SUBJECT_KINDS), subject: rest };
const grant = { credit: varint, blockBytes: inRange(varint, 1, Infinity) };
const skipped = { skippedCount: varint, skippedRows: restList(varint, SKIPPED_ROWS_MAX) };
const ids = { id: u64, senderId: u64 };

export const STREAM_MESSAGES: MessageTable<StreamMessage> = new MessageTable<StreamMessage>({
  "stream-offer": { code: 1, fields: subject },
  "stream-open": {
    code: 2,
    fields: { id: u64, cursor: binary(CURSOR_BYTES_MAX), ...grant, ...subject },
  },
  "stream-block": { code: 3, fields: { ...ids, number: varint, block: rest } },
  "stream-credit": {
    code: 4,
    fields: { ...ids, storedCount: varint, isProbe: bool, ...grant, ...skipped },
  },
  "stream-position": { code: 5, fields: { ...ids, sentCount: varint } },
  "stream-rejected": { code: 6, fields: { id: u64 } },
  "stream-close": { code: 7, fields: { id: u64 } },
});
