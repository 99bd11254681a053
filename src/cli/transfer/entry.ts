/**
 * Converts between the rows of a file and the entries of a bucket. A row is either an entry in the
 * format of an HTTP listing, or, with `--key`, a record that is stored whole.
 *
 *     {"tuple":["ada",17],"value":{"total":3},"expiresAt":1767225600000}
 *     {"key":"tags","set":["new","red"]}
 *     {"customer":"ada","id":17,"total":3}
 *
 * Values stay JSON text throughout, so that numbers keep their digits.
 */
import type { CollectionType } from "../../client/api/collections/collection-reader.ts";
import { LONE_SURROGATE } from "../../client/request/codec.ts";
import { tupleFromJson } from "../../client/request/tuple-json.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import type { Part } from "../../core/model/crdt/part.ts";
import { isJson, unquote } from "../../gateway/http/json-text.ts";
import { keyFields, textOrBase64 } from "../../gateway/http/response.ts";
import { memberParts } from "./members.ts";

export interface Entry {
  readonly key: UserKey;
  /** Undefined for a plain value. */
  readonly type?: "counter" | CollectionType | undefined;
  /** The stored bytes, the total of a counter, or a JSON array of members. */
  readonly value: Uint8Array;
  /** The number of members in the earlier entries of a large collection. */
  readonly offset?: number | undefined;
  /** Unix milliseconds. */
  readonly expiresAt?: number | undefined;
}

/** The JSON text of each field of an object, by name. */
export type Fields = ReadonlyMap<string, string>;

/** The reason why one row is left out. The other rows are not affected. */
export class RowError extends Error {
  override readonly name = "RowError";
}

/** The length of the longest row. It bounds the memory that a file without line breaks takes. */
export const ROW_LENGTH_MAX: number = 128 * 2 ** 20;
const TYPES = ["counter", "set", "map", "sorted-set", "list", "stream"] as const;
/** An entry has exactly one of these. */
export const CONTENT_FIELDS: readonly string[] = ["value", "text", "base64", ...TYPES];
export const ENTRY_FIELDS: readonly string[] = [
  "key",
  "tuple",
  ...CONTENT_FIELDS,
  "offset",
  "expiresAt",
];

export function objectText(fields: Fields): string {
  return `{${Array.from(fields, ([name, json]) => `${JSON.stringify(name)}:${json}`).join()}}`;
}

/** JSON with line breaks or surrounding space becomes `text`, so that no byte is lost. */
export function fieldsOfEntry({ key, type, value, offset = 0, expiresAt }: Entry): Fields {
  const stored = textOrBase64(value);
  const fields = new Map<string, string>();
  const add = (document: object): void => {
    for (const [name, each] of Object.entries(document)) fields.set(name, JSON.stringify(each));
  };
  add(keyFields(key));
  if ("text" in stored && isOneLineOfJson(stored.text)) fields.set(type ?? "value", stored.text);
  else add(stored);
  if (offset > 0) add({ offset });
  if (expiresAt !== undefined) add({ expiresAt });
  return fields;
}

function isOneLineOfJson(text: string): boolean {
  return isJson(text) && text === text.trim() && !/[\n\r]/.test(text);
}

export function entryOfFields(fields: Fields): Entry {
  for (const name of fields.keys()) {
    if (ENTRY_FIELDS.includes(name)) continue;
    const field = JSON.stringify(name.slice(0, 40));
    throw new RowError(`unknown field ${field}; to import records, name their key with --key`);
  }
  const [keyName, key] = oneOf(fields, ["key", "tuple"]);
  const [valueName, value] = oneOf(fields, CONTENT_FIELDS);
  const type = TYPES.find((each) => each === valueName);
  const offset = Number(fields.get("offset") ?? 0);
  const isCollection = type !== undefined && type !== "counter";
  if (offset !== 0 && !(isCollection && Number.isSafeInteger(offset) && offset > 0)) {
    throw new RowError("offset must be the number of earlier members of a collection");
  }
  const expiresAt = fields.has("expiresAt") ? Number(fields.get("expiresAt")) : undefined;
  if (expiresAt !== undefined && !Number.isSafeInteger(expiresAt)) {
    throw new RowError("expiresAt must be a time in Unix milliseconds");
  }
  return {
    key: keyName === "tuple" ? tupleFromJson(JSON.parse(key), "tuple") : plainKeyOf(key),
    type,
    offset,
    value: valueName === (type ?? "value") ? Buffer.from(value) : bytesOf(valueName, value),
    expiresAt,
  };
}

/** Returns the parts in the value of a collection's entry. */
export function partsOfEntry(type: CollectionType, value: Uint8Array): readonly Part[] {
  const parts = memberParts(type, JSON.parse(Buffer.from(value).toString()));
  if (parts !== undefined) return parts;
  throw new RowError(`${type} must be an array of members, in the form that an export has`);
}

/** One field makes a plain key, and several make a tuple key. */
export function keyOfRecord(fields: Fields, names: readonly string[]): UserKey {
  const parts = names.map((name) => {
    const json = fields.get(name);
    if (json === undefined) throw new RowError(`the key field ${name} is missing`);
    if (json.startsWith('"')) return unquote(json);
    if (!isNumber(json)) throw new RowError(`the key field ${name} must be a string or a number`);
    if (names.length === 1) return json;
    if (Math.abs(Number(json)) <= Number.MAX_SAFE_INTEGER) return Number(json);
    throw new RowError(`the key field ${name} is too large for a tuple; write it as a string`);
  });
  return parts.length === 1 ? (parts[0] as string) : parts;
}

/** `json` must be valid JSON. */
export function isNumber(json: string): boolean {
  return /^[-\d]/.test(json);
}

function oneOf(fields: Fields, names: readonly string[]): [name: string, json: string] {
  const [name, other] = names.filter((each) => fields.has(each));
  if (name !== undefined && other === undefined) return [name, fields.get(name)!];
  throw new RowError(`an entry needs exactly one of the fields ${names.join(", ")}`);
}

function plainKeyOf(json: string): UserKey {
  if (json.startsWith('"')) return unquote(json);
  const { base64, ...others } = Object(JSON.parse(json)) as Record<string, unknown>;
  if (base64 !== undefined && Object.keys(others).length === 0) {
    return bytesOf("base64", JSON.stringify(base64));
  }
  throw new RowError('key must be a string or {"base64":"…"}');
}

function bytesOf(name: string, json: string): Uint8Array {
  if (!json.startsWith('"')) throw new RowError(`${name} must be a string`);
  const text = unquote(json);
  if (name === "text") {
    if (LONE_SURROGATE.test(text)) throw new RowError("text has a lone surrogate");
    return Buffer.from(text);
  }
  const bytes = Buffer.from(text, "base64");
  if (bytes.toString("base64") !== text) throw new RowError("base64 must be padded base64");
  return new Uint8Array(bytes);
}
