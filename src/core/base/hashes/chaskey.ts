/**
 * Chaskey-12 (ISO/IEC 29192-6), a keyed hash with a 128-bit key, here truncated to 64 bits. It uses
 * only 32-bit arithmetic, so in JavaScript it is several times as fast as SipHash.
 *
 *     state        four words, which start as the key
 *     each block   state ^= 16 bytes, little-endian, then twelve rounds
 *     last block   a subkey is also added before and after the rounds; a block that is not full is
 *                  padded with 1, 0, 0, … and uses the second subkey
 */

/** The first two words of a hash. They are signed, so that V8 does not box them. */
export interface ChaskeyHash {
  readonly first: number;
  readonly second: number;
}

const ROUNDS = 12;
const BLOCK_BYTES = 16;

export class Chaskey {
  readonly #key: Int32Array;
  readonly #fullSubkey: Int32Array;
  readonly #paddedSubkey: Int32Array;
  readonly #state: Int32Array = new Int32Array(4);

  constructor(key: readonly [number, number, number, number]) {
    this.#key = Int32Array.from(key);
    this.#fullSubkey = doubled(this.#key);
    this.#paddedSubkey = doubled(this.#fullSubkey);
  }

  /** Hashes a binary string, which has one character per byte. */
  ofText(text: string): ChaskeyHash {
    let state = this.#key;
    for (let at = 0; ; at += BLOCK_BYTES) {
      const v0 = state[0]! ^ paddedWordAt(text, at);
      const v1 = state[1]! ^ paddedWordAt(text, at + 4);
      const v2 = state[2]! ^ paddedWordAt(text, at + 8);
      const v3 = state[3]! ^ paddedWordAt(text, at + 12);
      const left = text.length - at;
      if (left === BLOCK_BYTES) return this.#finish(this.#fullSubkey, v0, v1, v2, v3);
      if (left < BLOCK_BYTES) return this.#finish(this.#paddedSubkey, v0, v1, v2, v3);
      state = this.#permute(v0, v1, v2, v3);
    }
  }

  /** Hashes one block of four words. */
  ofWords(w0: number, w1: number, w2: number, w3: number): ChaskeyHash {
    const key = this.#key;
    return this.#finish(this.#fullSubkey, key[0]! ^ w0, key[1]! ^ w1, key[2]! ^ w2, key[3]! ^ w3);
  }

  #finish(subkey: Int32Array, v0: number, v1: number, v2: number, v3: number): ChaskeyHash {
    const state = this.#permute(v0 ^ subkey[0]!, v1 ^ subkey[1]!, v2 ^ subkey[2]!, v3 ^ subkey[3]!);
    return { first: state[0]! ^ subkey[0]!, second: state[1]! ^ subkey[1]! };
  }

  #permute(w0: number, w1: number, w2: number, w3: number): Int32Array {
    let v0 = w0 | 0;
    let v1 = w1 | 0;
    let v2 = w2 | 0;
    let v3 = w3 | 0;
    for (let round = 0; round < ROUNDS; round++) {
      v0 = (v0 + v1) | 0;
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
      v0 = (v0 << 16) | (v0 >>> 16);
      v2 = (v2 + v3) | 0;
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
      v0 = (v0 + v3) | 0;
      v3 = ((v3 << 13) | (v3 >>> 19)) ^ v0;
      v2 = (v2 + v1) | 0;
      v1 = ((v1 << 7) | (v1 >>> 25)) ^ v2;
      v2 = (v2 << 16) | (v2 >>> 16);
    }
    const state = this.#state;
    state[0] = v0;
    state[1] = v1;
    state[2] = v2;
    state[3] = v3;
    return state;
  }
}

/** Multiplies by two in GF(2^128). */
function doubled(words: Int32Array): Int32Array {
  const reduction = words[3]! < 0 ? 0x87 : 0;
  return words.map((word, i) => (word << 1) ^ (i === 0 ? reduction : words[i - 1]! >>> 31));
}

/** Reads four little-endian bytes, as if the text went on with 1, 0, 0, … */
function paddedWordAt(text: string, at: number): number {
  const left = text.length - at;
  if (left < 0) return 0;
  let word = left < 4 ? 1 : 0;
  for (let i = Math.min(left, 4) - 1; i >= 0; i--) word = (word << 8) | text.charCodeAt(at + i);
  return word;
}
