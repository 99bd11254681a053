/**
 * Many writes in one request, each for itself.
 *
 *     { "bucket": "users", "items": [
 *         { "type": "put", "key": "ada", "value": "text" },
 *         { "type": "put", "key": { "base64": "AP8=" }, "value": { "base64": "AAEC" } },
 *         { "type": "delete", "key": "bob", "context": "…" } ] }
 *
 * Its type must say that it is JSON: a page in a browser can send any other without being asked
 * where it comes from.
 */
import type { BatchItem, BatchResult } from "../../client/api/batch.ts";
import { Context } from "../../client/request/context.ts";
import { errorDocument } from "./http-error.ts";
import { fieldsOf, readJsonBody, malformed, assertNoExtraFields } from "./json-body.ts";
import {
  COMMON_PARAMETERS,
  parseCallOptions,
  READ_QUORUM,
  TTL,
  WRITE_QUORUM,
} from "./request-options.ts";
import { jsonResponse, type HttpResponse } from "./response.ts";
import type { RouteRequest, Route, OpenApiSchema, RouteContext } from "./route.ts";

const BYTES: OpenApiSchema = {
  oneOf: [
    { type: "string", description: "Text, as UTF-8" },
    {
      type: "object",
      required: ["base64"],
      properties: { base64: { type: "string", contentEncoding: "base64" } },
      additionalProperties: false,
    },
  ],
};
const ITEM: OpenApiSchema = {
  type: "object",
  required: ["type", "key"],
  properties: {
    type: { type: "string", enum: ["put", "delete"] },
    key: BYTES,
    value: BYTES,
    context: { type: "string", description: "As in Gramme-Context" },
  },
  additionalProperties: false,
};
const BATCH: OpenApiSchema = {
  type: "object",
  required: ["items"],
  properties: {
    bucket: { type: "string", description: "Else default" },
    items: { type: "array", items: ITEM },
  },
  additionalProperties: false,
};
const RESULT: OpenApiSchema = {
  type: "object",
  required: ["ok"],
  properties: {
    ok: { type: "boolean" },
    existed: { type: "boolean", description: "Of a deletion: whether there was something" },
    context: { type: "string", description: "Of a put: for the next one" },
    error: { $ref: "#/components/schemas/Error" },
  },
};
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;
const BUCKET_DEFAULT = "default";

export const BATCH_ROUTE: Route = {
  method: "POST",
  path: "/v1/batch",
  auth: "token",
  name: "runBatch",
  description: "Puts and deletes many values, each for itself and in no order: no transaction",
  parameters: [...COMMON_PARAMETERS, ...READ_QUORUM, ...WRITE_QUORUM, TTL],
  requestBody: { type: "application/json", description: "What to do", schema: BATCH },
  responses: {
    200: {
      type: "application/json",
      description: "A result for each item, in their order: some may have failed",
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
  const { bucket, items } = parseBatch(await readJsonBody(request));
  const results = await ctx.bucket(bucket, mode).batch(items, options);
  return jsonResponse({ results: results.map(resultDocument) });
}

function resultDocument(result: BatchResult): object {
  if (!result.ok) return { ok: false, error: errorDocument(result.error) };
  if (result.type === "delete") return { ok: true, existed: result.existed };
  return { ok: true, context: result.context.toString() };
}

export function parseBatch(document: unknown): {
  bucket: string;
  items: BatchItem<Uint8Array>[];
} {
  const { bucket = BUCKET_DEFAULT, items, ...others } = fieldsOf("the batch", document);
  assertNoExtraFields("the batch", others);
  if (typeof bucket !== "string") throw malformed("bucket is not a text");
  if (!Array.isArray(items)) throw malformed("items is not a list");
  return { bucket, items: items.map((item, index) => parseItem(`items[${index}]`, item)) };
}

function parseItem(at: string, item: unknown): BatchItem<Uint8Array> {
  const { type, key, value, context, ...others } = fieldsOf(at, item);
  assertNoExtraFields(at, others);
  if (context !== undefined && typeof context !== "string") {
    throw malformed(`${at}.context is not a text`);
  }
  const seen = context === undefined ? {} : { context: Context.parse(context) };
  const target = { key: parseBytes(`${at}.key`, key), ...seen };
  if (type === "put") return { type, ...target, value: parseBytes(`${at}.value`, value) };
  if (type !== "delete") throw malformed(`${at}.type is neither put nor delete`);
  if (value !== undefined) throw malformed(`${at} deletes, and has a value`);
  return { type, ...target };
}

function parseBytes(at: string, input: unknown): Uint8Array {
  if (typeof input === "string") return new TextEncoder().encode(input);
  const { base64, ...others } = fieldsOf(at, input);
  assertNoExtraFields(at, others);
  if (typeof base64 !== "string" || base64.length % 4 !== 0 || !BASE64.test(base64)) {
    throw malformed(`${at} is neither a text nor { "base64": "…" }`);
  }
  return new Uint8Array(Buffer.from(base64, "base64"));
}
