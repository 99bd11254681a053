/**
 * Computes the Merkle leaf of a key, and the value that the key adds to that leaf.
 *
 *     key hash     SipHash(secret 1, key)                 the top 12 bits select the leaf
 *     entry hash   SipHash(secret 2, key hash ‖ digest)   64 bits, summed in the leaf
 *
 * Both secrets are derived from the cluster secret. All replicas therefore agree on the hashes,
 * while a client can neither direct keys to one leaf nor choose two changes whose hashes cancel
 * out. The digest covers the version vector and the sibling dots. The key is hashed once, and that
 * hash is part of the entry hash, so equal records under different keys have different entries and
 * swapping two records changes the tree.
 */
import type { SipHash, SipKey } from "../../base/siphash.ts";
import { sipHash } from "../../base/siphash.ts";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import { KEY_BYTES_MAX } from "../../model/ring/key.ts";

/** 64 branches of 64 leaves. */
const LEAF_BITS = 12;
const ENTRY_BYTES = 16;

export class KeyHasher {
  readonly #keySecret: SipKey;
  readonly #entrySecret: SipKey;
  readonly #bytes: Uint8Array = new Uint8Array(KEY_BYTES_MAX);

  constructor(secret: SipKey) {
    this.#keySecret = derived(secret, 1);
    this.#entrySecret = derived(secret, 2);
  }

  of(key: Key): SipHash {
    const bytes = this.#bytes;
    const { length } = key;
    for (let i = 0; i < length; i++) bytes[i] = key.charCodeAt(i);
    return sipHash(this.#keySecret, bytes, 0, length);
  }

  entry(key: SipHash, { high, low }: RecordDigest): SipHash {
    const bytes = this.#bytes;
    putWord(bytes, 0, key.hi);
    putWord(bytes, 4, key.lo);
    putWord(bytes, 8, high);
    putWord(bytes, 12, low);
    return sipHash(this.#entrySecret, bytes, 0, ENTRY_BYTES);
  }

  leafOf(key: Key): number {
    return leafOfHash(this.of(key));
  }

  /** Identifies the secret, so that trees built with another secret can be recognized. */
  get fingerprint(): number {
    return this.entry({ hi: 0, lo: 0 }, { high: 0, low: 0 }).lo;
  }
}

export function leafOfHash(hash: SipHash): number {
  return hash.hi >>> (32 - LEAF_BITS);
}

function derived(secret: SipKey, purpose: number): SipKey {
  const k0 = sipHash(secret, Uint8Array.of(purpose, 0), 0, 2);
  const k1 = sipHash(secret, Uint8Array.of(purpose, 1), 0, 2);
  return { k0Hi: k0.hi, k0Lo: k0.lo, k1Hi: k1.hi, k1Lo: k1.lo };
}

function putWord(bytes: Uint8Array, at: number, word: number): void {
  bytes[at] = word >>> 24;
  bytes[at + 1] = word >>> 16;
  bytes[at + 2] = word >>> 8;
  bytes[at + 3] = word;
}
