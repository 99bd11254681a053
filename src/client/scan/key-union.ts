/**
 * The keys that a few nodes tell of one partition, each of them once, and whether they are there.
 *
 *     n1 ─▶ a, b      ┐
 *     n2 ─▶ a, c      ├─▶ a, c          b was deleted, and n1 does not know it yet
 *     n3 ─▶ b (gone)  ┘
 *
 * Each node has an order of its own, so all are held until the last has told its keys. They come
 * out in the order of a hash, which is the same everywhere and always: so a scan can go on from any
 * place, whoever is asked then. Where there are more than fit, the first half is kept, and the rest
 * is for another time.
 *
 *     hash   0 ────── from ═══════════ until ────────── 2^24
 */
import { bytesEqual, EMPTY_BYTES } from "../../core/base/bytes.ts";
import { hash32OfString } from "../../core/base/hash.ts";
import { decodeRecord, encodeRecord, mayBeDead } from "../../core/model/causality/record-codec.ts";
import { KEY_TTL } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { BulkRowsResponse } from "../../core/wire/bulk-codec.ts";

const HASH_BITS = 24;
/** All hashes are below this. */
export const HASH_END: number = 2 ** HASH_BITS;
const SEED = 0x7363616e;
const KEYS_MAX = 200_000;
/** Somebody has it and cannot read it; nobody has told more. */
const UNREADABLE: Uint8Array = EMPTY_BYTES;

interface HashedKey {
  readonly key: Key;
  readonly hash: number;
}

export class KeyUnion {
  readonly #from: number;
  readonly #keysMax: number;
  readonly #metadataByKey: Map<Key, Uint8Array> = new Map();
  #until = HASH_END;

  constructor(from: number, keysMax: number = KEYS_MAX) {
    this.#from = from;
    this.#keysMax = keysMax;
  }

  /** Of keys from this hash on nothing is said. */
  get until(): number {
    return this.#until;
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

  /** Those that are there, in their order. */
  present(): readonly HashedKey[] {
    const present: HashedKey[] = [];
    for (const [key, metadata] of this.#metadataByKey) {
      if (isPresent(metadata)) present.push({ key, hash: hashOf(key) });
    }
    return present.sort((left, right) => left.hash - right.hash || (left.key < right.key ? -1 : 1));
  }

  #isWithin(key: Key): boolean {
    if (this.#from === 0 && this.#until === HASH_END) return true;
    const hash = hashOf(key);
    return hash >= this.#from && hash < this.#until;
  }

  #join(key: Key, metadata: Uint8Array): void {
    const existing = this.#metadataByKey.get(key);
    if (existing === undefined || existing === UNREADABLE) this.#metadataByKey.set(key, metadata);
    else if (!bytesEqual(existing, metadata)) {
      this.#metadataByKey.set(key, joined(existing, metadata));
    }
  }

  /** Equal hashes stay together: nobody could go on between them. */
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
  return hash32OfString(key, SEED) >>> (32 - HASH_BITS);
}

/** What is no record says that somebody cannot read it, and the other one counts. */
function joined(existing: Uint8Array, metadata: Uint8Array): Uint8Array {
  const left = decodeRecord(existing);
  const right = decodeRecord(metadata);
  if (left === undefined || right === undefined) return left === undefined ? metadata : existing;
  return encodeRecord(left.join(right));
}

/** What nobody can read is there, for all that is known. How long others live is no part itself. */
function isPresent(metadata: Uint8Array): boolean {
  // Most are, and nothing is decoded for them.
  if (!mayBeDead(metadata)) return true;
  const record = decodeRecord(metadata);
  return record === undefined || record.dots.some(({ kind }) => kind !== KEY_TTL);
}
