/**
 * Where the row of a key lies in LMDB, whose keys end at 1978 bytes while ours reach 4161.
 *
 *     short key   [partition u16 | key]                                   up to 1977 bytes
 *     long key    [partition u16 | its first bytes | SHA-256 | slot u8]   always 1978 bytes
 *
 * So the length alone tells which it is. Behind a long place the key stands before the row, because
 * the place does not hold all of it:
 *
 *     stored      [length of the key u16 | key | row]
 *
 * Two long keys of one place are as good as impossible, and cost nothing to get right: the second
 * one takes the next slot. A slot with nothing in it ends the search, so a row that is removed
 * before another one leaves a vacant slot behind: no bytes under a good checksum, where there is
 * always a key otherwise.
 */
import { hash } from "node:crypto";
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { DAMAGED, type RowEntry } from "../../../core/storage/engine.ts";
import { CHECKSUM_BYTES, verifyChecksum } from "./row-checksum.ts";

export const DB_KEY_BYTES_MAX = 1978;

const PARTITION_BYTES = 2;
const DIGEST_BYTES = 32;
const KEY_PREFIX_BYTES = DB_KEY_BYTES_MAX - PARTITION_BYTES - DIGEST_BYTES - 1;
const LENGTH_BYTES = 2;

/** The SHA-256 of a long key, as a binary string; another one only to test collisions. */
export type KeyDigest = (key: Key) => string;

export const digestOf: KeyDigest = (key) => {
  const digest = hash("sha256", Buffer.from(key, "latin1"), "buffer");
  return digest.toString("latin1");
};

export function isLong(key: Key): boolean {
  return PARTITION_BYTES + key.length >= DB_KEY_BYTES_MAX;
}

export function shortDbKey(partition: number, key: Key): string {
  return partitionPrefix(partition) + key;
}

/** The place of slot 0 of a long key, without the slot. */
export function longKeyPrefix(partition: number, key: Key, digest: string): string {
  return partitionPrefix(partition) + key.slice(0, KEY_PREFIX_BYTES) + digest;
}

export function slotDbKey(prefix: string, slot: number): string {
  return prefix + String.fromCharCode(slot);
}

/** The slot behind the one of this place. */
export function nextSlot(dbKey: string): string {
  return slotDbKey(dbKey.slice(0, -1), dbKey.charCodeAt(dbKey.length - 1) + 1);
}

/** Whether nobody's row lies in a slot that is passed on the way to others. */
export function isVacant(dbKey: string, stored: Uint8Array): boolean {
  return (
    isLongDbKey(dbKey) && stored.length === CHECKSUM_BYTES && verifyChecksum(stored) !== DAMAGED
  );
}

export function isLongDbKey(dbKey: string): boolean {
  return dbKey.length === DB_KEY_BYTES_MAX;
}

/** What every place of a partition begins with. */
export function partitionPrefix(partition: number): string {
  return String.fromCharCode(partition >>> 8, partition & 0xff);
}

/** What lies at a place; nothing when it is damaged or vacant. */
export function entryOf(dbKey: string, stored: Uint8Array | undefined): RowEntry | undefined {
  const row = verifyChecksum(stored);
  if (row === undefined || row === DAMAGED) return undefined;
  if (isLongDbKey(dbKey) && row.length === 0) return undefined;
  if (isLongDbKey(dbKey)) return { key: storedKey(row), row: storedRow(row) };
  return { key: dbKey.slice(PARTITION_BYTES) as Key, row };
}

/** The key whose row lies there; of a long one the beginning, which is all that a place tells. */
export function keyAt(dbKey: string): Key {
  const end = isLongDbKey(dbKey) ? PARTITION_BYTES + KEY_PREFIX_BYTES : dbKey.length;
  return dbKey.slice(PARTITION_BYTES, end) as Key;
}

/** How long the key before a row is, with its length. */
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

/** Checked bytes: what a checksum covers has the form it was written in. */
function rowStart(stored: Uint8Array): number {
  return LENGTH_BYTES + stored[0]! * 0x100 + stored[1]!;
}
