/** The JSON form of one part of a tuple key: `"ada"`, `17` or `{"base64":"AP8="}`. */
import type { TuplePart } from "../../core/model/keys/tuple.ts";

export type PartJson = string | number | { readonly base64: string };

export function partToJson(part: TuplePart): PartJson {
  return part instanceof Uint8Array ? { base64: Buffer.from(part).toString("base64") } : part;
}

/** Returns undefined if the value is not the JSON form of a part. */
export function partFromJson(json: unknown): TuplePart | undefined {
  if (typeof json === "string" || typeof json === "number") return json;
  const { base64, ...others } = Object(json) as Record<string, unknown>;
  if (typeof base64 !== "string" || Object.keys(others).length > 0) return undefined;
  const bytes = Buffer.from(base64, "base64");
  return bytes.toString("base64") === base64 ? new Uint8Array(bytes) : undefined;
}
