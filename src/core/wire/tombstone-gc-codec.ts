/**
 * The wire format of tombstone GC messages.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  type GcMessage,
  type Tombstone,
  GC_KEYS_MAX,
} from "../replication/tombstone-gc/messages.ts";
import {
  MessageTable,
  assertMaxLength,
  key,
  oneOf,
  restList,
  struct,
  u16,
  u32,
  u64,
  varint,
  where,
} from "./schema.ts";

const tombstone = struct<Tombstone>({ key, high: u32, low: u32 });
const tombstones = assertMaxLength(restList(tombstone, GC_KEYS_MAX), GC_KEYS_MAX);
/** Positions in the watched list of tombstones, in strictly ascending order. */
const blocked = where(restList(u16, GC_KEYS_MAX), (positions) =>
  positions.every((position, i) => i === 0 || position > positions[i - 1]!),
);

const MESSAGES = new MessageTable<GcMessage>({
  "gc-watch": { code: 1, fields: { id: u64, epoch: varint, tombstones } },
  "gc-step": {
    code: 2,
    fields: { id: u64, watch: u32, step: oneOf([2, 3, 4], 2), gcEpoch: varint },
  },
  "gc-response": {
    code: 3,
    fields: { id: u64, watch: u32, step: oneOf([1, 2, 3, 4, 5], 1), gcEpoch: varint, blocked },
  },
  "gc-rejected": { code: 4, fields: { id: u64 } },
  "gc-collect": { code: 5, fields: { id: u64, epoch: varint, tombstones } },
  "gc-epoch-notice": { code: 6, fields: { gcEpoch: varint } },
});

export function writeTombstoneGc(writer: ByteWriter, message: GcMessage): void {
  MESSAGES.write(writer, message);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readTombstoneGc(reader: ByteReader): GcMessage | undefined {
  return MESSAGES.read(reader);
}
