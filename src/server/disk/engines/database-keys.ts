/**
 * The keys under which `OrderedEngine` stores its data. They are binary strings.
 *
 *     partition u16 │ 0 │ leaf u16 │ key       the digest of the key's record
 *     partition u16 │ 1 │ key                  the row
 *     240 │ second u32 │ partition u16 │ key   a row that is collectable from this second on
 *     241 │ commit u48                         see `store-summary.ts`
 *
 * All entries of a partition are adjacent, so a transfer fills one range of the database.
 */
import type { Key, KeyBounds } from "../../../core/model/keys/key.ts";
import { keyHash, leafOf } from "../../../core/storage/merkle-tree.ts";

const DUE = "\xf0";
const SUMMARY = "\xf1";
const ROW_PREFIX_BYTES = 3;
const LEAF_PREFIX_BYTES = 5;
const DUE_PREFIX_BYTES = 7;

/** The leaf entries and the rows of all partitions. */
export const PARTITION_BOUNDS: KeyBounds = { from: "\0", to: DUE };
export const DUE_BOUNDS: KeyBounds = { from: DUE, to: SUMMARY };
export const SUMMARY_BOUNDS: KeyBounds = { from: SUMMARY, to: "\xf2" };

/** The leaf entries and the rows of one partition. */
export function partitionBounds(partition: number): KeyBounds {
  return { from: encodeNumber(partition, 2), to: encodeNumber(partition + 1, 2) };
}

/** Also accepts a bound of keys. */
export function rowKey(partition: number, key: string): string {
  return String.fromCharCode(partition >>> 8, partition & 0xff, 1) + key;
}

/** `leaf` may be one more than the last leaf, for an upper bound. */
export function leafKey(partition: number, leaf: number, key = ""): string {
  return String.fromCharCode(partition >>> 8, partition & 0xff, 0, leaf >>> 8, leaf & 0xff) + key;
}

export function leafKeyOf(partition: number, key: Key): string {
  return leafKey(partition, leafOf(keyHash(key)), key);
}

export function dueKey(dueSecond: number, partition: number, key: Key): string {
  return DUE + encodeNumber(dueSecond, 4) + encodeNumber(partition, 2) + key;
}

export function summaryKey(commit: number): string {
  return SUMMARY + encodeNumber(commit, 6);
}

export function commitOf(dbKey: string): number {
  return numberAt(dbKey, 1, 6);
}

/** Accepts the key of a row or of a leaf entry. */
export function parseKey(dbKey: string): { partition: number; key: Key; isRow: boolean } {
  const isRow = dbKey.charCodeAt(2) === 1;
  const key = dbKey.slice(isRow ? ROW_PREFIX_BYTES : LEAF_PREFIX_BYTES) as Key;
  return { partition: numberAt(dbKey, 0, 2), key, isRow };
}

export function parseDueKey(dbKey: string): { partition: number; key: Key; dueSecond: number } {
  const key = dbKey.slice(DUE_PREFIX_BYTES) as Key;
  return { partition: numberAt(dbKey, 5, 2), key, dueSecond: numberAt(dbKey, 1, 4) };
}

function encodeNumber(value: number, bytes: number): string {
  let text = "";
  for (let rest = value; text.length < bytes; rest = Math.floor(rest / 256)) {
    text = String.fromCharCode(rest % 256) + text;
  }
  return text;
}

function numberAt(text: string, start: number, bytes: number): number {
  let value = 0;
  for (let at = start; at < start + bytes; at++) value = value * 256 + text.charCodeAt(at);
  return value;
}
