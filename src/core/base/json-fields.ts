/**
 * Reads single fields from the UTF-8 text of a JSON object, for secondary indexes. Each write needs
 * a few fields of two values, and `JSON.parse` would decode and allocate all others too.
 *
 * A valid text gives the same values as `JSON.parse`. An invalid one is noticed only where it is
 * read, and then gives no object or null.
 */
import { toBinary, utf8Decode } from "./utf8.ts";

export type JsonScalar = string | number | boolean | null;

/** A view of the text, which is valid as long as its bytes are. */
export interface JsonObject {
  readonly bytes: Uint8Array;
  /** For each field, the offset of its name and then that of its value. */
  readonly fields: readonly number[];
  readonly end: number;
}

const SPACE = 0x20;
const QUOTE = 0x22;
const COMMA = 0x2c;
const ZERO = 0x30;
const COLON = 0x3a;
const OPENING_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSING_BRACKET = 0x5d;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;

/** Returns undefined unless the text is a JSON object. */
export function objectOf(bytes: Uint8Array): JsonObject | undefined {
  const object = objectAt(bytes, skipSpace(bytes, 0));
  return object && skipSpace(bytes, object.end) === bytes.length ? object : undefined;
}

/**
 * Returns the values at a path such as `items.sku`. A field that is an array stands for its
 * elements. An object, and an array within an array, count as null.
 */
export function valuesAt(root: JsonObject, path: string): JsonScalar[] {
  const values: JsonScalar[] = [];
  addValues(root, path, values);
  return values;
}

function addValues(object: JsonObject, path: string, values: JsonScalar[]): void {
  const { bytes } = object;
  const dot = path.indexOf(".");
  const start = findField(object, toBinary(dot < 0 ? path : path.slice(0, dot)));
  if (start < 0) return;
  for (const at of bytes[start] === OPENING_BRACKET ? elementsAt(bytes, start) : [start]) {
    const inner = dot < 0 ? undefined : objectAt(bytes, at);
    if (dot < 0) values.push(scalarAt(bytes, at));
    else if (inner !== undefined) addValues(inner, path.slice(dot + 1), values);
  }
}

function objectAt(bytes: Uint8Array, start: number): JsonObject | undefined {
  if (bytes[start] !== OPENING_BRACE) return undefined;
  const fields: number[] = [];
  let at = skipSpace(bytes, start + 1);
  while (bytes[at] === QUOTE) {
    const colon = skipSpace(bytes, endOf(bytes, at));
    if (bytes[colon] !== COLON) return undefined;
    const value = skipSpace(bytes, colon + 1);
    fields.push(at, value);
    at = skipSpace(bytes, endOf(bytes, value));
    if (bytes[at] !== COMMA) break;
    at = skipSpace(bytes, at + 1);
  }
  return bytes[at] === CLOSING_BRACE ? { bytes, fields, end: at + 1 } : undefined;
}

function elementsAt(bytes: Uint8Array, start: number): number[] {
  const elements: number[] = [];
  let at = skipSpace(bytes, start + 1);
  while (bytes[at] !== CLOSING_BRACKET) {
    elements.push(at);
    at = skipSpace(bytes, endOf(bytes, at));
    if (bytes[at] !== COMMA) break;
    at = skipSpace(bytes, at + 1);
  }
  return elements;
}

/** Returns the offset of the value, or -1. Of fields with the same name, the last one counts. */
function findField({ bytes, fields }: JsonObject, binaryName: string): number {
  for (let field = fields.length - 2; field >= 0; field -= 2) {
    if (hasName(bytes, fields[field]!, binaryName)) return fields[field + 1]!;
  }
  return -1;
}

function hasName(bytes: Uint8Array, start: number, binaryName: string): boolean {
  for (let length = 0; ; length++) {
    const byte = bytes[start + 1 + length];
    if (byte === QUOTE) return length === binaryName.length;
    if (byte === BACKSLASH) return toBinary(String(scalarAt(bytes, start))) === binaryName;
    if (byte !== binaryName.charCodeAt(length)) return false;
  }
}

function scalarAt(bytes: Uint8Array, start: number): JsonScalar {
  const first = bytes[start];
  if (first === OPENING_BRACE || first === OPENING_BRACKET) return null;
  const end = endOf(bytes, start);
  const integer = integerAt(bytes, start, end);
  if (integer >= 0) return integer;
  const text = utf8Decode(bytes, start, end) ?? "";
  if (first === QUOTE && text !== "" && !text.includes("\\")) return text.slice(1, -1);
  try {
    return JSON.parse(text) as JsonScalar;
  } catch {
    return null;
  }
}

/** Returns -1 unless the text is only digits, and has an exact value. */
function integerAt(bytes: Uint8Array, start: number, end: number): number {
  let integer = 0;
  for (let at = start; at < end; at++) {
    const digit = bytes[at]! - ZERO;
    if (digit < 0 || digit > 9) return -1;
    integer = 10 * integer + digit;
  }
  return start < end && integer <= Number.MAX_SAFE_INTEGER ? integer : -1;
}

/** Returns the offset after the value that starts here. */
function endOf(bytes: Uint8Array, start: number): number {
  const { length } = bytes;
  for (let at = start, depth = 0; at < length; at++) {
    const byte = bytes[at]!;
    if (byte === QUOTE) {
      for (at++; at < length && bytes[at] !== QUOTE; at++) if (bytes[at] === BACKSLASH) at++;
      if (depth === 0) return Math.min(at + 1, length);
    } else if (byte === OPENING_BRACE || byte === OPENING_BRACKET) depth++;
    else if (byte === CLOSING_BRACE || byte === CLOSING_BRACKET) {
      if (depth <= 1) return at + depth;
      depth--;
    } else if (depth === 0 && (byte === COMMA || byte <= SPACE)) return at;
  }
  return length;
}

function skipSpace(bytes: Uint8Array, start: number): number {
  let at = start;
  while (at < bytes.length && bytes[at]! <= SPACE) at++;
  return at;
}
