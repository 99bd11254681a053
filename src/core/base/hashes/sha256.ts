/**
 * SHA-256 (FIPS 180-4, sections 5 and 6), for the 160-bit ids of the Kademlia overlay.
 *
 * It is meant for short strings and not for bulk data. The platform's implementation is faster, but
 * the core cannot use platform APIs.
 */

const BLOCK_BYTES = 64;
/** The minimum padding: one byte for the terminating bit and eight for the length. */
const TAIL_BYTES = 9;

/** The first 32 bits of the fractional parts of the cube roots of the first 64 primes. */
const ROUND_CONSTANTS: Int32Array = Int32Array.of(
  0x428a2f98,
  0x71374491,
  0xb5c0fbcf,
  0xe9b5dba5,
  0x3956c25b,
  0x59f111f1,
  0x923f82a4,
  0xab1c5ed5,
  0xd807aa98,
  0x12835b01,
  0x243185be,
  0x550c7dc3,
  0x72be5d74,
  0x80deb1fe,
  0x9bdc06a7,
  0xc19bf174,
  0xe49b69c1,
  0xefbe4786,
  0x0fc19dc6,
  0x240ca1cc,
  0x2de92c6f,
  0x4a7484aa,
  0x5cb0a9dc,
  0x76f988da,
  0x983e5152,
  0xa831c66d,
  0xb00327c8,
  0xbf597fc7,
  0xc6e00bf3,
  0xd5a79147,
  0x06ca6351,
  0x14292967,
  0x27b70a85,
  0x2e1b2138,
  0x4d2c6dfc,
  0x53380d13,
  0x650a7354,
  0x766a0abb,
  0x81c2c92e,
  0x92722c85,
  0xa2bfe8a1,
  0xa81a664b,
  0xc24b8b70,
  0xc76c51a3,
  0xd192e819,
  0xd6990624,
  0xf40e3585,
  0x106aa070,
  0x19a4c116,
  0x1e376c08,
  0x2748774c,
  0x34b0bcb5,
  0x391c0cb3,
  0x4ed8aa4a,
  0x5b9cca4f,
  0x682e6ff3,
  0x748f82ee,
  0x78a5636f,
  0x84c87814,
  0x8cc70208,
  0x90befffa,
  0xa4506ceb,
  0xbef9a3f7,
  0xc67178f2,
);

/** The first 32 bits of the fractional parts of the square roots of the first 8 primes. */
const INITIAL_STATE: Int32Array = Int32Array.of(
  0x6a09e667,
  0xbb67ae85,
  0x3c6ef372,
  0xa54ff53a,
  0x510e527f,
  0x9b05688c,
  0x1f83d9ab,
  0x5be0cd19,
);

/** Returns the 32-byte digest of a binary string. */
export function sha256(text: string): Uint8Array {
  const state = INITIAL_STATE.slice();
  const words = new Int32Array(BLOCK_BYTES);
  const paddedBytes = Math.ceil((text.length + TAIL_BYTES) / BLOCK_BYTES) * BLOCK_BYTES;
  for (let at = 0; at < paddedBytes; at += BLOCK_BYTES) {
    for (let i = 0; i < 16; i++) words[i] = wordAt(text, at + i * 4);
    if (at + BLOCK_BYTES === paddedBytes) {
      words[14] = Math.floor(text.length / 0x2000_0000);
      words[15] = text.length << 3;
    }
    compress(state, words);
  }
  const bytes = new Uint8Array(state.length * 4);
  for (let i = 0; i < bytes.length; i++) bytes[i] = state[i >> 2]! >>> (24 - (i & 3) * 8);
  return bytes;
}

function wordAt(text: string, at: number): number {
  let word = 0;
  for (let i = at; i < at + 4; i++) {
    const byte = i < text.length ? text.charCodeAt(i) : i === text.length ? 0x80 : 0;
    word = (word << 8) | byte;
  }
  return word;
}

function compress(state: Int32Array, words: Int32Array): void {
  for (let i = 16; i < 64; i++) {
    const early = words[i - 15]!;
    const late = words[i - 2]!;
    const s0 = rotateRight(early, 7) ^ rotateRight(early, 18) ^ (early >>> 3);
    const s1 = rotateRight(late, 17) ^ rotateRight(late, 19) ^ (late >>> 10);
    words[i] = words[i - 16]! + s0 + words[i - 7]! + s1;
  }
  let [a, b, c, d, e, f, g, h] = state as unknown as StateWords;
  for (let i = 0; i < 64; i++) {
    const s1 = rotateRight(e, 6) ^ rotateRight(e, 11) ^ rotateRight(e, 25);
    const choice = (e & f) ^ (~e & g);
    const first = (h + s1 + choice + ROUND_CONSTANTS[i]! + words[i]!) | 0;
    const s0 = rotateRight(a, 2) ^ rotateRight(a, 13) ^ rotateRight(a, 22);
    const majority = (a & b) ^ (a & c) ^ (b & c);
    h = g;
    g = f;
    f = e;
    e = (d + first) | 0;
    d = c;
    c = b;
    b = a;
    a = (first + s0 + majority) | 0;
  }
  for (const [i, word] of [a, b, c, d, e, f, g, h].entries()) state[i] = state[i]! + word;
}

type StateWords = [number, number, number, number, number, number, number, number];

function rotateRight(word: number, by: number): number {
  return (word >>> by) | (word << (32 - by));
}
