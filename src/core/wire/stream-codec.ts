/** The wire format of the messages of a stream. `stream/block.ts` has the format of a block. */
import { ByteReader } from "../base/bytes.ts";
import { CURSOR_BYTES_MAX } from "../storage/page-limits.ts";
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
  type WireField,
} from "../codec/schema.ts";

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

/** A message behind its `u32` length, inside another frame. */
export function nestedStreamMessage<M extends StreamMessage>(
  isAllowed: (message: StreamMessage) => message is M,
): WireField<M> {
  return {
    write(writer, message) {
      const lengthAt = writer.length;
      writer.u32(0);
      const start = writer.length;
      STREAM_MESSAGES.write(writer, message);
      writer.patchU32(lengthAt, writer.length - start);
    },
    read(reader) {
      const body = new ByteReader(reader.raw(reader.u32()));
      const message = STREAM_MESSAGES.read(body);
      if (message === undefined || !body.finished || !isAllowed(message)) reader.fail();
      return message as M;
    },
  };
}
