/**
 * MurmurHash3 (x86, 32-bit), a fast, well-mixed hash for tables, tokens and fingerprints.
 *
 * It is not collision resistant. Use SipHash with a secret key if the input is untrusted and
 * collisions would cause harm. For 64 bits, use `hash64`.
 *
 * A `Uint8Array` range and a binary string (one character per byte) with the same bytes have the
 * same hash, which matches other implementations of the algorithm.
 */

/** Returns the unsigned 32-bit hash of a binary string, whose characters must be 0 to 255. */
export function hash32OfString(text: string, seed: number): number {
  const length = text.length;
  const wholeEnd = length & ~3;
  let hash = seed | 0;
  for (let position = 0; position < wholeEnd; position += 4) {
    const word =
      text.charCodeAt(position) |
      (text.charCodeAt(position + 1) << 8) |
      (text.charCodeAt(position + 2) << 16) |
      (text.charCodeAt(position + 3) << 24);
    hash = absorb(hash, word);
  }
  let tail = 0;
  for (let position = length - 1; position >= wholeEnd; position--) {
    tail = (tail << 8) | text.charCodeAt(position);
  }
  return finish(hash, tail, length);
}

/** Returns the unsigned 32-bit hash of bytes[start, end). */
export function hash32(bytes: Uint8Array, start: number, end: number, seed: number): number {
  const length = end - start;
  const wholeEnd = start + (length & ~3);
  let hash = seed | 0;
  for (let position = start; position < wholeEnd; position += 4) {
    hash = absorb(hash, wordAt(bytes, position));
  }
  return finish(hash, tailOf(bytes, wholeEnd, end), length);
}

/** Returns `hash32` for two seeds, in one pass over the bytes. It can reuse a `result`. */
export function hash64(
  bytes: Uint8Array,
  start: number,
  end: number,
  seeds: { readonly high: number; readonly low: number },
  result: { high: number; low: number } = { high: 0, low: 0 },
): { readonly high: number; readonly low: number } {
  const length = end - start;
  const wholeEnd = start + (length & ~3);
  let high = seeds.high | 0;
  let low = seeds.low | 0;
  for (let position = start; position < wholeEnd; position += 4) {
    const word = wordAt(bytes, position);
    high = absorb(high, word);
    low = absorb(low, word);
  }
  const tail = tailOf(bytes, wholeEnd, end);
  result.high = finish(high, tail, length);
  result.low = finish(low, tail, length);
  return result;
}

/** Returns `hash32` of 32-bit words, as if they were stored in little-endian order. */
export function hash32OfWords(words: readonly number[], seed: number): number {
  let hash = seed | 0;
  for (const word of words) hash = absorb(hash, word);
  return finish(hash, 0, 4 * words.length);
}

function wordAt(bytes: Uint8Array, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
}

function tailOf(bytes: Uint8Array, start: number, end: number): number {
  let tail = 0;
  for (let position = end - 1; position >= start; position--) tail = (tail << 8) | bytes[position]!;
  return tail;
}

function absorb(hash: number, word: number): number {
  const mixed = hash ^ scramble(word);
  return (Math.imul((mixed << 13) | (mixed >>> 19), 5) + 0xe6546b64) | 0;
}

/**
 * Mixes in the trailing bytes without a full round, and the length so that trailing zeros affect
 * the hash.
 */
function finish(hash: number, tail: number, length: number): number {
  let mixed = hash ^ scramble(tail) ^ length;
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}

function scramble(word: number): number {
  const mixed = Math.imul(word, 0xcc9e2d51);
  return Math.imul((mixed << 15) | (mixed >>> 17), 0x1b873593);
}
