/** The routes that read a page of a collection and change one. */
import * as v from "valibot";
import {
  changeCollection,
  type CollectionChange,
} from "../../client/api/collections/collection-change.ts";
import { memberPageDocument, resultDocument } from "./member-page.ts";
import { parseScore } from "../../core/model/crdt/score.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { HttpError } from "./http-error.ts";
import { bodySchemaOf, readJsonBody, withValue } from "./json-body.ts";
import {
  bucketParam,
  COMMON_PARAMETERS,
  KEY_PARAMETERS,
  keyParam,
  parseCallOptions,
  READ_PARAMETERS,
  WRITE_QUORUM,
} from "./request-options.ts";
import { type HttpResponse, JSON_TYPE, jsonResponse } from "./response.ts";
import { jsonBody, component } from "./response-schemas.ts";
import type { Route, RouteContext, RouteParameter, RouteRequest } from "./route.ts";

const PATH = "/v1/collections/{bucket}/{key}";

const SELECTION: readonly RouteParameter[] = (
  [
    ["limit", "number", "The most members to return (default: 100)"],
    ["offset", "number", "The number of members to skip"],
    ["reverse", "flag", "Starts at the end, which in a sorted set is the highest score"],
    ["cursor", "text", "The value of next in the previous page"],
    ["min", "text", "For a sorted set: the lowest score to return"],
    ["max", "text", "For a sorted set: the highest score to return"],
    ["member", "text", "Returns only this member or field, and its rank"],
  ] as const
).map(([name, valueType, description]) => ({ name, in: "query", valueType, description }));

const NUMBER = v.number("a number");
const INDEX = v.pipe(v.number(), v.safeInteger());
const MEMBERS = v.array(v.string());
const VALUE = v.pipe(
  withValue({}),
  v.transform(({ value }) => value),
);
const CHANGE: v.GenericSchema<unknown, CollectionChange> = v.variant("op", [
  v.strictObject({ op: v.literal("counter.add"), amount: NUMBER, ttlMs: v.exactOptional(INDEX) }),
  v.strictObject({ op: v.literal("set.add"), members: MEMBERS }),
  v.strictObject({ op: v.literal("set.delete"), members: MEMBERS }),
  withValue({ op: v.literal("map.set"), field: v.string() }),
  v.strictObject({ op: v.literal("map.add"), field: v.string(), amount: NUMBER }),
  v.strictObject({ op: v.literal("map.delete"), field: v.string() }),
  v.strictObject({ op: v.literal("sorted-set.set"), member: v.string(), score: NUMBER }),
  v.strictObject({ op: v.literal("sorted-set.add"), member: v.string(), amount: NUMBER }),
  v.strictObject({ op: v.literal("sorted-set.delete"), member: v.string() }),
  v.strictObject({ op: v.literal("list.push"), values: v.array(VALUE) }),
  withValue({ op: v.literal("list.unshift") }),
  v.strictObject({ op: v.literal("list.pop") }),
  v.strictObject({ op: v.literal("list.shift") }),
  v.strictObject({ op: v.literal("list.trim"), start: INDEX, end: v.exactOptional(INDEX) }),
]);

export const COLLECTION_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: PATH,
    auth: "token",
    name: "readCollection",
    description: "Reads one page of a set, map, sorted set, list or stream",
    parameters: [...KEY_PARAMETERS, ...SELECTION, ...READ_PARAMETERS],
    responses: {
      200: jsonBody(
        "The type and size of the collection, the members, and the next cursor",
        component("MemberPage"),
      ),
    },
    handle: readCollection,
  },
  {
    method: "POST",
    path: PATH,
    auth: "token",
    name: "changeCollection",
    description: "Changes a counter, set, map, sorted set or list",
    parameters: [...KEY_PARAMETERS, ...COMMON_PARAMETERS, ...WRITE_QUORUM],
    requestBody: { type: JSON_TYPE, description: "The change", schema: bodySchemaOf(CHANGE) },
    responses: {
      200: jsonBody(
        "The result of the operation, or null if it has none",
        component("CollectionResult"),
      ),
    },
    handle: async (request, ctx) => {
      const options = parseCallOptions(request);
      const change = await readJsonBody(request, CHANGE, { hasValues: true });
      const bucket = ctx.bucket(bucketParam(request));
      const result = await changeCollection(bucket, keyParam(request), change, options);
      return jsonResponse(resultDocument(result));
    },
  },
];

async function readCollection(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const { limit, offset, reverse, cursor, min, max, member, ...query } = request.query;
  const options = parseCallOptions({ query, header: (name) => request.header(name) });
  const collection = ctx.bucket(bucketParam(request)).collection(keyParam(request));
  const selector = {
    limit: limit as number | undefined,
    offset: offset as number | undefined,
    reverse: reverse as boolean | undefined,
    cursor: cursor as string | undefined,
    min: scoreParam("min", min),
    max: scoreParam("max", max),
  };
  if (member !== undefined && Object.values(selector).some((value) => value !== undefined)) {
    const problem = "limit, offset, reverse, cursor, min and max do not apply together with member";
    throw new HttpError("MALFORMED", problem, "Remove them, or remove member");
  }
  const page = await (member === undefined
    ? collection.page(selector, options)
    : collection.find(String(member), options));
  return jsonResponse(memberPageDocument(page));
}

function scoreParam(name: string, text: string | number | boolean | undefined): number | undefined {
  if (text === undefined) return undefined;
  const score = parseScore(utf8Encode(String(text)));
  if (score !== undefined) return score;
  throw new HttpError("MALFORMED", `${name} must be a number`, "Use a decimal number, inf or -inf");
}
