/**
 * Record metadata: a record's context and live dots, with all payloads emptied.
 *
 *     record     identity │ 5 bytes of payload │ 90,000 bytes of payload
 *     metadata   identity │ 0 bytes            │ 0 bytes
 *
 * Metadata is itself a valid record and joins like one. Joining the metadata of several replicas
 * therefore shows whether a key has a value, without transferring the value.
 */
import { ByteReader } from "../../base/bytes.ts";
import { decodeRecord, encodeRecord, mayBeDead } from "./record-codec.ts";
import { CausalRecord, KEY_TTL } from "./record.ts";
import { isDead } from "./register.ts";

/**
 * Returns the metadata of an encoded record: its identity section (the context and dot list, see
 * `record-codec.ts`) followed by empty payloads. Malformed input stays malformed.
 */
export function recordMetadata(record: Uint8Array): Uint8Array {
  const reader = new ByteReader(record);
  reader.u8();
  reader.skip(reader.varint());
  const identityEnd = reader.offset;
  let dots = 0;
  for (; reader.remaining > 0; dots++) reader.skip(reader.varint());
  if (reader.failed) return record;
  const metadata = new Uint8Array(identityEnd + dots);
  metadata.set(record.subarray(0, identityEnd));
  return metadata;
}

/** Like `recordMetadata`, but returns a tombstone if the record has expired at `wallMs`. */
export function recordMetadataAt(record: Uint8Array, wallMs: number): Uint8Array {
  if (!mayBeDead(record)) return recordMetadata(record);
  const decoded = decodeRecord(record);
  if (decoded === undefined) return record;
  const hasExpired = !decoded.isTombstone && isDead(decoded, wallMs);
  return hasExpired ? encodeRecord(new CausalRecord(decoded.context, [])) : recordMetadata(record);
}

/**
 * Returns whether a record or its metadata has a value. An unreadable record is assumed to have
 * one, and a TTL alone is not a value.
 */
export function hasValue(metadata: Uint8Array): boolean {
  // Most records are live, and this check avoids decoding them.
  if (!mayBeDead(metadata)) return true;
  const record = decodeRecord(metadata);
  return record === undefined || record.dots.some(({ kind }) => kind !== KEY_TTL);
}
