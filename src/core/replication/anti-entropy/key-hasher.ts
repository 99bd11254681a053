/**
 * Computes the Merkle leaf of a key, and the value that the key adds to that leaf.
 *
 *     key hash     Chaskey(secret 1, key)                 the top 12 bits select the leaf
 *     entry hash   Chaskey(secret 2, key hash ‖ digest)   64 bits, summed in the leaf
 *
 * Both secrets are derived from the cluster secret. All replicas therefore agree on the hashes,
 * while a client can neither direct keys to one leaf nor choose two changes whose hashes cancel
 * out. The digest covers the version vector and the sibling dots. The key is hashed once, and that
 * hash is part of the entry hash, so equal records under different keys have different entries and
 * swapping two records changes the tree.
 */
import { Chaskey, type ChaskeyHash } from "../../base/chaskey.ts";
import type { SipKey } from "../../base/siphash.ts";
import { sipHash } from "../../base/siphash.ts";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";

/** 64 branches of 64 leaves. */
const LEAF_BITS = 12;

export class KeyHasher {
  readonly #keys: Chaskey;
  readonly #entries: Chaskey;

  constructor(secret: SipKey) {
    this.#keys = derived(secret, 1);
    this.#entries = derived(secret, 2);
  }

  of(key: Key): ChaskeyHash {
    return this.#keys.ofText(key);
  }

  entry(key: ChaskeyHash, { high, low }: RecordDigest): ChaskeyHash {
    return this.#entries.ofWords(key.first, key.second, high | 0, low | 0);
  }

  leafOf(key: Key): number {
    return leafOfHash(this.of(key));
  }

  /** Identifies the secret, so that trees built with another secret can be recognized. */
  get fingerprint(): number {
    return this.#entries.ofText("").first >>> 0;
  }
}

export function leafOfHash(hash: ChaskeyHash): number {
  return hash.first >>> (32 - LEAF_BITS);
}

function derived(secret: SipKey, purpose: number): Chaskey {
  const k0 = sipHash(secret, Uint8Array.of(purpose, 0), 0, 2);
  const k1 = sipHash(secret, Uint8Array.of(purpose, 1), 0, 2);
  return new Chaskey([k0.lo, k0.hi, k1.lo, k1.hi]);
}
