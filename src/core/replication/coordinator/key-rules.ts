/** The operations that each kind of key allows. */
import { kindOf } from "../../model/ring/key.ts";
import { type Failed, failed } from "../../protocol/outcomes.ts";
import { decodeRangeQuery } from "../../protocol/range.ts";
import type { ClientRequest } from "../../protocol/requests.ts";

export function checkKeyKind(request: ClientRequest): Failed | undefined {
  const problem = problemOf(request);
  return problem === undefined ? undefined : failed("INVALID_REQUEST", problem);
}

function problemOf({ operation, key, value, session }: ClientRequest): string | undefined {
  const kind = kindOf(key);
  if (kind === "chunk") return "the key is a chunk of a collection; use the collection's key";
  if (operation !== "range") return undefined;
  if (kind !== "tuple") return "a range needs a tuple as its prefix";
  if (session) return "a range does not support session; use quorum reads and writes";
  return decodeRangeQuery(value) === undefined ? "the range cannot be decoded" : undefined;
}
