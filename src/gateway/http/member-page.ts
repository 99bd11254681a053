/** Describes a page of a collection as JSON, for the HTTP API and the CLI. */
import type { MemberPage } from "../../client/api/collections/collection-reader.ts";
import { textOrBytes, valueFields } from "./response.ts";

export function memberPageDocument({ type, size, items, rank, cursor }: MemberPage): object {
  const members = items.map(({ name, value, score }) => ({
    name: name && textOrBytes(name),
    ...(value && valueFields(value)),
    // JSON has no infinite numbers.
    score: score === undefined || Number.isFinite(score) ? score : String(score),
  }));
  return { type: type ?? null, size, members, rank, next: cursor ?? null };
}

/** Describes the result of a change to a collection. */
export function resultDocument(result: unknown): object {
  return { result: result instanceof Uint8Array ? valueFields(result) : (result ?? null) };
}
