/**
 * The encoding of one part of a tuple key: a type byte and a value.
 *
 *     01 number    IEEE 754, big-endian, with the sign bit flipped, or all bits if it is negative
 *     02 string    UTF-8, then 00. The bytes 00 and 01 are written as 01 01 and 01 02.
 *     03 bytes     like a string
 *
 * Byte order is therefore value order, with numbers before strings before bytes.
 */
import { bytesToBinary } from "../../base/utf8.ts";

export const NUMBER = "\x01";
export const STRING = "\x02";
export const BYTES = "\x03";
const END = "\x00";
const NUMBER_BYTES = 8;
const NEEDS_ESCAPE = /[\x00\x01]/g;
const ESCAPED = /\x01(.?)/gs;

const numberBytes = new Uint8Array(NUMBER_BYTES);
const numberView = new DataView(numberBytes.buffer);

/** Encodes a part from its type and its text. See `partTextAt`. */
export function encodePartText(type: string, text: string): string {
  if (type === NUMBER) return encodeNumberPart(Number(text));
  return (
    type + text.replace(NEEDS_ESCAPE, (byte) => (byte === END ? "\x01\x01" : "\x01\x02")) + END
  );
}

/** Returns the index after the part that starts at `at`. A truncated part ends after the key. */
export function partEnd(key: string, at: number): number {
  if (key[at] === NUMBER) return at + 1 + NUMBER_BYTES;
  const end = key.indexOf(END, at + 1);
  return (end < 0 ? key.length : end) + 1;
}

/** Returns the bytes of a part as a binary string, or the decimal text of a number. */
export function partTextAt(key: string, at: number): string {
  if (key[at] === NUMBER) return String(numberPartAt(key, at));
  const text = key.slice(at + 1, partEnd(key, at) - 1);
  if (!text.includes("\x01")) return text;
  return text.replace(ESCAPED, (_, next) => (next === "\x01" ? END : "\x01"));
}

export function encodeNumberPart(value: number): string {
  // Adding zero turns -0 into 0.
  numberView.setFloat64(0, value + 0);
  flipBits(value < 0);
  return NUMBER + bytesToBinary(numberBytes);
}

export function numberPartAt(key: string, at: number): number {
  for (let index = 0; index < NUMBER_BYTES; index++) {
    numberBytes[index] = key.charCodeAt(at + 1 + index);
  }
  flipBits(numberBytes[0]! < 0x80);
  return numberView.getFloat64(0);
}

function flipBits(isNegative: boolean): void {
  if (!isNegative) numberBytes[0]! ^= 0x80;
  else for (let index = 0; index < NUMBER_BYTES; index++) numberBytes[index]! ^= 0xff;
}
