/**
 * Adds a checksum to each row in an ordered database, because LMDB and others verify no values.
 *
 *     stored   [CRC-32C of the row u32 | row]
 *
 * The checksum of a row starts from a hash of its key, so it also detects a corrupt key. It does
 * not cover the tree pages that lead to a row. See `OrderedEngine.mayHideRows`.
 */
import { crc32c } from "../../../core/base/hashes/crc32c.ts";
import { DAMAGED, type RowRead } from "../../../core/storage/engine.ts";

const CHECKSUM_BYTES = 4;

/** Returns a copy of the row with its checksum prepended. The copy is never modified. */
export function withChecksum(row: Uint8Array, seed = 0): Uint8Array {
  // With the buffer pool, the library looks up one address per pool instead of one per row.
  const stored = Buffer.allocUnsafe(CHECKSUM_BYTES + row.length);
  stored.writeUInt32BE(crc32c(row, 0, row.length, seed), 0);
  stored.set(row, CHECKSUM_BYTES);
  return stored;
}

/** Verifies the checksum and returns a view of the row, or `DAMAGED`. */
export function verifyChecksum(stored: RowRead, seed = 0): RowRead {
  if (stored === undefined || stored === DAMAGED) return stored;
  if (stored.length < CHECKSUM_BYTES) return DAMAGED;
  const checksum = (stored[0]! << 24) | (stored[1]! << 16) | (stored[2]! << 8) | stored[3]!;
  if (checksum >>> 0 !== crc32c(stored, CHECKSUM_BYTES, stored.length, seed)) return DAMAGED;
  // The libraries return Buffers, but a row is a plain Uint8Array.
  return new Uint8Array(stored.buffer, stored.byteOffset + CHECKSUM_BYTES, rowLength(stored));
}

/** Also works for a damaged row, because the database stores the length separately. */
export function rowLength(stored: Uint8Array): number {
  return Math.max(0, stored.length - CHECKSUM_BYTES);
}
