/**
 * The storage interface that anti-entropy uses. An unreadable row is reported as `DAMAGED`, not as
 * absent, because it needs another replica's copy.
 */
import { digestOf } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import type { DAMAGED, DigestRead, IndexReader } from "../../storage/engine.ts";
import type { KeyLoader } from "../../storage/row-cache.ts";

export interface AntiEntropyStore extends Omit<IndexReader, "scanDue">, KeyLoader {
  /** An absent key has the absent digest. */
  digest(partition: number, key: Key): DigestRead;
  /** Returns the encoded record. */
  record(partition: number, key: Key): Uint8Array | undefined | typeof DAMAGED;
  /** Merges a peer's record into the local row. The result is visible to `digest` immediately. */
  merge(partition: number, key: Key, record: Uint8Array): void;
}

export function isSameDigest(left: DigestRead, right: DigestRead): boolean {
  if (typeof left === "string" || typeof right === "string") return left === right;
  return left.high === right.high && left.low === right.low;
}

/** Merges a received record, unless it is empty. Returns whether the local record changed. */
export function mergeInto(
  store: AntiEntropyStore,
  partition: number,
  key: Key,
  record: Uint8Array,
): boolean {
  if (record.length === 0) return false;
  const before = store.digest(partition, key);
  if (isSameDigest(before, digestOf(record))) return false;
  store.merge(partition, key, record);
  return !isSameDigest(before, store.digest(partition, key));
}
