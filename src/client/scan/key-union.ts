/**
 * Merges the key listings of several nodes for one partition, and determines which keys exist.
 *
 *     n1 ─▶ a, b         ┐
 *     n2 ─▶ a, c         ├─▶ a, c          b was deleted, and n1 missed the delete
 *     n3 ─▶ b (deleted)  ┘
 *
 * Each node lists plain keys in its own order, so all keys are buffered until the last node
 * finishes. They are returned in the order of a fixed hash, so a scan can resume at any position
 * with any replicas. If the buffer overflows, the lower half of the hashes is kept and the rest is
 * left for a later listing.
 *
 *     hash   0 ────── from ═══════════ until ────────── 2^24
 *
 * One partition may hold any number of tuple keys. They all have hash 0, so they come first and in
 * key order. Nodes list them in that order too, and a listing can therefore end at any of them.
 */
import { bytesEqual, EMPTY_BYTES } from "../../core/base/bytes.ts";
import { hash32OfString } from "../../core/base/hash.ts";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { hasValue } from "../../core/model/causality/record-metadata.ts";
import { CausalRecord, EXPIRING, KEY_TTL, REGISTER } from "../../core/model/causality/record.ts";
import { type KeyType, keyTypeOf } from "../../core/model/crdt/data-type.ts";
import { NO_EXPIRY_CHECK } from "../../core/model/crdt/stored-parts.ts";
import { isOrdered, type Key } from "../../core/model/ring/key.ts";
import type { BulkRowsResponse } from "../../core/wire/bulk-codec.ts";

const HASH_BITS = 24;
/** The exclusive upper bound of hashes. */
export const HASH_END: number = 2 ** HASH_BITS;
const SEED = 0x7363616e;
const KEYS_MAX = 200_000;
/** Marks a key that is damaged on one node and that no other node has listed yet. */
const UNREADABLE: Uint8Array = EMPTY_BYTES;

interface HashedKey {
  readonly key: Key;
  readonly hash: number;
}

/** Where a listing starts: at a hash and, among the keys with that hash, after a key. */
export interface ListingStart {
  readonly from: number;
  readonly after?: Key | undefined;
}

export class KeyUnion {
  readonly #from: number;
  readonly #after: string;
  readonly #keysMax: number;
  readonly #metadataByKey: Map<Key, Uint8Array> = new Map();
  #until = HASH_END;
  #lastTuple: Key | undefined = undefined;

  constructor({ from, after }: ListingStart, keysMax: number = KEYS_MAX) {
    this.#from = from;
    this.#after = after ?? "";
    this.#keysMax = keysMax;
  }

  /** The start of the next listing. Its hash is `HASH_END` if the partition has no more keys. */
  get next(): ListingStart {
    const after = this.#lastTuple;
    return after === undefined ? { from: this.#until } : { from: 0, after };
  }

  /** Leaves the keys after this tuple key for a later listing. */
  endAt(tuple: Key): void {
    if (this.#lastTuple !== undefined && this.#lastTuple <= tuple) return;
    this.#lastTuple = tuple;
    // The plain keys of a bucket sort after its tuple keys.
    for (const key of this.#metadataByKey.keys()) if (key > tuple) this.#metadataByKey.delete(key);
  }

  add({ records, damaged }: Pick<BulkRowsResponse, "records" | "damaged">): void {
    for (const { key, record } of records) if (this.#isWithin(key)) this.#join(key, record);
    for (const key of damaged) {
      if (this.#isWithin(key) && !this.#metadataByKey.has(key)) {
        this.#metadataByKey.set(key, UNREADABLE);
      }
    }
    if (this.#metadataByKey.size > this.#keysMax) this.#halve();
  }

  /** Returns the existing keys, sorted by hash and then by key. */
  present(withTuples = true): readonly HashedKey[] {
    const present: HashedKey[] = [];
    for (const [key, metadata] of this.#metadataByKey) {
      if (!withTuples && isOrdered(key)) continue;
      if (hasValue(metadata)) present.push({ key, hash: hashOf(key) });
    }
    return present.sort((left, right) => left.hash - right.hash || (left.key < right.key ? -1 : 1));
  }

  /** Returns the type of a key that `present` returned, or undefined if it is unreadable. */
  typeOf(key: Key): KeyType | undefined {
    const record = decodeRecord(this.#metadataByKey.get(key)!);
    if (record === undefined) return undefined;
    // Metadata has no expiry times. The nodes have already replaced expired records.
    const parts = record.dots
      .filter(({ kind }) => kind !== KEY_TTL)
      .map((dot) => (dot.kind === EXPIRING ? { ...dot, kind: REGISTER } : dot));
    return keyTypeOf(new CausalRecord(record.context, parts), NO_EXPIRY_CHECK);
  }

  #isWithin(key: Key): boolean {
    if (this.#lastTuple !== undefined && key > this.#lastTuple) return false;
    const hash = hashOf(key);
    return hash === this.#from ? key > this.#after : hash > this.#from && hash < this.#until;
  }

  #join(key: Key, metadata: Uint8Array): void {
    const existing = this.#metadataByKey.get(key);
    if (existing === undefined || existing === UNREADABLE) this.#metadataByKey.set(key, metadata);
    else if (!bytesEqual(existing, metadata)) {
      this.#metadataByKey.set(key, joined(existing, metadata));
    }
  }

  /**
   * Drops the upper half. Equal hashes stay together, because a scan cannot resume between them.
   */
  #halve(): void {
    const hashes = Float64Array.from(this.#metadataByKey.keys(), hashOf).sort();
    const middle = hashes[hashes.length >> 1]!;
    const until = middle > hashes[0]! ? middle : hashes.find((hash) => hash > middle);
    if (until === undefined) return;
    this.#until = until;
    for (const key of this.#metadataByKey.keys()) {
      if (hashOf(key) >= until) this.#metadataByKey.delete(key);
    }
  }
}

export function hashOf(key: Key): number {
  return isOrdered(key) ? 0 : hash32OfString(key, SEED) >>> (32 - HASH_BITS);
}

/** Merges the metadata of two replicas. If one cannot be decoded, the other is used. */
function joined(existing: Uint8Array, metadata: Uint8Array): Uint8Array {
  const left = decodeRecord(existing);
  const right = decodeRecord(metadata);
  if (left === undefined || right === undefined) return left === undefined ? metadata : existing;
  return encodeRecord(left.join(right));
}
