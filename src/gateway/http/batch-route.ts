/**
 * `POST /v1/batch`: many independent writes in one request.
 *
 *     { "bucket": "users", "items": [
 *         { "type": "put", "key": "ada", "value": "text" },
 *         { "type": "put", "key": { "base64": "AP8=" }, "value": { "base64": "AAEC" } },
 *         { "type": "delete", "key": "bob", "context": "…" } ] }
 *
 * The content type must be JSON, because a cross-origin page can send form and text bodies without
 * a CORS preflight.
 */
import type { JsonSchema } from "@valibot/to-json-schema";
import * as v from "valibot";
import type { BatchItem, BatchResult } from "../../client/api/batch.ts";
import { Context } from "../../client/request/context.ts";
import { errorDocument, HttpError } from "./http-error.ts";
import { bodySchemaOf, BYTES, readJsonBody } from "./json-body.ts";
import {
  COMMON_PARAMETERS,
  parseCallOptions,
  parsePreconditions,
  READ_QUORUM,
  TTL,
  WRITE_QUORUM,
} from "./request-options.ts";
import { jsonResponse, type HttpResponse } from "./response.ts";
import type { RouteRequest, Route, RouteContext } from "./route.ts";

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
const ITEM = v.variant(
  "type",
  [
    v.strictObject({ type: v.literal("put"), key: BYTES, value: BYTES, context: CONTEXT }),
    v.strictObject({ type: v.literal("delete"), key: BYTES, context: CONTEXT }),
  ],
  ({ expected }) => (expected === "Object" ? "an object" : '"put" or "delete"'),
);
export const BATCH_BODY: v.GenericSchema<unknown, Batch> = v.strictObject({
  bucket: v.exactOptional(v.string(), "default"),
  items: v.array(ITEM),
});
const RESULT: JsonSchema = {
  type: "object",
  required: ["ok"],
  properties: {
    ok: { type: "boolean" },
    existed: { type: "boolean", description: "For a delete: whether the key had a value" },
    context: { type: "string", description: "For a put: the context to send with the next write" },
    error: { $ref: "#/components/schemas/Error" },
  },
};

export const BATCH_ROUTE: Route = {
  method: "POST",
  path: "/v1/batch",
  auth: "token",
  name: "runBatch",
  description: "Runs many puts and deletes, independently and in any order (not a transaction)",
  parameters: [...COMMON_PARAMETERS, ...READ_QUORUM, ...WRITE_QUORUM, TTL],
  requestBody: {
    type: "application/json",
    description: "The writes to run",
    schema: bodySchemaOf(BATCH_BODY),
  },
  responses: {
    200: {
      type: "application/json",
      description: "One result per item, in request order; individual items may fail",
      schema: {
        type: "object",
        required: ["results"],
        properties: { results: { type: "array", items: RESULT } },
      },
    },
  },
  handle: batch,
};

async function batch(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const { mode, options } = parseCallOptions(request);
  if (Object.keys(parsePreconditions(request)).length > 0) {
    const problem = "Gramme-Context, If-Match and If-None-Match do not apply to a batch";
    throw new HttpError("MALFORMED", problem, "Set the context of each item in the body");
  }
  const { bucket, items } = await readJsonBody(request, BATCH_BODY);
  const results = await ctx.bucket(bucket, mode).batch(items, options);
  return jsonResponse({ results: results.map(resultDocument) });
}

function resultDocument(result: BatchResult): object {
  if (!result.ok) return { ok: false, error: errorDocument(result.error) };
  if (result.type === "delete") return { ok: true, existed: result.existed };
  return { ok: true, context: result.context.toString() };
}
