/**
 * The wire format of tombstone GC messages.
 */
import { type GcMessage, type GcCandidate, GC_KEYS_MAX } from "../repair/tombstone-gc/messages.ts";
import {
  MessageTable,
  assertMaxLength,
  key,
  list,
  nodeName,
  oneOf,
  restList,
  struct,
  u16,
  u32,
  u64,
  varint,
  where,
} from "../codec/schema.ts";

const candidate = struct<GcCandidate>({ key, high: u32, low: u32 });
const rows = assertMaxLength(restList(candidate, GC_KEYS_MAX), GC_KEYS_MAX);
const rowKind = oneOf(["tombstone", "expired", "prunable"]);
/** Positions in the watched list of rows, in strictly ascending order. */
const blocked = where(restList(u16, GC_KEYS_MAX), (positions) =>
  positions.every((position, i) => i === 0 || position > positions[i - 1]!),
);

export const GC_MESSAGES: MessageTable<GcMessage> = new MessageTable<GcMessage>({
  "gc-watch": {
    code: 1,
    fields: { id: u64, epoch: varint, absent: list(varint, nodeName), rowKind, rows },
  },
  "gc-confirm": { code: 2, fields: { id: u64, watch: u32 } },
  "gc-response": {
    code: 3,
    fields: { id: u64, watch: u32, step: oneOf(["watch", "confirm", "collect"]), blocked },
  },
  "gc-rejected": { code: 4, fields: { id: u64 } },
  "gc-collect": { code: 5, fields: { id: u64, epoch: varint, rowKind, rows } },
  "gc-epoch-notice": { code: 6, fields: { gcEpoch: varint } },
  "gc-epoch-request": { code: 7, fields: { id: u64, gcEpoch: varint } },
  "gc-epoch-response": { code: 8, fields: { id: u64, gcEpoch: varint, remainingMs: varint } },
});
