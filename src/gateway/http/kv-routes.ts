/** The routes for a single key. Values are raw bytes. */
import { errorDocument, HttpError } from "./http-error.ts";
import {
  IF_NONE_MATCH,
  KEY_PARAMETERS,
  bucketParam,
  keyParam,
  parseCallOptions,
  READ_QUORUM,
  READ_PARAMETERS,
  parsePreconditions,
  RESPONSE_HEADERS,
  responseHeaders,
  TTL,
  WRITE_PARAMETERS,
} from "./request-options.ts";
import { BYTES_TYPE, jsonResponse, type HttpResponse, valueFields } from "./response.ts";
import { list, component } from "./response-schemas.ts";
import type { RouteRequest, BodySpec, RouteParameter, Route, RouteContext } from "./route.ts";

const PATH = "/v1/kv/{bucket}/{key}";
const SIBLINGS: RouteParameter = {
  name: "siblings",
  in: "query",
  valueType: "text",
  allowedValues: ["all", "newest"],
  description: "Whether to return all siblings or only the newest (default: by the conflict rule)",
};
const CONFLICT = "The condition has failed, and ETag has the current version";
const VALUE: BodySpec = { type: BYTES_TYPE, description: "The value" };
const SIBLING_VALUES: BodySpec = {
  type: "application/json",
  description:
    "Siblings, newest first; to resolve them, put a value with this response's Gramme-Context",
  schema: list(component("Value")),
};

export const KV_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: PATH,
    auth: "token",
    name: "getValue",
    description: "Reads a value",
    parameters: [...KEY_PARAMETERS, SIBLINGS, ...READ_PARAMETERS],
    responses: {
      200: VALUE,
      300: SIBLING_VALUES,
      404: "The key has no value",
      409: "The key holds a collection, which /v1/inspect returns",
    },
    responseHeaders: RESPONSE_HEADERS,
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
    responses: { 204: "The requested number of replicas stored the value", 412: CONFLICT },
    responseHeaders: RESPONSE_HEADERS,
    handle: put,
  },
  {
    method: "DELETE",
    path: PATH,
    auth: "token",
    name: "deleteValue",
    description: "Deletes a value",
    parameters: [...KEY_PARAMETERS, ...WRITE_PARAMETERS, ...READ_QUORUM],
    responses: { 204: "The value was deleted", 404: "The key had no value", 412: CONFLICT },
    handle: remove,
  },
];

async function get(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const options = parseCallOptions(request);
  const bucket = ctx.bucket(bucketParam(request));
  const found = await bucket.getSiblings(keyParam(request), options);
  const headers = responseHeaders(found);
  const { values } = found;
  const [newest] = values;
  if (newest === undefined) return notFound(headers);
  const { siblings = ctx.rules(bucket.name).keepsSiblings ? "all" : "newest" } = request.query;
  if (values.length === 1 || siblings === "newest") {
    return { status: 200, type: BYTES_TYPE, headers, body: newest };
  }
  return { ...jsonResponse(values.map(valueFields), 300), headers };
}

async function put(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const options = parseCallOptions(request);
  const bucket = ctx.bucket(bucketParam(request));
  const preconditions = parsePreconditions(request);
  const value = await request.body();
  const stored = await bucket.put(keyParam(request), value, Object.assign(options, preconditions));
  return { status: 204, headers: responseHeaders(stored) };
}

async function remove(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const options = parseCallOptions(request);
  const bucket = ctx.bucket(bucketParam(request));
  const existed = await bucket.delete(keyParam(request), {
    ...options,
    ...parsePreconditions(request),
  });
  return existed ? { status: 204 } : notFound({});
}

/** A 404 from a read also has a context. A put with it preserves any concurrent write. */
function notFound(headers: Record<string, string>): HttpResponse {
  const problem = new HttpError(
    "NOT_FOUND",
    "the key has no value",
    "Check the bucket and key, or store a value with PUT",
  );
  return { ...jsonResponse({ error: errorDocument(problem) }, 404), headers };
}
