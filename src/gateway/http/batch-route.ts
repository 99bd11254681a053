/**
 * `POST /v1/batch`: many independent writes in one request. `POST /v1/atomic-batch` takes the same
 * body with optional checks, and stores all items or none. Each of its items and checks can have a
 * `bucket` of its own.
 *
 *     { "bucket": "users", "items": [
 *         { "type": "put", "key": "ada", "value": { "born": 1815 } },
 *         { "type": "put", "key": { "base64": "AP8=" }, "base64": "AAEC" },
 *         { "type": "delete", "tuple": ["bob", 7], "context": "…" } ] }
 *
 *     "checks": [ { "key": "ada", "ifVersion": "…" }, { "tuple": ["bob", 7], "ifAbsent": true },
 *                 { "prefix": ["eve"], "ifVersions": ["…", "…"] } ]
 *
 * The content type must be JSON, because a cross-origin page can send form and text bodies without
 * a CORS preflight.
 */
import * as v from "valibot";
import type { BatchItem } from "../../client/api/batch.ts";
import { Context } from "../../client/request/context.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { tupleFromJson } from "../../client/request/tuple-json.ts";
import { runAtomicBatch } from "../backend/atomic-batch.ts";
import { errorDocument, HttpError } from "./http-error.ts";
import { bodySchemaOf, BYTES, readJsonBody, withValue } from "./json-body.ts";
import {
  COMMON_PARAMETERS,
  parseCallOptions,
  parsePreconditions,
  READ_QUORUM,
  TTL,
  WRITE_QUORUM,
} from "./request-options.ts";
import { jsonResponse, type HttpResponse } from "./response.ts";
import { list, object, component } from "./response-schemas.ts";
import type { RouteRequest, Route, RouteContext } from "./route.ts";
import type { AtomicBatchCheck, AtomicBatchResult } from "../../client/api/atomic-batch.ts";
import type { TupleKey, UserKey } from "../../client/request/user-key.ts";

interface Batch {
  readonly bucket: string;
  readonly items: BatchItem<Uint8Array>[];
}

const CONTEXT = v.exactOptional(
  v.pipe(
    v.string(),
    v.description("Same format as the Gramme-Context header"),
    v.transform((text) => Context.parse(text)),
  ),
);
const TUPLE = v.pipe(
  v.array(v.unknown()),
  v.description('A tuple key, such as ["ada", 17, { "base64": "AP8=" }]'),
  v.transform((parts) => tupleFromJson(parts)),
);
const DELETE = { type: v.literal("delete"), context: CONTEXT };
const ANY_KEY = { key: v.exactOptional(BYTES), tuple: v.exactOptional(TUPLE) };
const PUT = { type: v.literal("put"), context: CONTEXT };
const expectedItem = ({ expected }: v.VariantIssue): string =>
  expected === "Object" ? "an object" : '"put" or "delete"';
const ITEM = v.pipe(
  v.variant(
    "type",
    [withValue({ ...PUT, ...ANY_KEY }), v.strictObject({ ...DELETE, ...ANY_KEY })],
    expectedItem,
  ),
  v.transform((item) => withKey(item)),
);

const ADD = { type: v.literal("add"), amount: v.number("a number") };

const OWN_BUCKET = v.pipe(v.string(), v.description("The default is the bucket of the batch"));
const BUCKET_KEY = { bucket: v.exactOptional(OWN_BUCKET), ...ANY_KEY };

const ATOMIC_ITEM = v.pipe(
  v.variant(
    "type",
    [
      withValue({ ...PUT, ...BUCKET_KEY }),
      v.strictObject({ ...DELETE, ...BUCKET_KEY }),
      v.strictObject({ ...ADD, ...BUCKET_KEY }),
    ],
    ({ expected }) => (expected === "Object" ? "an object" : '"put", "delete" or "add"'),
  ),
  v.transform((item) => withKey(item)),
);

