/**
 * The outline of a record: what it has seen and which dots are alive, without what they hold.
 *
 *     record    identity │ 5 bytes of payload │ 90,000 bytes of payload
 *     outline   identity │ 0 bytes            │ 0 bytes
 *
 * It is a record itself and joins like one. So from the outlines of a few copies follows whether
 * the key has a value, and no value has to travel for it.
 */
import { ByteReader } from "../../base/bytes.ts";
import { decodeRecord, encodeRecord, mayBeDead } from "./record-codec.ts";
import { CausalRecord } from "./record.ts";
import { isDead } from "./register.ts";

/** Of an encoded record; what is malformed stays so. */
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

/** The same, where what has expired is as deleted. */
export function recordMetadataAt(record: Uint8Array, wallMs: number): Uint8Array {
  if (!mayBeDead(record)) return recordMetadata(record);
  const decoded = decodeRecord(record);
  if (decoded === undefined) return record;
  const hasExpired = !decoded.isTombstone && isDead(decoded, wallMs);
  return hasExpired ? encodeRecord(new CausalRecord(decoded.context, [])) : recordMetadata(record);
}
