/**
 * Where things lie in LevelDB, which has no limit for the length of a key:
 *
 *     row     [partition u16 | key]             the sealed row
 *     list    [partition u16 | 0 | index u32]   the sealed key that has this index in its partition
 *     index   [partition u16 | 1 | key]         and the sealed index, u32, of the key
 *
 * No key begins with a zero or a one, so no row lies in a list or among the indices, and the list
 * of a partition lies before those and its rows.
 */
import type { Key } from "../../../core/model/ring/key.ts";

const LIST = "\0";
const INDEX = "\x01";
const ROWS = "\x02";
const LIST_ENTRY_KEY_BYTES = 7;
const INDEX_BYTES = 4;

export function partitionPrefix(partition: number): string {
  return String.fromCharCode(partition >>> 8, partition & 0xff);
}

/** Where it stands which key was the index-th of its partition. */
export function listEntryKey(partition: number, index: number): string {
  const dbKey = String.fromCharCode(
    index >>> 24,
    (index >>> 16) & 0xff,
    (index >>> 8) & 0xff,
    index & 0xff,
  );
  return partitionPrefix(partition) + LIST + dbKey;
}

/** The index in such a place; nothing for a place of another kind. */
export function parseListEntryKey(dbKey: string): number | undefined {
  if (dbKey.length !== LIST_ENTRY_KEY_BYTES || dbKey[2] !== LIST) return undefined;
  return Buffer.from(dbKey, "latin1").readUInt32BE(3);
}

/** Behind the list of a partition and before all else. */
export function listUpperBound(partition: number): string {
  return partitionPrefix(partition) + INDEX;
}

/** The key whose index lies there. */
export function parseIndexEntryKey(dbKey: string): Key {
  return dbKey.slice(listUpperBound(0).length) as Key;
}

/** Behind the indices of all keys of a partition. */
export function indexUpperBound(partition: number): string {
  return partitionPrefix(partition) + ROWS;
}

/** Where it stands which index a key has. */
export function indexEntryKey(partition: number, key: Key): string {
  return partitionPrefix(partition) + INDEX + key;
}

export function encodeIndex(index: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(INDEX_BYTES);
  bytes.writeUInt32BE(index);
  return bytes;
}

/** Nothing for bytes that are no index. */
export function decodeIndex(bytes: Uint8Array): number | undefined {
  if (bytes.length !== INDEX_BYTES) return undefined;
  return new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);
}

export function isRowKey(dbKey: Uint8Array): boolean {
  return dbKey.length > 2 && dbKey[2]! > INDEX.charCodeAt(0);
}
