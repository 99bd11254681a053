/**
 * The key layout in LevelDB and in custom engines. Every value has a checksum.
 *
 *     row     [partition u16 | key]                        the row
 *     list    [partition u16 | 0 | keyspace | index u32]   the key with this index in the list
 *     index   [partition u16 | 1 | key]                    the index of the key, as a u32
 *
 * Each plain keyspace has a list, and ordered keys have only a row. The list without a keyspace may
 * hold any plain key.
 *
 * No key starts with byte 0 or 1, so the three ranges do not overlap. Within a partition, the lists
 * come first, then the index entries, then the rows.
 */
import type { Key } from "../../../core/model/ring/key.ts";
import { partitionPrefix } from "./partition-prefix.ts";

const LIST = "\0";
const INDEX = "\x01";
const LIST_PREFIX_BYTES = 3;
const INDEX_BYTES = 4;

/** Returns the start of the database keys of a list. */
export function listPrefix(partition: number, keyspace: string): string {
  return partitionPrefix(partition) + LIST + keyspace;
}

/** Returns the database key of the list entry at this index. */
export function listEntryKey(list: string, index: number): string {
  const dbKey = String.fromCharCode(
    index >>> 24,
    (index >>> 16) & 0xff,
    (index >>> 8) & 0xff,
    index & 0xff,
  );
  return list + dbKey;
}

/** Parses the database key of a list entry. Returns undefined for any other key. */
export function parseListEntryKey(dbKey: string): { keyspace: string; index: number } | undefined {
  if (dbKey.length < LIST_PREFIX_BYTES + INDEX_BYTES || dbKey[2] !== LIST) return undefined;
  const index = Buffer.from(dbKey.slice(-INDEX_BYTES), "latin1").readUInt32BE();
  return { keyspace: dbKey.slice(LIST_PREFIX_BYTES, -INDEX_BYTES), index };
}

/** Returns a bound that sorts after the partition's lists and before its other entries. */
export function listUpperBound(partition: number): string {
  return partitionPrefix(partition) + INDEX;
}

/** Returns the key that an index entry belongs to. */
export function parseIndexEntryKey(dbKey: string): Key {
  return dbKey.slice(listUpperBound(0).length) as Key;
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
