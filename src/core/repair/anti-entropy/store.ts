/**
 * The storage interface that anti-entropy uses. An unreadable row is reported as `DAMAGED`, not as
 * absent, because it needs another replica's copy.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { digestOf } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/keys/key.ts";
import type { DAMAGED, DigestRead, IndexReader } from "../../storage/engine.ts";
import type { KeyLoader } from "../../storage/row-cache.ts";
import type { AddressedRecord, BlockRow } from "../../stream/block.ts";

export interface AntiEntropyStore extends Omit<IndexReader, "scanDue">, KeyLoader {
  keyCount(partition: number): number;
  /** An absent key has the absent digest. */
  digest(partition: number, key: Key): DigestRead;
  /** Returns the encoded record. */
  record(partition: number, key: Key): Uint8Array | undefined | typeof DAMAGED;
  /** Merges a peer's records. `digest` sees them at once, and `done` follows the disk write. */
  storeBlock(rows: readonly AddressedRecord[], done: (now: Instant) => void): void;
}

export function isSameDigest(left: DigestRead, right: DigestRead): boolean {
  if (typeof left === "string" || typeof right === "string") return left === right;
  return left.high === right.high && left.low === right.low;
}

/** The record is empty if the row is absent or damaged. */
export function rowToSend(store: AntiEntropyStore, partition: number, key: Key): BlockRow {
  const record = store.record(partition, key);
  return { key, record: typeof record === "object" ? record : EMPTY_BYTES };
}

/** Merges the records that are not empty. Returns the keys whose local records have changed. */
export function mergeInto(
  store: AntiEntropyStore,
  partition: number,
  rows: readonly BlockRow[],
  done: (now: Instant) => void,
): ReadonlySet<Key> {
  const differing = rows.flatMap(({ key, record }) => {
    if (record.length === 0) return [];
    const before = store.digest(partition, key);
    return isSameDigest(before, digestOf(record)) ? [] : { partition, key, record, before };
  });
  store.storeBlock(differing, done);
  const changed = differing.filter(
    (row) => !isSameDigest(row.before, store.digest(partition, row.key)),
  );
  return new Set(changed.map(({ key }) => key));
}
