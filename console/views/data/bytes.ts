/** Converts keys and values, which are arbitrary bytes, to and from text. */
import type { KeyFields, TextOrBase64, TextOrBytes } from "#src/gateway/http/key-documents.ts";

export type Bytes = Uint8Array<ArrayBuffer>;

const ENCODER = new TextEncoder();
/**
 * Invisible characters, spaces at either end, a backslash that looks like an escape, and the
 * bracket with which the name of a tuple key starts.
 */
const AMBIGUOUS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|^[ []| $|\\(?=x[\da-f]{2})/gu;
const AMBIGUOUS_BYTE = /[^ -~]|^[ []| $|\\(?=x[\da-f]{2})/g;

export function bytesOf(encoded: TextOrBytes): Bytes {
  if (typeof encoded === "string") return ENCODER.encode(encoded);
  return Uint8Array.from(atob(encoded.base64), (char) => char.charCodeAt(0));
}

/** Returns the exact bytes of an inspected value, or of its beginning. */
export function storedOf(shown: TextOrBase64): TextOrBytes {
  return "text" in shown ? shown.text : { base64: shown.base64 };
}

/** Returns text that identifies a key, with `\xff` for each byte that would be unreadable. */
export function escapeKey(key: TextOrBytes): string {
  if (typeof key === "string") {
    return key.replace(AMBIGUOUS, (char) => Array.from(bytesOf(char), escapeByte).join(""));
  }
  return atob(key.base64).replace(AMBIGUOUS_BYTE, (char) => escapeByte(char.charCodeAt(0)));
}

/** Returns the name of a listed key. A tuple key is written as a JSON array. */
export function nameOf(key: KeyFields): string {
  return "tuple" in key ? JSON.stringify(key.tuple) : escapeKey(key.key);
}

/** Returns the text of each part. A plain key has one. */
export function partsOf(key: KeyFields): readonly string[] {
  const parts = "tuple" in key ? key.tuple : [key.key];
  return parts.map((part) => (typeof part === "number" ? `${part}` : escapeKey(part) || '""'));
}

export function isTupleName(name: string): boolean {
  return name.startsWith("[");
}

/** Returns the text that grants are compared with, which for a tuple key is compact JSON. */
export function grantSubjectOf(name: string): string {
  if (!isTupleName(name)) return new TextDecoder().decode(unescapeKey(name));
  try {
    return JSON.stringify(JSON.parse(name));
  } catch {
    // The request for this name reports the syntax error.
    return "";
  }
}

export function unescapeKey(text: string): Bytes {
  const parts = text.split(/\\x([\da-f]{2})/).map((part, at) => {
    return at % 2 === 0 ? [...bytesOf(part)] : [Number.parseInt(part, 16)];
  });
  return Uint8Array.from(parts.flat());
}

export function base64Url(bytes: Bytes): string {
  const base64 = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  return base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** Whether a text field preserves the value. It would change carriage returns, for example. */
export function isPlainText(value: TextOrBytes): value is string {
  return typeof value === "string" && !/[^\P{Cc}\n\t]/u.test(value);
}

export function toHex(bytes: Bytes): string {
  const digits = Array.from(bytes, (byte, at) => (at % 16 === 0 ? "\n" : " ") + hexOf(byte));
  return digits.join("").slice(1);
}

export function fromHex(text: string): Bytes {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 === 1 || /[^\da-f]/i.test(digits)) {
    throw new Error("the value must consist of pairs of hex digits, such as 00 ff");
  }
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

function escapeByte(byte: number): string {
  return `\\x${hexOf(byte)}`;
}

function hexOf(byte: number): string {
  return byte.toString(16).padStart(2, "0");
}
