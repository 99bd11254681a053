import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { BATCH_BODY } from "./batch-route.ts";
import { bodySchemaOf, parseJsonBody } from "./json-body.ts";

function parse<Body>(document: unknown, schema: v.GenericSchema<unknown, Body>): Body {
  return parseJsonBody(Buffer.from(JSON.stringify(document)), schema, { hasValues: true });
}

test("json body: an error names the invalid field", () => {
  const put = { type: "put", key: "k", value: "v" };
  const cases: readonly [unknown, string][] = [
    [null, "body must be an object"],
    [{}, "body.items is required"],
    [{ items: 1 }, "body.items must be an array"],
    [{ items: [], bucket: 1 }, "body.bucket must be a string"],
    [{ items: [], constructor: 1 }, 'body has no field "constructor"'],
    [{ items: [], ["x".repeat(99)]: 1 }, `body has no field "${"x".repeat(40)}"`],
    [{ items: [put, 1] }, "body.items[1] must be an object"],
    [{ items: [{ ...put, type: "drop" }] }, 'body.items[0].type must be "put" or "delete"'],
    [{ items: [{ ...put, type: "delete" }] }, 'body.items[0] has no field "value"'],
    [
      { items: [{ ...put, text: "v" }] },
      "a write must have exactly one of the fields value, text and base64",
    ],
    [
      { items: [{ type: "put", key: "k", base64: "A" }] },
      "body.items[0].base64 must be padded base64",
    ],
    [{ items: [{ ...put, key: "\ud800" }] }, "body has a lone surrogate, which is not text"],
    [{ items: [{ ...put, key: 1 }] }, 'body.items[0].key must be a string or { "base64": "…" }'],
    [
      { items: [{ ...put, key: { base64: "AAA" } }] },
      'body.items[0].key must be a string or { "base64": "…" }',
    ],
  ];
  for (const [document, message] of cases) {
    assert.throws(() => parse(document, BATCH_BODY), { code: "MALFORMED", message });
  }
});

test("json body: an array is not accepted as an object without required fields", () => {
  assert.throws(() => parse([], v.strictObject({})), { message: "body must be an object" });
});

test("json body: a base64 value of 16 MB is decoded", () => {
  const item = { type: "put", key: "k", base64: "AAAA".repeat(4_000_000) };
  const [parsed] = parse({ items: [item] }, BATCH_BODY).items;
  assert.equal(parsed?.type === "put" && parsed.value.length, 12_000_000);
});

test("json body: the OpenAPI schema describes the input", () => {
  const schema = bodySchemaOf(BATCH_BODY);
  assert.deepEqual(schema.required, ["items"]);
  assert.equal(schema.additionalProperties, false);
  assert.match(JSON.stringify(schema), /"contentEncoding":"base64"/);
});

test("json body: millions of elements are refused before they are parsed", () => {
  const items = Array.from({ length: 2_000_002 }, () => 1);
  assert.throws(() => parse({ items }, BATCH_BODY), /at most 2000000 elements/);
});
