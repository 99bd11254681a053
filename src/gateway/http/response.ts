/** The response that a route handler returns, and helpers for JSON bodies. */
import { isUtf8 } from "node:buffer";
import { tupleToJson } from "../../client/request/tuple-json.ts";
import { isTupleKey, type UserKey } from "../../client/request/user-key.ts";
import { isJson, RawJson, stringify } from "./json-text.ts";
import type { KeyFields, TextOrBase64, TextOrBytes } from "./key-documents.ts";

export interface HttpResponse {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly type?: string;
  readonly body?: string | Uint8Array;
  /** A streamed body, used instead of `body`. */
  readonly chunks?: AsyncIterable<string>;
}

export const JSON_TYPE = "application/json";
export const BYTES_TYPE = "application/octet-stream";

export function jsonResponse(document: unknown, status = 200): HttpResponse {
  return { status, type: JSON_TYPE, body: `${stringify(document)}\n` };
}

function base64Of(value: Uint8Array): string {
  return Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64");
}

export function keyFields(key: UserKey): KeyFields {
  return isTupleKey(key) ? { tuple: tupleToJson(key) } : { key: textOrBytes(key) };
}

export function textOrBytes(value: string | Uint8Array): TextOrBytes {
  if (typeof value === "string") return value;
  return isUtf8(value) ? Buffer.from(value).toString("utf8") : { base64: base64Of(value) };
}

/**
 * Returns the one field that represents a value in a JSON document: `value` for JSON, `text` for
 * other UTF-8, and otherwise `base64`. JSON loses its line breaks, because documents are lines.
 */
export function valueFields(bytes: Uint8Array): { readonly value: RawJson } | TextOrBase64 {
  const fields = textOrBase64(bytes);
  if (!("text" in fields) || !isJson(fields.text)) return fields;
  return { value: new RawJson(fields.text.trim().replace(/[\n\r][\n\r\t ]*/g, "")) };
}

export function textOrBase64(bytes: Uint8Array): TextOrBase64 {
  const encoded = textOrBytes(bytes);
  return typeof encoded === "string" ? { text: encoded } : encoded;
}
