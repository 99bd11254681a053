import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import * as fc from "fast-check";
import * as v from "valibot";
import { utf8Encode } from "../../core/base/utf8.ts";
import { decodeWith, encodeWith, text, withReadBack } from "./codec.ts";
import { GrammeError } from "./gramme-error.ts";
import type { SchemaResult, StandardSchema } from "./json-codec.ts";
import { json } from "./json-codec.ts";

const KEY = "bucket/key";

interface User {
  readonly name: string;
  readonly age: number;
}

/**
 * Fills in a default age, drops unknown fields, and quotes values in messages, as some libraries
 * do.
 */
const USER: StandardSchema<{ name: string; age?: number }, User> = {
  "~standard": {
    version: 1,
    vendor: "by-hand",
    validate: (value): SchemaResult<User> => {
      const { name, age = 0 } = (value ?? {}) as Partial<User>;
      if (typeof name === "string" && typeof age === "number") return { value: { name, age } };
      const path = typeof name === "string" ? ["profile", { key: "age" }] : ["name"];
      return { issues: [{ message: `got ${JSON.stringify(value)}`, path }] };
    },
  },
};

test("json: round-trips any JSON value", async () => {
  const codec = json();
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => {
      const expected = JSON.parse(JSON.stringify(value)) as unknown;
      assert.deepEqual(decodeWith(codec, encodeWith(codec, value, KEY), KEY), expected);
    }),
  );
});

test("json: rejects values that have no JSON representation", () => {
  for (const value of [undefined, () => 1, Symbol("s")]) {
    assert.throws(() => encodeWith(json(), value, KEY), { code: "CODEC_FAILED" });
  }
  assert.throws(() => encodeWith(json(), { n: 1n }, KEY), { code: "CODEC_FAILED" });
});

test("json: rejects values that JSON would lose, at any depth", () => {
  const lossy = [
    new Map([[1, 2]]),
    new Set([1]),
    new Uint8Array(1),
    /a/,
    new Date(0),
    Buffer.from("a"),
    1n,
    NaN,
    () => 1,
    [undefined],
  ];
  for (const value of lossy.flatMap((part) => [part, { a: [{ b: part }] }])) {
    assert.throws(() => encodeWith(json(), value, KEY), { code: "CODEC_FAILED" });
  }
  assert.ok(encodeWith(json(), { note: undefined }, KEY));
});

test("json: rejects invalid JSON without quoting it", () => {
  assert.throws(
    () => decodeWith(json(), utf8Encode("secret"), KEY),
    (error) => {
      assert.ok(GrammeError.is(error, "CODEC_FAILED"));
      assert.match(error.message, /found 6 bytes that are not JSON/);
      assert.ok(!String(error.cause).includes("secret"));
      return true;
    },
  );
});

test("json: validates writes and stores the schema's output", () => {
  const codec = json(USER);
  const stored = encodeWith(codec, { name: "Ada", extra: 1 } as never, KEY);
  assert.deepEqual(decodeWith(json(), stored, KEY), { name: "Ada", age: 0 });
  assert.throws(() => encodeWith(codec, { age: 3 } as never, KEY), { code: "CODEC_FAILED" });
});

test("json: validates reads", () => {
  const codec = json(USER);
  assert.deepEqual(decodeWith(codec, utf8Encode('{"name":"Ada"}'), KEY), { name: "Ada", age: 0 });
  assert.throws(
    () => decodeWith(codec, utf8Encode('{"name":"Ada","age":"secret"}'), KEY),
    (error) => {
      assert.ok(GrammeError.is(error, "CODEC_FAILED"));
      assert.match(error.message, /codec json \(by-hand\) .* rejected the value at profile\.age/);
      assert.ok(!error.message.includes("secret"));
      assert.ok(!String(error.cause).includes("secret"));
      return true;
    },
  );
});

test("json: lists the paths of the first few issues", () => {
  const issues = ["a", "b", "c", "d", "e", "e"].map((name) => ({ message: "no", path: [name] }));
  const schema: StandardSchema<string> = {
    "~standard": { version: 1, vendor: "strict", validate: () => ({ issues }) },
  };
  assert.throws(
    () => encodeWith(json(schema), "x", KEY),
    /rejected the value at a, b, c and 2 more/,
  );
});

test("json: rejects an asynchronous schema without an unhandled rejection", () => {
  const schema: StandardSchema<string> = {
    "~standard": {
      version: 1,
      vendor: "slow",
      validate: () => Promise.reject(new Error("ignored rejection")),
    },
  };
  assert.throws(() => encodeWith(json(schema), "x", KEY), {
    code: "INVALID_ARGUMENT",
    message: /the slow schema is asynchronous\. Use a schema without asynchronous checks/,
  });
});

test("json: throws immediately for an argument that is not a schema", () => {
  assert.throws(() => json({} as never), { code: "INVALID_ARGUMENT" });
  assert.throws(() => json(null as never), { code: "INVALID_ARGUMENT" });
});

test("json: rejects a write that a read would reject or change", () => {
  const at = new Date(0);
  assert.throws(() => encodeWith(json(v.object({ at: v.date() })), { at }, KEY), {
    code: "CODEC_FAILED",
    message: /a read would fail, because the schema rejected the value at at\..*richJson/,
  });
  assert.throws(() => encodeWith(json(v.object({ at: v.any() })), { at }, KEY), /another type/);
  const cents = v.pipe(
    v.number(),
    v.transform((euros) => euros * 100),
  );
  assert.throws(() => encodeWith(json(cents), 1, KEY), /read back as another value/);
  const date = v.pipe(
    v.union([v.string(), v.date()]),
    v.transform((given) => new Date(given)),
  );
  const coercing = json(v.array(v.object({ at: date, note: v.optional(v.string()) })));
  assert.deepEqual(coercing.decode(coercing.encode([{ at, note: undefined }])), [{ at }]);
});

test("json: an error has the schema's issues, and does not print them", () => {
  assert.throws(
    () => encodeWith(json(USER), { name: "secret", age: "" } as never, KEY),
    (error: GrammeError) => {
      assert.match(error.issues![0]!.message, /secret/);
      assert.doesNotMatch(inspect(error, { depth: 9 }) + JSON.stringify(error), /secret/);
      return true;
    },
  );
});

test("json: upgrades old values on reads, and rejects an upgrade that changes current ones", () => {
  const upgrade = (old: string | User): User =>
    typeof old === "string" ? { name: old, age: 0 } : old;
  for (const codec of [json(USER, { upgrade }), json<User>({ upgrade })]) {
    assert.deepEqual(codec.decode(utf8Encode('"Ada"')), { name: "Ada", age: 0 });
    assert.deepEqual(codec.decode(codec.encode({ name: "Bob", age: 1 })), { name: "Bob", age: 1 });
  }
  const increment = json<number>({ upgrade: (old: number) => old + 1 });
  assert.throws(() => encodeWith(increment, 1, KEY), /read back as another value/);
  const forgetful = json({ upgrade: () => undefined });
  assert.throws(() => decodeWith(forgetful, utf8Encode("1"), KEY), /upgrade returned nothing/);
});

test("a custom codec cannot write what it cannot decode", () => {
  const codec = withReadBack<unknown, string>({
    ...text,
    decode: (stored) => json().decode(stored),
  });
  assert.ok(encodeWith(codec, "1", KEY));
  assert.throws(() => encodeWith(codec, "a", KEY), /its decode method rejects the result/);
});
