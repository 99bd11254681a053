/**
 * One key: bytes in, bytes out. Of several concurrent values a reader is told all, since none of
 * them may be lost; whoever does not care asks for the newest.
 */
import { base64Of, BYTES_TYPE, jsonAnswer, type Answer } from "./answer.ts";
import {
  ABSENT,
  BUCKET,
  bucketIn,
  callTerms,
  READ,
  READING,
  seenTerms,
  toldTerms,
  TTL,
  WRITING,
} from "./call-terms.ts";
import { errorDocument, Problem } from "./problem.ts";
import type { Ask, Body, Parameter, Route } from "./route.ts";
import type { Visit } from "./visit.ts";

const PATH = "/v1/kv/{bucket}/{key}";
const PLACE: readonly Parameter[] = [
  BUCKET,
  {
    name: "key",
    in: "path",
    reading: "text",
    meaning: "Any bytes, percent-encoded, / as %2F: 1 to 4096 of them",
  },
];
const SIBLINGS: Parameter = {
  name: "siblings",
  in: "query",
  reading: "text",
  words: ["all", "newest"],
  meaning: "Of several concurrent values: all of them (the default), or the newest alone",
};
const VALUE: Body = { type: BYTES_TYPE, meaning: "The value" };
const SEVERAL: Body = {
  type: "application/json",
  meaning:
    "Several concurrent values, newest first: put one with the Gramme-Context of this answer",
  schema: { type: "array", items: { type: "string", contentEncoding: "base64" } },
};

export const KV_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: PATH,
    needs: "token",
    name: "getValue",
    meaning: "Reads a value",
    parameters: [...PLACE, SIBLINGS, ...READING],
    answers: { 200: VALUE, 300: SEVERAL, 404: "There is no value" },
    handle: get,
  },
  {
    method: "PUT",
    path: PATH,
    needs: "token",
    name: "putValue",
    meaning: "Stores a value",
    parameters: [...PLACE, ...WRITING, ABSENT, TTL],
    takes: VALUE,
    answers: { 204: "It is held by as many owners as were asked for" },
    handle: put,
  },
  {
    method: "DELETE",
    path: PATH,
    needs: "token",
    name: "deleteValue",
    meaning: "Deletes a value",
    parameters: [...PLACE, ...WRITING, ...READ],
    answers: { 204: "It is gone", 404: "There was nothing to delete" },
    handle: remove,
  },
];

async function get(ask: Ask, visit: Visit): Promise<Answer> {
  const { mode, options } = callTerms(ask);
  const found = await visit.bucket(bucketIn(ask), mode).getSiblings(ask.parts["key"]!, options);
  const headers = toldTerms(mode, found);
  const { values } = found;
  const [newest] = values;
  if (newest === undefined) return absent(headers);
  if (values.length === 1 || ask.query["siblings"] === "newest") {
    return { status: 200, type: BYTES_TYPE, headers, body: newest };
  }
  return { ...jsonAnswer(values.map(base64Of), 300), headers };
}

async function put(ask: Ask, visit: Visit): Promise<Answer> {
  const { mode, options } = callTerms(ask);
  const bucket = visit.bucket(bucketIn(ask), mode);
  const seen = seenTerms(ask);
  const value = await ask.body();
  const stored = await bucket.put(ask.parts["key"]!, value, Object.assign(options, seen));
  return { status: 204, headers: toldTerms(mode, stored) };
}

async function remove(ask: Ask, visit: Visit): Promise<Answer> {
  const { mode, options } = callTerms(ask);
  const bucket = visit.bucket(bucketIn(ask), mode);
  const existed = await bucket.delete(ask.parts["key"]!, { ...options, ...seenTerms(ask) });
  return existed ? { status: 204 } : absent({});
}

/** Also nothing has a context: a put with it leaves what somebody else puts meanwhile. */
function absent(headers: Record<string, string>): Answer {
  const problem = new Problem("NOT_FOUND", "there is no value under this key", "Put one");
  return { ...jsonAnswer({ error: errorDocument(problem) }, 404), headers };
}