/** The client library rejects the combinations of fields that are not a check. */
const CHECK = v.pipe(
  v.strictObject({
    ...BUCKET_KEY,
    ifVersion: v.exactOptional(
      v.pipe(v.string(), v.description("The ETag of the key, without quotes")),
    ),
    ifAbsent: v.exactOptional(v.literal(true)),
    prefix: v.exactOptional(TUPLE),
    start: v.exactOptional(TUPLE),
    end: v.exactOptional(TUPLE),
    ifVersions: v.exactOptional(
      v.pipe(v.array(v.string()), v.description("The versions of all keys in the range")),
    ),
  }),
  v.transform(
    (check) => (check.ifVersions === undefined ? withKey(check) : check) as AtomicBatchCheck,
  ),
);

const BUCKET = v.exactOptional(v.string(), "default");
export const BATCH_BODY: v.GenericSchema<unknown, Batch> = v.strictObject({
  bucket: BUCKET,
  items: v.array(ITEM),
});
const ATOMIC_BATCH_BODY = v.strictObject({
  bucket: BUCKET,
  checks: v.exactOptional(v.array(CHECK), []),
  items: v.exactOptional(v.array(ATOMIC_ITEM), []),
});
const RESULTS = object({ results: list(component("BatchResult")) });
const PARAMETERS = [...COMMON_PARAMETERS, ...READ_QUORUM, ...WRITE_QUORUM, TTL];

export const BATCH_ROUTES: readonly Route[] = [
  {
    method: "POST",
    path: "/v1/batch",
    auth: "token",
    name: "runBatch",
    description: "Runs many puts and deletes, independently and in any order (not a transaction)",
    parameters: PARAMETERS,
    requestBody: {
      type: "application/json",
      description: "The writes to run; each has either key or tuple",
      schema: bodySchemaOf(BATCH_BODY),
    },
    responses: {
      200: {
        type: "application/json",
        description: "One result per item, in request order; individual items may fail",
        schema: RESULTS,
      },
    },
    handle: batch,
  },
  {
    method: "POST",
    path: "/v1/atomic-batch",
    auth: "token",
    name: "runAtomicBatch",
    description: "Writes up to 1,000 keys of one or more buckets, all or none",
    parameters: PARAMETERS,
    requestBody: {
      type: "application/json",
      description: "The writes to store together, and checks if the bucket is linearizable",
      schema: bodySchemaOf(ATOMIC_BATCH_BODY),
    },
    responses: {
      200: {
        type: "application/json",
        description: "One result per item, in request order; all items have succeeded",
        schema: RESULTS,
      },
      412: "A check has failed, and nothing was written",
    },
    handle: atomicBatch,
  },
];

async function batch(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const options = parseBatchOptions(request);
  const { bucket, items } = await readJsonBody(request, BATCH_BODY, { hasValues: true });
  const results = await ctx.bucket(bucket).batchSettled(items, options);
  return jsonResponse({ results: results.map(resultDocument) });
}

async function atomicBatch(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const options = parseBatchOptions(request);
  const body = await readJsonBody(request, ATOMIC_BATCH_BODY, { hasValues: true });
  const results = await runAtomicBatch(ctx.scope, body, options);
  return jsonResponse({ results: results.map(resultDocument) });
}

/** Replaces the `key` or `tuple` of an item or a check with the key of the client library. */
function withKey<Entry extends { readonly key?: Uint8Array; readonly tuple?: TupleKey }>(
  entry: Entry,
): Entry extends unknown ? Omit<Entry, "key" | "tuple"> & { readonly key: UserKey } : never {
  const { key, tuple, ...rest } = entry;
  if ((key === undefined) !== (tuple === undefined)) return { ...rest, key: key ?? tuple } as never;
  throw new HttpError("MALFORMED", "each item or check must have key or tuple", "Set exactly one");
}

function parseBatchOptions(request: RouteRequest): ReturnType<typeof parseCallOptions> {
  if (Object.keys(parsePreconditions(request)).length === 0) return parseCallOptions(request);
  const problem = "Gramme-Context, If-Match and If-None-Match do not apply to a batch";
  throw new HttpError(
    "MALFORMED",
    problem,
    "Set the context of each item, or the checks of an atomic batch, in the body",
  );
}

function resultDocument(result: AtomicBatchResult | GrammeError): object {
  if (result instanceof GrammeError) return { ok: false, error: errorDocument(result) };
  if (result.type === "delete") return { ok: true, existed: result.existed };
  if (result.type === "add") return { ok: true };
  return { ok: true, context: result.context.toString(), version: result.version };
}
