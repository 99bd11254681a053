/** The text form of a tuple key in the CLI and over HTTP: `["ada",17,{"base64":"AP8="}]`. */
import { GrammeError } from "./gramme-error.ts";
import type { TupleKey } from "./user-key.ts";

export type TupleJson = readonly (string | number | { readonly base64: string })[];

export function tupleToJson(tuple: TupleKey): TupleJson {
  return tuple.map((part) => {
    return part instanceof Uint8Array ? { base64: Buffer.from(part).toString("base64") } : part;
  });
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
    if (typeof part === "string" || typeof part === "number") return part;
    const { base64, ...others } = Object(part) as Record<string, unknown>;
    if (typeof base64 === "string" && Object.keys(others).length === 0) {
      const bytes = Buffer.from(base64, "base64");
      if (bytes.toString("base64") === base64) return new Uint8Array(bytes);
    }
    throw invalid(`part ${index + 1} of ${name} must be a string, a number or padded base64`);
  });
}

function invalid(problem: string): GrammeError {
  const hint = 'Write it like ["ada",17,{"base64":"AP8="}]';
  return new GrammeError("INVALID_ARGUMENT", problem, { hint });
}
