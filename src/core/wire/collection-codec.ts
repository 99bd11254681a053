/** The wire format of the messages that synchronize large collections. */
import { kindOf } from "../model/keys/key.ts";
import type { CollectionMessage, NumberedRecord } from "../replica/collections/messages.ts";
import type { NumberedDigest } from "../replica/collections/row-digests.ts";
import {
  MessageTable,
  blob,
  bool,
  key as anyKey,
  list,
  struct,
  u32,
  u64,
  varint,
  where,
} from "../codec/schema.ts";

const key = where(anyKey, (value) => kindOf(value) !== "chunk");
const digests = list(varint, struct<NumberedDigest>({ number: u32, high: u32, low: u32 }), 12);
const rows = list(varint, struct<NumberedRecord>({ number: u32, record: blob }), 5);

export const COLLECTION_MESSAGES: MessageTable<CollectionMessage> =
  new MessageTable<CollectionMessage>({
    "collection-compare": { code: 1, fields: { id: u64, epoch: varint, key, high: u32, low: u32 } },
    "collection-summary": {
      code: 2,
      fields: { id: u64, isMatch: bool, isDamaged: bool, groups: digests },
    },
    "collection-pull": {
      code: 3,
      fields: { id: u64, epoch: varint, key, group: u32, from: u32, digests },
    },
    "collection-rows": { code: 4, fields: { id: u64, gcEpoch: varint, hasMore: bool, rows } },
    "collection-push": { code: 5, fields: { id: u64, epoch: varint, gcEpoch: varint, key, rows } },
    "collection-merged": { code: 6, fields: { id: u64 } },
    "collection-rejected": { code: 7, fields: { id: u64, epoch: varint } },
    "collection-clock-request": { code: 8, fields: {} },
    "collection-clock": { code: 9, fields: { cutoffMs: u64 } },
  });
