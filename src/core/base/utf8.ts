/**
 * Conversions between text, UTF-8 bytes and binary strings. In a binary string, each character is
 * one byte from 0 to 255.
 *
 *     text     "né"            a normal JavaScript string (UTF-16)
 *     bytes    6e c3 a9        the form that is sent and stored
 *     binary   "n\xc3\xa9"     the bytes as a string, so that a Map can compare them by content
 *
 * ASCII text is its own binary string, so typical keys need no conversion.
 *
 * A lone surrogate cannot be encoded in UTF-8 and becomes U+FFFD. `utf8Decode` rejects invalid
 * UTF-8. `fromBinary` replaces each maximal invalid subsequence with one U+FFFD, as the Unicode
 * standard recommends and browsers do.
 */
import { assert } from "./assert.ts";

const REPLACEMENT = 0xfffd;
/** Characters per call to `String.fromCharCode`. More could exceed an engine's argument limit. */
const CHUNK = 4096;

export function utf8Encode(text: string): Uint8Array {
  const bytes = new Uint8Array(utf8Length(text));
  if (bytes.length === text.length) {
    for (let index = 0; index < text.length; index++) bytes[index] = text.charCodeAt(index);
    return bytes;
  }
  let at = 0;
  for (let index = 0; index < text.length; index++) {
    const point = scalarAt(text, index);
    if (point < 0x80) {
      bytes[at++] = point;
    } else if (point < 0x800) {
      bytes[at++] = 0xc0 | (point >>> 6);
      bytes[at++] = 0x80 | (point & 0x3f);
    } else if (point < 0x10000) {
      bytes[at++] = 0xe0 | (point >>> 12);
      bytes[at++] = 0x80 | ((point >>> 6) & 0x3f);
      bytes[at++] = 0x80 | (point & 0x3f);
    } else {
      bytes[at++] = 0xf0 | (point >>> 18);
      bytes[at++] = 0x80 | ((point >>> 12) & 0x3f);
      bytes[at++] = 0x80 | ((point >>> 6) & 0x3f);
      bytes[at++] = 0x80 | (point & 0x3f);
      index++;
    }
  }
  return bytes;
}

/** Decodes bytes[start, end). Returns undefined if they are not valid UTF-8. */
export function utf8Decode(
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.length,
): string | undefined {
  assertRange(bytes, start, end);
  if (isAscii(bytes, start, end)) return bytesToBinary(bytes, start, end);
  return decode(bytes, start, end, "reject");
}

/** Returns the UTF-8 bytes of a text as a binary string. ASCII text is returned unchanged. */
export function toBinary(text: string): string {
  return NOT_ASCII.test(text) ? bytesToBinary(utf8Encode(text)) : text;
}

/** Decodes a binary string as UTF-8, replacing invalid sequences with U+FFFD. */
export function fromBinary(binary: string): string {
  if (!NOT_ASCII.test(binary)) return binary;
  const bytes = binaryToBytes(binary);
  return decode(bytes, 0, bytes.length, "replace")!;
}

export function bytesToBinary(bytes: Uint8Array, start = 0, end: number = bytes.length): string {
  assertRange(bytes, start, end);
  return stringOfUnits(bytes, start, end);
}

/** Every character must be 0 to 255. */
export function binaryToBytes(binary: string): Uint8Array {
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < binary.length; index++) {
    const unit = binary.charCodeAt(index);
    assert(unit <= 0xff, "a binary string must contain only characters 0 to 255");
    bytes[index] = unit;
  }
  return bytes;
}

const NOT_ASCII = /[^\x00-\x7f]/;

function isAscii(bytes: Uint8Array, start: number, end: number): boolean {
  for (let index = start; index < end; index++) {
    if (bytes[index]! >= 0x80) return false;
  }
  return true;
}

function utf8Length(text: string): number {
  let length = text.length;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit < 0x80) continue;
    if (unit < 0x800) {
      length += 1;
    } else {
      length += 2;
      // A surrogate pair takes four bytes: its two units plus the two just added. Skip the second
      // unit.
      if (scalarAt(text, index) > 0xffff) index++;
    }
  }
  return length;
}

/**
 * Returns the code point at this index, or U+FFFD for a lone surrogate. A result above 0xffff spans
 * two units.
 */
function scalarAt(text: string, index: number): number {
  const unit = text.charCodeAt(index);
  if (unit < 0xd800 || unit > 0xdfff) return unit;
  if (unit > 0xdbff || index + 1 === text.length) return REPLACEMENT;
  const low = text.charCodeAt(index + 1);
  if (low < 0xdc00 || low > 0xdfff) return REPLACEMENT;
  return 0x10000 + ((unit - 0xd800) << 10) + (low - 0xdc00);
}

/**
 * The first byte determines the sequence length and restricts the second byte. That rules out
 * overlong encodings, surrogates and code points above U+10FFFF:
 *
 *     c2..df  80..bf    e0     a0..bf 80..bf    f0     90..bf 80..bf 80..bf
 *                       e1-ec  80..bf 80..bf    f1-f3  80..bf 80..bf 80..bf
 *                       ed     80..9f 80..bf    f4     80..8f 80..bf 80..bf
 *                       ee-ef  80..bf 80..bf
 */
function decode(
  bytes: Uint8Array,
  start: number,
  end: number,
  invalid: "reject" | "replace",
): string | undefined {
  const units = new Uint16Array(end - start);
  let count = 0;
  let at = start;
  while (at < end) {
    const first = bytes[at++]!;
    if (first < 0x80) {
      units[count++] = first;
      continue;
    }
    let missing = first < 0xc2 || first > 0xf4 ? 0 : first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
    let point = missing === 0 ? REPLACEMENT : first & (0x3f >>> missing);
    let broken = missing === 0;
    let low = first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80;
    let high = first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf;
    for (; missing > 0; missing--) {
      const next = at < end ? bytes[at]! : 0;
      if (next < low || next > high) {
        broken = true;
        break;
      }
      point = (point << 6) | (next & 0x3f);
      low = 0x80;
      high = 0xbf;
      at++;
    }
    if (broken && invalid === "reject") return undefined;
    if (broken) point = REPLACEMENT;
    if (point > 0xffff) {
      units[count++] = 0xd7c0 + (point >>> 10);
      point = 0xdc00 | (point & 0x3ff);
    }
    units[count++] = point;
  }
  return stringOfUnits(units, 0, count);
}

/**
 * Builds the string in chunks. Appending single characters would create a rope, which a `Map` must
 * flatten before a lookup. The chunk is a plain array, which is faster to pass as arguments than a
 * typed array.
 */
function stringOfUnits(units: Uint8Array | Uint16Array, start: number, end: number): string {
  let text = "";
  for (let from = start; from < end; from += CHUNK) {
    const chunk = new Array<number>(Math.min(CHUNK, end - from));
    for (let index = 0; index < chunk.length; index++) chunk[index] = units[from + index]!;
    text += String.fromCharCode.apply(null, chunk);
  }
  return text;
}

function assertRange(bytes: Uint8Array, start: number, end: number): void {
  assert(
    start >= 0 && start <= end && end <= bytes.length,
    "the range must be inside the byte array",
  );
}
