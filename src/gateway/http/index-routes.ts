/** The routes that query a secondary index. */
import type { IndexRangeOptions } from "../../client/api/indexes/index-contract.ts";
import type { SecondaryIndex } from "../../client/api/indexes/secondary-index.ts";
import { parseIndexValues } from "../../client/request/tuple-json.ts";
import { bytesToBinary } from "../../core/base/utf8.ts";
import { LISTING, listingResponse } from "./listing.ts";
import {
  BUCKET,
  bucketParam,
  parseCallOptions,
  PATH_ENCODING,
  query,
  READ_PARAMETERS,
} from "./request-options.ts";
import { jsonResponse, keyFields, valueFields } from "./response.ts";
import { BOOLEAN, INTEGER, jsonBody, NUMBER, object, STRINGS } from "./response-schemas.ts";
import type { Route, RouteContext, RouteParameter, RouteRequest } from "./route.ts";

const PATH = "/v1/indexes/{bucket}/{index}";
const INDEX: RouteParameter = { ...BUCKET, name: "index", description: "The name of the index" };
const SELECTOR: readonly RouteParameter[] = [
  BUCKET,
  INDEX,
  PATH_ENCODING,
  query("prefix", "text", 'The first values of the entries, as a JSON array: ["open"]'),
  query("start", "text", "The lowest entry to include, as a JSON array"),
  query("end", "text", "The lowest entry to exclude, as a JSON array"),
  ...READ_PARAMETERS.filter(({ name }) => name !== "session" && name !== "pr"),
];

export const INDEX_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: PATH,
    auth: "token",
    name: "getIndexStatus",
    description: "Returns the definition of a secondary index, and how far it is built",
    parameters: [BUCKET, INDEX, PATH_ENCODING],
    responses: {
      200: jsonBody(
        "The status",
        object({ paths: STRINGS, unique: BOOLEAN, isReady: BOOLEAN, progress: NUMBER }),
      ),
    },
    handle: async (request, ctx) => jsonResponse(await indexOf(request, ctx).status()),
  },
  {
    method: "GET",
    path: `${PATH}/range`,
    auth: "token",
    name: "readIndexRange",
    description: "Lists the keys that match, and their values, in the order of a secondary index",
    parameters: [
      ...SELECTOR,
      query("reverse", "flag", "Lists the highest entry first"),
      query("limit", "number", "Maximum number of keys"),
      query("cursor", "text", "Resumes from the `next` value of an earlier range"),
    ],
    responses: { 200: LISTING },
    handle: (request, ctx) => {
      const range = indexOf(request, ctx).range(optionsOf(request));
      return listingResponse(range, ({ key, value, version }) => {
        return { ...keyFields(key), ...valueFields(value), version };
      });
    },
  },
  {
    method: "GET",
    path: `${PATH}/count`,
    auth: "token",
    name: "countIndexRange",
    description: "Counts the keys that match in a secondary index",
    parameters: SELECTOR,
    responses: { 200: jsonBody("The exact count", object({ count: INTEGER })) },
    handle: async (request, ctx) => {
      return jsonResponse({ count: await indexOf(request, ctx).count(optionsOf(request)) });
    },
  },
];

function indexOf(request: RouteRequest, ctx: RouteContext): SecondaryIndex<Uint8Array> {
  const bucket = ctx.bucket(bucketParam(request));
  return bucket.index(bytesToBinary(request.pathParams["index"]!));
}

function optionsOf(request: RouteRequest): IndexRangeOptions {
  const options: Record<string, unknown> = { ...parseCallOptions(request) };
  for (const name of ["prefix", "start", "end"]) {
    const text = request.query[name];
    if (text !== undefined) options[name] = parseIndexValues(String(text), name);
  }
  return options;
}
