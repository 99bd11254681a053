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
import { decodeRecord, encodeRecord, mayBeOver } from "../../core/model/causality/record-codec.ts";
import { LIFE } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { RowsTold } from "../../core/wire/copy-codec.ts";

const HASH_BITS = 24;
/** All hashes are below this. */
export const HASH_END: number = 2 ** HASH_BITS;
const SEED = 0x7363616e;
const KEYS_MAX = 200_000;
/** Somebody has it and cannot read it; nobody has told more. */
const UNREADABLE: Uint8Array = EMPTY_BYTES;

interface PlacedKey {
  readonly key: Key;
  readonly hash: number;
}

export class KeyUnion {
  readonly #from: number;
  readonly #keysMax: number;
  readonly #outlines: Map<Key, Uint8Array> = new Map();
  #until = HASH_END;

  constructor(from: number, keysMax: number = KEYS_MAX) {
    this.#from = from;
    this.#keysMax = keysMax;
  }

  /** Of keys from this hash on nothing is said. */
  get until(): number {
    return this.#until;
  }

  add({ records, damaged }: Pick<RowsTold, "records" | "damaged">): void {
    for (const { key, record } of records) if (this.#isWithin(key)) this.#join(key, record);
    for (const key of damaged) {
      if (this.#isWithin(key) && !this.#outlines.has(key)) this.#outlines.set(key, UNREADABLE);
    }
    if (this.#outlines.size > this.#keysMax) this.#halve();
  }

  /** Those that are there, in their order. */
  present(): readonly PlacedKey[] {
    const present: PlacedKey[] = [];
    for (const [key, outline] of this.#outlines) {
      if (isPresent(outline)) present.push({ key, hash: hashOf(key) });
    }
    return present.sort((left, right) => left.hash - right.hash || (left.key < right.key ? -1 : 1));
  }

  #isWithin(key: Key): boolean {
    if (this.#from === 0 && this.#until === HASH_END) return true;
    const hash = hashOf(key);
    return hash >= this.#from && hash < this.#until;
  }

  #join(key: Key, outline: Uint8Array): void {
    const held = this.#outlines.get(key);
    if (held === undefined || held === UNREADABLE) this.#outlines.set(key, outline);
    else if (!bytesEqual(held, outline)) this.#outlines.set(key, joined(held, outline));
  }

  /** Equal hashes stay together: nobody could go on between them. */
  #halve(): void {
    const hashes = Float64Array.from(this.#outlines.keys(), hashOf).sort();
    const middle = hashes[hashes.length >> 1]!;
    const until = middle > hashes[0]! ? middle : hashes.find((hash) => hash > middle);
    if (until === undefined) return;
    this.#until = until;
    for (const key of this.#outlines.keys()) {
      if (hashOf(key) >= until) this.#outlines.delete(key);
    }
  }
}

export function hashOf(key: Key): number {
  return hash32OfString(key, SEED) >>> (32 - HASH_BITS);
}

/** What is no record says that somebody cannot read it, and the other one counts. */
function joined(held: Uint8Array, outline: Uint8Array): Uint8Array {
  const left = decodeRecord(held);
  const right = decodeRecord(outline);
  if (left === undefined || right === undefined) return left === undefined ? outline : held;
  return encodeRecord(left.join(right));
}

/** What nobody can read is there, for all that is known. How long others live is no part itself. */
function isPresent(outline: Uint8Array): boolean {
  // Most are, and nothing is decoded for them.
  if (!mayBeOver(outline)) return true;
  const record = decodeRecord(outline);
  return record === undefined || record.dots.some(({ kind }) => kind !== LIFE);
}
