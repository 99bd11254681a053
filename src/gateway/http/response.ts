/** What a route says, before it becomes bytes on a connection. */
import { isUtf8 } from "node:buffer";

export interface HttpResponse {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly type?: string;
  readonly body?: string | Uint8Array;
  /** In place of a body that is whole: pieces as they are found. */
  readonly chunks?: AsyncIterable<string>;
}

export const JSON_TYPE = "application/json";
export const BYTES_TYPE = "application/octet-stream";

export function jsonResponse(document: unknown, status = 200): HttpResponse {
  return { status, type: JSON_TYPE, body: `${JSON.stringify(document)}\n` };
}

/** Bytes inside a JSON document. */
export function base64Of(value: Uint8Array): string {
  return Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64");
}

/** In a JSON document, for values and keys alike: text where they are text, else their bytes. */
export type TextOrBytes = string | { readonly base64: string };

export function textOrBytes(value: string | Uint8Array): TextOrBytes {
  if (typeof value === "string") return value;
  return isUtf8(value) ? Buffer.from(value).toString("utf8") : { base64: base64Of(value) };
}
