/**
 * The key layout in LevelDB and in custom engines. Every value has a checksum.
 *
 *     row     [partition u16 | key]             the row
 *     list    [partition u16 | 0 | index u32]   the key that has this index in its partition
 *     index   [partition u16 | 1 | key]         the index of the key, as a u32
 *
 * No key starts with byte 0 or 1, so the three ranges do not overlap. Within a partition, the list
 * comes first, then the index entries, then the rows.
 */
import type { Key } from "../../../core/model/ring/key.ts";
import { partitionPrefix } from "./partition-prefix.ts";

const LIST = "\0";
const INDEX = "\x01";
const ROWS = "\x02";
const LIST_ENTRY_KEY_BYTES = 7;
const INDEX_BYTES = 4;

/** Returns the database key of the list entry at this index. */
export function listEntryKey(partition: number, index: number): string {
  const dbKey = String.fromCharCode(
    index >>> 24,
    (index >>> 16) & 0xff,
    (index >>> 8) & 0xff,
    index & 0xff,
  );
  return partitionPrefix(partition) + LIST + dbKey;
}

/** Returns the index in the database key of a list entry, or undefined for any other key. */
export function parseListEntryKey(dbKey: string): number | undefined {
  if (dbKey.length !== LIST_ENTRY_KEY_BYTES || dbKey[2] !== LIST) return undefined;
  return Buffer.from(dbKey, "latin1").readUInt32BE(3);
}

/** Returns a bound that sorts after the partition's list and before its other entries. */
export function listUpperBound(partition: number): string {
  return partitionPrefix(partition) + INDEX;
}

/** Returns the key that an index entry belongs to. */
export function parseIndexEntryKey(dbKey: string): Key {
  return dbKey.slice(listUpperBound(0).length) as Key;
}

/** Returns a bound that sorts after all index entries of the partition. */
export function indexUpperBound(partition: number): string {
  return partitionPrefix(partition) + ROWS;
}

/** Returns the database key of the entry that stores the index of `key`. */
export function indexEntryKey(partition: number, key: Key): string {
  return partitionPrefix(partition) + INDEX + key;
}

export function encodeIndex(index: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(INDEX_BYTES);
  bytes.writeUInt32BE(index);
  return bytes;
}

/** Returns undefined if the bytes have the wrong length. */
export function decodeIndex(bytes: Uint8Array): number | undefined {
  if (bytes.length !== INDEX_BYTES) return undefined;
  return new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);
}

export function isRowKey(dbKey: string): boolean {
  return dbKey.length > 2 && dbKey[2]! > INDEX;
}
