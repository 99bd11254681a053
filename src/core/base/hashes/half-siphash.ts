/**
 * HalfSipHash-1-3, a keyed 32-bit hash for tables with untrusted keys. Without the secret, an
 * attacker cannot choose keys that collide.
 *
 *     message words:  4 characters, little-endian; the last has 0-3 of them and the length on top
 *     each word:      v3 ^= m, one round, v0 ^= m
 *     finalization:   v2 ^= 0xff, three rounds, v1 ^ v3
 *
 * The input is a binary string with one character per byte. The result is signed, because tables
 * mask it anyway.
 */
export interface HashSecret {
  readonly high: number;
  readonly low: number;
}

const FINAL_ROUNDS = 3;

/** Hashes the text from `start` to its end. */
export function halfSipHash(secret: HashSecret, text: string, start = 0): number {
  let v0 = secret.low;
  let v1 = secret.high;
  let v2 = secret.low ^ 0x6c796765;
  let v3 = secret.high ^ 0x74656462;
  const length = text.length - start;
  const wholeEnd = start + (length & ~3);
  // All rounds run in one loop, so that the state stays in registers.
  for (let at = start; at <= wholeEnd + 4 * FINAL_ROUNDS; at += 4) {
    const word =
      at < wholeEnd ? wordAt(text, at) : at === wholeEnd ? lastWord(text, at, length) : 0;
    if (at === wholeEnd + 4) v2 ^= 0xff;
    v3 ^= word;
    v0 = (v0 + v1) | 0;
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
    v0 = (v0 << 16) | (v0 >>> 16);
    v2 = (v2 + v3) | 0;
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
    v0 = (v0 + v3) | 0;
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
    v2 = (v2 + v1) | 0;
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
    v2 = (v2 << 16) | (v2 >>> 16);
    v0 ^= word;
  }
  return v1 ^ v3;
}

function wordAt(text: string, at: number): number {
  return (
    text.charCodeAt(at) |
    (text.charCodeAt(at + 1) << 8) |
    (text.charCodeAt(at + 2) << 16) |
    (text.charCodeAt(at + 3) << 24)
  );
}

function lastWord(text: string, at: number, length: number): number {
  let word = length << 24;
  for (let i = at; i < text.length; i++) word |= text.charCodeAt(i) << (8 * (i - at));
  return word;
}
