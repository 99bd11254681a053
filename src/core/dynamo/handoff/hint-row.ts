/**
 * The stored form of a hint: the writes to one key that unavailable replicas have missed.
 *
 *     02 │ 02 6e 31 │ 02 6e 33 │ record …
 *     two targets: n1, n3        one merged record
 *
 * There is one row per key, regardless of the number of writes and targets. All targets are
 * replicas of the key, so each may receive the merge of the writes that any of them missed.
 * Delivery order and duplicates therefore do not matter, and a million overwrites of a key take no
 * more space than one.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter, allocTransient } from "../../base/bytes.ts";
import { REPLICAS_MAX } from "../../model/ring/layout.ts";
import { type NodeId, checkNodeId } from "../../model/node-id.ts";

export interface HintRow {
  readonly targets: readonly NodeId[];
  /** The encoded record. */
  readonly record: Uint8Array;
}

/**
 * The limit on targets per hint. It exceeds `REPLICAS_MAX`, because the replicas of several
 * successive layouts may be waiting for the same key.
 */
export const TARGETS_MAX: number = 4 * REPLICAS_MAX;

export function encodeHintRow({ targets, record }: HintRow): Uint8Array {
  assert(targets.length > 0 && targets.length <= TARGETS_MAX, "a hint must be decodable");
  let size = 1 + record.length;
  for (const target of targets) size += 1 + target.length;
  const writer = new ByteWriter(allocTransient(size));
  writer.u8(targets.length);
  for (const target of targets) writer.binary(target);
  writer.raw(record);
  return writer.finishExact();
}

/** Returns undefined if the bytes are malformed. The record is a view into `bytes`. */
export function decodeHintRow(bytes: Uint8Array): HintRow | undefined {
  const reader = new ByteReader(bytes);
  const count = reader.u8();
  if (count === 0 || count > TARGETS_MAX) return undefined;
  const targets: NodeId[] = [];
  for (let i = 0; i < count && !reader.failed; i++) {
    const target = reader.binary();
    if (checkNodeId(target) !== undefined) return undefined;
    targets.push(target as NodeId);
  }
  if (reader.failed) return undefined;
  return { targets, record: bytes.subarray(reader.offset) };
}
