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
import { jsonAnswer, type Answer } from "./answer.ts";
import { CALL, callTerms, READ, TTL, WRITE } from "./call-terms.ts";
import { errorDocument } from "./problem.ts";
import type { Ask, Route } from "./route.ts";
import type { Schema } from "./schema.ts";
import type { Visit } from "./visit.ts";
import { fieldsOf, jsonIn, malformed, refuseOthers } from "./json-body.ts";

const BYTES: Schema = {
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
const ITEM: Schema = {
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
const BATCH: Schema = {
  type: "object",
  required: ["items"],
  properties: {
    bucket: { type: "string", description: "Else default" },
    items: { type: "array", items: ITEM },
  },
  additionalProperties: false,
};
const RESULT: Schema = {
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
  needs: "token",
  name: "runBatch",
  meaning: "Puts and deletes many values, each for itself and in no order: no transaction",
  parameters: [...CALL, ...READ, ...WRITE, TTL],
  takes: { type: "application/json", meaning: "What to do", schema: BATCH },
  answers: {
    200: {
      type: "application/json",
      meaning: "A result for each item, in their order: some may have failed",
      schema: {
        type: "object",
        required: ["results"],
        properties: { results: { type: "array", items: RESULT } },
      },
    },
  },
  handle: batch,
};

async function batch(ask: Ask, visit: Visit): Promise<Answer> {
  const { mode, options } = callTerms(ask);
  const { bucket, items } = checkedBatch(await jsonIn(ask));
  const results = await visit.bucket(bucket, mode).batch(items, options);
  return jsonAnswer({ results: results.map(resultDocument) });
}

function resultDocument(result: BatchResult): object {
  if (!result.ok) return { ok: false, error: errorDocument(result.error) };
  if (result.type === "delete") return { ok: true, existed: result.existed };
  return { ok: true, context: result.context.toString() };
}

export function checkedBatch(document: unknown): {
  bucket: string;
  items: BatchItem<Uint8Array>[];
} {
  const { bucket = BUCKET_DEFAULT, items, ...others } = fieldsOf("the batch", document);
  refuseOthers("the batch", others);
  if (typeof bucket !== "string") throw malformed("bucket is not a text");
  if (!Array.isArray(items)) throw malformed("items is not a list");
  return { bucket, items: items.map((item, index) => checkedItem(`items[${index}]`, item)) };
}

function checkedItem(at: string, item: unknown): BatchItem<Uint8Array> {
  const { type, key, value, context, ...others } = fieldsOf(at, item);
  refuseOthers(at, others);
  if (context !== undefined && typeof context !== "string") {
    throw malformed(`${at}.context is not a text`);
  }
  const seen = context === undefined ? {} : { context: Context.parse(context) };
  const place = { key: bytesIn(`${at}.key`, key), ...seen };
  if (type === "put") return { type, ...place, value: bytesIn(`${at}.value`, value) };
  if (type !== "delete") throw malformed(`${at}.type is neither put nor delete`);
  if (value !== undefined) throw malformed(`${at} deletes, and has a value`);
  return { type, ...place };
}

function bytesIn(at: string, given: unknown): Uint8Array {
  if (typeof given === "string") return new TextEncoder().encode(given);
  const { base64, ...others } = fieldsOf(at, given);
  refuseOthers(at, others);
  if (typeof base64 !== "string" || base64.length % 4 !== 0 || !BASE64.test(base64)) {
    throw malformed(`${at} is neither a text nor { "base64": "…" }`);
  }
  return new Uint8Array(Buffer.from(base64, "base64"));
}
