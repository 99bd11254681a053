/**
 * The key layout in LMDB. LMDB keys are limited to 1978 bytes, while Gramme keys can have over 4
 * KiB.
 *
 *     short key   [partition u16 | key]                              up to 1977 bytes
 *     long key    [partition u16 | key prefix | SHA-256 | slot u8]   always 1978 bytes
 *
 * The digest of a chunk keeps the chunks of one collection adjacent and in order, as a run:
 *
 *     digest      [15 bytes of the collection's SHA-256 | ID padded to 16 bytes | ID length u8]
 *
 * The length distinguishes the two forms. The database key holds only part of a long key, so the
 * value includes the full key:
 *
 *     value       [key length u16 | key | row]
 *
 * A digest collision is practically impossible but cheap to handle: the second key takes the next
 * slot. A missing slot ends the search, so removing a key that precedes another leaves a vacant
 * slot. A vacant slot is an empty value with a valid checksum; an occupied one always contains a
 * key.
 */
import { hash } from "node:crypto";
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import {
  CHUNK_ID_BYTES_MAX,
  type Key,
  type KeyBounds,
  isOrdered,
  prefixBounds,
  sortKeyStart,
} from "../../../core/model/ring/key.ts";
import { DAMAGED, type RowEntry } from "../../../core/storage/engine.ts";
import { partitionPrefix } from "./partition-prefix.ts";
import { CHECKSUM_BYTES, verifyChecksum } from "./row-checksum.ts";

export const DB_KEY_BYTES_MAX = 1978;

const PARTITION_BYTES = 2;
const DIGEST_BYTES = 32;
const KEY_PREFIX_BYTES = DB_KEY_BYTES_MAX - PARTITION_BYTES - DIGEST_BYTES - 1;
const LENGTH_BYTES = 2;
const RUN_DIGEST_BYTES = DIGEST_BYTES - CHUNK_ID_BYTES_MAX - 1;

/** Returns the digest of a long key as a binary string. Tests replace it to force collisions. */
export type KeyDigest = (key: Key) => string;

export const digestOf: KeyDigest = (key) => {
  if (!isOrdered(key)) return sha256(key);
  const at = sortKeyStart(key);
  const run = sha256(key.slice(0, at)).slice(0, RUN_DIGEST_BYTES);
  return run + paddedId(key.slice(at)) + String.fromCharCode(key.length - at);
};

/** A chunk is long as soon as `sortedPrefix` would cut it. Tuple keys are always shorter. */
export function isLong(key: Key): boolean {
  if (key.length <= KEY_PREFIX_BYTES) return false;
  return PARTITION_BYTES + key.length >= DB_KEY_BYTES_MAX || isOrdered(key);
}

/** Returns the bounds of the run of a long chunk, and of its part that may have the wanted keys. */
export function runOf(
  dbKey: string,
  key: Key,
  wanted: KeyBounds,
): { readonly whole: KeyBounds; readonly part: KeyBounds } {
  const whole = prefixBounds(dbKey.slice(0, PARTITION_BYTES + KEY_PREFIX_BYTES + RUN_DIGEST_BYTES));
  const collection = key.slice(0, sortKeyStart(key));
  const boundOf = (bound: string, suffix: string): string => {
    if (!bound.startsWith(collection)) return bound < collection ? whole.from : whole.to;
    return whole.from + paddedId(bound.slice(collection.length)) + suffix;
  };
  return { whole, part: { from: boundOf(wanted.from, ""), to: boundOf(wanted.to, "\xff") } };
}

export function shortDbKey(partition: number, key: Key): string {
  return partitionPrefix(partition) + key;
}

/** Returns the database key of a long key without its final slot byte. */
export function longKeyPrefix(partition: number, key: Key, digest: string): string {
  return partitionPrefix(partition) + key.slice(0, KEY_PREFIX_BYTES) + digest;
}

export function slotDbKey(prefix: string, slot: number): string {
  return prefix + String.fromCharCode(slot);
}

/** Returns the database key of the following slot. */
export function nextSlot(dbKey: string): string {
  return slotDbKey(dbKey.slice(0, -1), dbKey.charCodeAt(dbKey.length - 1) + 1);
}

/** Returns whether the entry is an empty slot that only keeps later slots reachable. */
export function isVacant(dbKey: string, stored: Uint8Array): boolean {
  return (
    isLongDbKey(dbKey) && stored.length === CHECKSUM_BYTES && verifyChecksum(stored) !== DAMAGED
  );
}

export function isLongDbKey(dbKey: string): boolean {
  return dbKey.length === DB_KEY_BYTES_MAX;
}

/** Decodes a stored entry. Returns undefined if it is missing, damaged or vacant. */
export function entryOf(dbKey: string, stored: Uint8Array | undefined): RowEntry | undefined {
  const row = verifyChecksum(stored);
  if (row === undefined || row === DAMAGED) return undefined;
  if (isLongDbKey(dbKey) && row.length === 0) return undefined;
  if (isLongDbKey(dbKey)) return { key: storedKey(row), row: storedRow(row) };
  return { key: dbKey.slice(PARTITION_BYTES) as Key, row };
}

/** Returns the key in a database key. For a long key, only the prefix is available. */
export function keyAt(dbKey: string): Key {
  const end = isLongDbKey(dbKey) ? PARTITION_BYTES + KEY_PREFIX_BYTES : dbKey.length;
  return dbKey.slice(PARTITION_BYTES, end) as Key;
}

/**
 * Returns the part of a database key or bound that sorts like the key. Long keys with the same such
 * prefix are adjacent, but in the order of their digests.
 */
export function sortedPrefix(dbKey: string): string {
  return dbKey.slice(0, PARTITION_BYTES + KEY_PREFIX_BYTES);
}

/** Returns the whole key of an entry, even if its row is damaged, or undefined if it is lost. */
export function verifiedKey(dbKey: string, stored: Uint8Array, digest: KeyDigest): Key | undefined {
  if (!isLongDbKey(dbKey)) return keyAt(dbKey);
  const value = stored.subarray(CHECKSUM_BYTES);
  if (value.length < LENGTH_BYTES || value.length < rowStart(value)) return undefined;
  const key = storedKey(value);
  return dbKey.slice(-DIGEST_BYTES - 1, -1) === digest(key) ? key : undefined;
}

/** Returns the size of the length field and key that precede the row of a long key. */
export function bytesBeforeRow(key: Key): number {
  return LENGTH_BYTES + key.length;
}

export function withKey(key: Key, row: Uint8Array): Uint8Array {
  const stored = Buffer.allocUnsafe(bytesBeforeRow(key) + row.length);
  stored.writeUInt16BE(key.length, 0);
  stored.write(key, LENGTH_BYTES, "latin1");
  stored.set(row, bytesBeforeRow(key));
  return stored;
}

export function storedKey(stored: Uint8Array): Key {
  return decodeBinaryString(stored, LENGTH_BYTES, rowStart(stored)) as Key;
}

export function storedRow(stored: Uint8Array): Uint8Array {
  return stored.subarray(rowStart(stored));
}

function rowStart(stored: Uint8Array): number {
  return LENGTH_BYTES + stored[0]! * 0x100 + stored[1]!;
}

function sha256(text: string): string {
  return hash("sha256", Buffer.from(text, "latin1"), "buffer").toString("latin1");
}

function paddedId(id: string): string {
  return id.slice(0, CHUNK_ID_BYTES_MAX).padEnd(CHUNK_ID_BYTES_MAX, "\0");
}
