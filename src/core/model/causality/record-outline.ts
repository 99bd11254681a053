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
import { decodeRecord, encodeRecord, mayBeOver } from "./record-codec.ts";
import { Record } from "./record.ts";
import { isOver } from "./register.ts";

/** Of an encoded record; what is malformed stays so. */
export function outlineOf(record: Uint8Array): Uint8Array {
  const reader = new ByteReader(record);
  reader.u8();
  reader.skip(reader.varint());
  const identityEnd = reader.offset;
  let dots = 0;
  for (; reader.remaining > 0; dots++) reader.skip(reader.varint());
  if (reader.failed) return record;
  const outline = new Uint8Array(identityEnd + dots);
  outline.set(record.subarray(0, identityEnd));
  return outline;
}

/** The same, where what has expired is as deleted. */
export function outlineAt(record: Uint8Array, wallMs: number): Uint8Array {
  if (!mayBeOver(record)) return outlineOf(record);
  const decoded = decodeRecord(record);
  if (decoded === undefined) return record;
  const hasExpired = !decoded.isTombstone && isOver(decoded, wallMs);
  return hasExpired ? encodeRecord(new Record(decoded.context, [])) : outlineOf(record);
}
