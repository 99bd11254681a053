/**
 * Handles JSON as text. `JSON.parse` would round large numbers, and its result can take many times
 * the memory of its input, so stored values are only checked and then copied.
 */

/** Many parsers fail at about this depth, so a deeper value does not count as JSON. */
export const VALUE_DEPTH_MAX = 100;
/** The result of a scan that has found no valid JSON. */
export const INVALID = -1;

const SCALAR = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[\dA-Fa-f]{4})/y;
const [QUOTE, BACKSLASH, SPACE] = [0x22, 0x5c, 0x20];

/** Valid JSON, which `stringify` copies unchanged. */
export class RawJson {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Like `JSON.stringify`, for a document that may contain `RawJson`. */
export function stringify(document: unknown): string {
  if (document instanceof RawJson) return document.text;
  if (!hasRawJson(document)) return JSON.stringify(document);
  if (Array.isArray(document)) return `[${document.map(stringify).join()}]`;
  const fields = Object.entries(document as object).filter(([, value]) => value !== undefined);
  return `{${fields.map(([name, value]) => `${JSON.stringify(name)}:${stringify(value)}`).join()}}`;
}

function hasRawJson(document: unknown): boolean {
  if (typeof document !== "object" || document === null) return false;
  return document instanceof RawJson || Object.values(document).some(hasRawJson);
}

export function isJson(text: string): boolean {
  const end = endOfJson(text, skipSpace(text, 0));
  return end !== INVALID && skipSpace(text, end) === text.length;
}

/** Returns the position after the JSON value that begins at `start`, or `INVALID`. */
export function endOfJson(text: string, start: number, depthMax: number = VALUE_DEPTH_MAX): number {
  const first = text[start];
  if (first === '"') return endOfString(text, start);
  if (first === "[" || first === "{") return endOfContainer(text, start, depthMax);
  SCALAR.lastIndex = start;
  return SCALAR.test(text) ? SCALAR.lastIndex : INVALID;
}

/** Returns the JSON text of each field of an object, or undefined if `text` is not one. */
export function rawFields(text: string): Map<string, string> | undefined {
  const start = skipSpace(text, 0);
  if (text[start] !== "{") return undefined;
  const fields = new Map<string, string>();
  const end = endOfContainer(text, start, VALUE_DEPTH_MAX + 2, fields);
  return end !== INVALID && skipSpace(text, end) === text.length ? fields : undefined;
}

/** Decodes a valid JSON string. */
export function unquote(json: string): string {
  return json.includes("\\") ? (JSON.parse(json) as string) : json.slice(1, -1);
}

export function skipSpace(text: string, start: number): number {
  for (let at = start; ; at++) {
    const code = text.charCodeAt(at);
    if (code !== SPACE && code !== 0x0a && code !== 0x0d && code !== 0x09) return at;
  }
}

function endOfContainer(
  text: string,
  start: number,
  depthMax: number,
  fields?: Map<string, string>,
): number {
  if (depthMax === 0) return INVALID;
  const closing = text[start] === "{" ? "}" : "]";
  let at = skipSpace(text, start + 1);
  if (text[at] === closing) return at + 1;
  for (;;) {
    const nameStart = at;
    const nameEnd = closing === "}" ? endOfString(text, at) : at;
    if (nameEnd === INVALID) return INVALID;
    if (closing === "}") {
      at = skipSpace(text, nameEnd);
      if (text[at] !== ":") return INVALID;
      at = skipSpace(text, at + 1);
    }
    const end = endOfJson(text, at, depthMax - 1);
    if (end === INVALID) return INVALID;
    fields?.set(unquote(text.slice(nameStart, nameEnd)), text.slice(at, end));
    at = skipSpace(text, end);
    if (text[at] !== ",") return text[at] === closing ? at + 1 : INVALID;
    at = skipSpace(text, at + 1);
  }
}

function endOfString(text: string, start: number): number {
  if (text.charCodeAt(start) !== QUOTE) return INVALID;
  for (let at = start + 1; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) return at + 1;
    if (code < SPACE) return INVALID;
    if (code !== BACKSLASH) continue;
    ESCAPE.lastIndex = at;
    if (!ESCAPE.test(text)) return INVALID;
    at = ESCAPE.lastIndex - 1;
  }
  return INVALID;
}
