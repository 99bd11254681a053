/**
 * One key: bytes in, bytes out. Of several concurrent values a reader is told all, since none of
 * them may be lost; whoever does not care asks for the newest.
 */
import { errorDocument, HttpError } from "./http-error.ts";
import {
  IF_NONE_MATCH,
  BUCKET,
  bucketParam,
  parseCallOptions,
  READ_QUORUM,
  READ_PARAMETERS,
  parsePreconditions,
  responseHeaders,
  TTL,
  WRITE_PARAMETERS,
} from "./request-options.ts";
import { base64Of, BYTES_TYPE, jsonResponse, type HttpResponse } from "./response.ts";
import type { RouteRequest, BodySpec, RouteParameter, Route, RouteContext } from "./route.ts";

const PATH = "/v1/kv/{bucket}/{key}";
const KEY_PARAMETERS: readonly RouteParameter[] = [
  BUCKET,
  {
    name: "key",
    in: "path",
    valueType: "text",
    description: "Any bytes, percent-encoded, / as %2F: 1 to 4096 of them",
  },
];
const SIBLINGS: RouteParameter = {
  name: "siblings",
  in: "query",
  valueType: "text",
  allowedValues: ["all", "newest"],
  description: "Of several concurrent values: all of them (the default), or the newest alone",
};
const VALUE: BodySpec = { type: BYTES_TYPE, description: "The value" };
const SIBLING_VALUES: BodySpec = {
  type: "application/json",
  description:
    "Several concurrent values, newest first: put one with the Gramme-Context of this answer",
  schema: { type: "array", items: { type: "string", contentEncoding: "base64" } },
};

export const KV_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: PATH,
    auth: "token",
    name: "getValue",
    description: "Reads a value",
    parameters: [...KEY_PARAMETERS, SIBLINGS, ...READ_PARAMETERS],
    responses: { 200: VALUE, 300: SIBLING_VALUES, 404: "There is no value" },
    handle: get,
  },
  {
    method: "PUT",
    path: PATH,
    auth: "token",
    name: "putValue",
    description: "Stores a value",
    parameters: [...KEY_PARAMETERS, ...WRITE_PARAMETERS, IF_NONE_MATCH, TTL],
    requestBody: VALUE,
    responses: { 204: "It is held by as many owners as were asked for" },
    handle: put,
  },
  {
    method: "DELETE",
    path: PATH,
    auth: "token",
    name: "deleteValue",
    description: "Deletes a value",
    parameters: [...KEY_PARAMETERS, ...WRITE_PARAMETERS, ...READ_QUORUM],
    responses: { 204: "It is gone", 404: "There was nothing to delete" },
    handle: remove,
  },
];

async function get(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const { mode, options } = parseCallOptions(request);
  const found = await ctx
    .bucket(bucketParam(request), mode)
    .getSiblings(request.pathParams["key"]!, options);
  const headers = responseHeaders(mode, found);
  const { values } = found;
  const [newest] = values;
  if (newest === undefined) return notFound(headers);
  if (values.length === 1 || request.query["siblings"] === "newest") {
    return { status: 200, type: BYTES_TYPE, headers, body: newest };
  }
  return { ...jsonResponse(values.map(base64Of), 300), headers };
}

async function put(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const { mode, options } = parseCallOptions(request);
  const bucket = ctx.bucket(bucketParam(request), mode);
  const preconditions = parsePreconditions(request);
  const value = await request.body();
  const stored = await bucket.put(
    request.pathParams["key"]!,
    value,
    Object.assign(options, preconditions),
  );
  return { status: 204, headers: responseHeaders(mode, stored) };
}

async function remove(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const { mode, options } = parseCallOptions(request);
  const bucket = ctx.bucket(bucketParam(request), mode);
  const existed = await bucket.delete(request.pathParams["key"]!, {
    ...options,
    ...parsePreconditions(request),
  });
  return existed ? { status: 204 } : notFound({});
}

/** Also nothing has a context: a put with it leaves what somebody else puts meanwhile. */
function notFound(headers: Record<string, string>): HttpResponse {
  const problem = new HttpError("NOT_FOUND", "there is no value under this key", "Put one");
  return { ...jsonResponse({ error: errorDocument(problem) }, 404), headers };
}
