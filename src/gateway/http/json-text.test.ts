import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { isJson, rawFields, RawJson, stringify, VALUE_DEPTH_MAX } from "./json-text.ts";
import { scaled } from "../../core/base/sweep-size.fixture.ts";

function parses(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

test("json text: the check agrees with JSON.parse on valid and on damaged documents", async () => {
  const insertion = fc.constantFrom("", ...' \n\0\u00a0"\\,:[]{}0-.eu'.split(""));
  const agrees = fc.property(fc.json(), fc.nat(), fc.nat(2), insertion, (json, n, cut, added) => {
    const at = n % (json.length + 1);
    const text = json.slice(0, at) + added + json.slice(at + cut);
    return isJson(json) && isJson(text) === parses(text);
  });
  await fc.assert(agrees, { numRuns: scaled(3_000), seed: 1 });
});

test("json text: a value that is nested too deeply does not count as JSON", () => {
  const depths = [VALUE_DEPTH_MAX, VALUE_DEPTH_MAX + 1, 1_000_000];
  assert.deepEqual(
    depths.map((depth) => isJson("[".repeat(depth) + "]".repeat(depth))),
    [true, false, false],
  );
});

test("json text: fields and raw values keep their digits", () => {
  const fields = rawFields(' {"\\u0061": 12345678901234567890 , "b":{"a": 1.0}}')!;
  assert.deepEqual(Object.fromEntries(fields), { a: "12345678901234567890", b: '{"a": 1.0}' });
  const document = { list: [new RawJson(fields.get("a")!), "x"], none: undefined };
  assert.equal(stringify(document), '{"list":[12345678901234567890,"x"]}');
  for (const text of ["[]", "{} 1", '{"a"}']) assert.equal(rawFields(text), undefined);
});
