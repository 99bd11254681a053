/** The scores of a sorted set: their stored text, and keys that sort members by score. */
import { utf8Decode, utf8Encode } from "../../base/utf8.ts";
import { encodeNumber, parseNumber } from "../causality/counter.ts";

const INFINITY = /^[+-]?inf(?:inity)?$/i;
const INFINITY_BYTES_MAX = 9;
export const SCORE_KEY_BYTES = 8;
const scratch = new DataView(new ArrayBuffer(SCORE_KEY_BYTES));
const codes = Array.from({ length: SCORE_KEY_BYTES }, () => 0);

/** Parses a decimal number or an infinity. Returns undefined for any other text. */
export function parseScore(value: Uint8Array): number | undefined {
  return parseNumber(value) ?? parseInfinity(value);
}

export function parseInfinity(value: Uint8Array): number | undefined {
  if (value.length > INFINITY_BYTES_MAX) return undefined;
  const text = utf8Decode(value) ?? "";
  if (!INFINITY.test(text)) return undefined;
  return text.startsWith("-") ? -Infinity : Infinity;
}

/** Returns the score by which a stored value sorts. A value that is not a number sorts as 0. */
export function scoreOf(value: Uint8Array): number {
  return parseScore(value) ?? 0;
}

export function encodeScore(score: number): Uint8Array {
  return Number.isFinite(score) ? encodeNumber(score) : utf8Encode(score < 0 ? "-inf" : "inf");
}

/** Returns a binary string that sorts by score and then by `suffix`. */
export function scoreKey(score: number, suffix: string): string {
  // Adding zero turns -0 into 0.
  scratch.setFloat64(0, score + 0);
  for (let i = 0; i < SCORE_KEY_BYTES; i++) {
    codes[i] = scratch.getUint8(i) ^ (score < 0 ? 0xff : i === 0 ? 0x80 : 0);
  }
  // Unlike `+`, `join` returns a flat string, which takes half the memory.
  return [String.fromCharCode.apply(null, codes), suffix].join("");
}
