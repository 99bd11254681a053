/** The text form of a tuple key in the CLI and over HTTP: `["ada",17,{"base64":"AP8="}]`. */
import { partFromJson, type PartJson, partToJson } from "../../net/auth/tuple-part-json.ts";
import { GrammeError } from "./gramme-error.ts";
import type { TupleKey } from "./user-key.ts";

export type TupleJson = readonly PartJson[];

export function tupleToJson(tuple: TupleKey): TupleJson {
  return tuple.map(partToJson);
}

/** Throws `INVALID_ARGUMENT` with `name` as its subject. */
export function parseTuple(text: string, name = "a tuple key"): TupleKey {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    throw invalid(`${name} must be a JSON array`);
  }
  return tupleFromJson(json, name);
}

export function tupleFromJson(json: unknown, name = "a tuple key"): TupleKey {
  if (!Array.isArray(json)) throw invalid(`${name} must be a JSON array`);
  return json.map((part: unknown, index) => {
    const parsed = partFromJson(part);
    if (parsed !== undefined) return parsed;
    throw invalid(`part ${index + 1} of ${name} must be a string, a number or padded base64`);
  });
}

/**
 * Parses the text form of a prefix. Text that starts with a bracket or a quotation mark is JSON: an
 * array for tuple keys, or a string for plain keys. Any other text is a prefix of plain keys.
 */
export function parsePrefix(text: string): string | TupleKey {
  if (!/^["[]/.test(text)) return text;
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    const remedy = 'Write ["ada"] for tuple keys, or "[a" for plain keys that start with [a';
    const problem = 'a prefix that starts with [ or " must be valid JSON';
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
  return typeof json === "string" ? json : tupleFromJson(json, "the prefix");
}

/** Parses the values that select entries of a secondary index. The query checks their types. */
export function parseIndexValues(text: string, name: string): readonly (string | number | null)[] {
  try {
    return JSON.parse(text) as [];
  } catch {
    const remedy = 'Write it like ["open",17]';
    throw new GrammeError("INVALID_ARGUMENT", `${name} must be a JSON array`, { remedy });
  }
}

function invalid(problem: string): GrammeError {
  const remedy = 'Write it like ["ada",17,{"base64":"AP8="}]';
  return new GrammeError("INVALID_ARGUMENT", problem, { remedy });
}
