import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import * as v from "valibot";
import { decodeWith, encodeWith, text } from "../client/request/codec.ts";
import { json } from "../client/request/json-codec.ts";
import { richJson } from "./index.ts";

const KEY = "bucket/key";
const codec = richJson();
const readBack = (value: unknown): unknown => decodeWith(codec, encodeWith(codec, value, KEY), KEY);

test("richJson: keeps the types that JSON lacks, at any depth", () => {
  const values = [
    new Date(5),
    new Map([[{ a: 1n }, new Set([new Date(0)])]]),
    2n ** 70n,
    Uint8Array.of(0, 255),
    Buffer.from("a"),
    [undefined, NaN, -0, Infinity],
    { $types: 1 },
    { $value: new Date(0) },
    { $value: 1 },
    { "a.b": new Date(0) },
  ];
  for (const value of values.flatMap((part) => [part, { a: [{ b: part }] }])) {
    assert.deepEqual(readBack(value), value);
  }
});

test("richJson: reads back every value that it accepts", async () => {
  const types = { withBigInt: true, withDate: true, withMap: true, withSet: true };
  await fc.assert(
    fc.property(fc.anything({ ...types, withTypedArray: true }), (value) => {
      let stored: Uint8Array;
      try {
        stored = encodeWith(codec, value, KEY);
      } catch {
        return fc.pre(false);
      }
      assert.deepEqual(decodeWith(codec, stored, KEY), value);
    }),
  );
});

test("richJson: rejects what it would lose", () => {
  class Point {
    readonly x = 1;
  }
  for (const value of [undefined, () => 1, { a: () => 1 }, [new Point()], new ArrayBuffer(1)]) {
    assert.throws(() => encodeWith(codec, value, KEY), { code: "CODEC_FAILED" });
  }
});

test("richJson: does not allocate the length that a stored object claims for bytes", () => {
  const forged = { a: { length: 2e9 }, $types: { values: { a: [["custom", "bytes"]] }, v: 1 } };
  assert.throws(() => codec.decode(Buffer.from(JSON.stringify(forged))));
});

test("richJson: fields keep their JSON paths, and plain JSON is read as it is", () => {
  const order = { status: "open", at: new Date(0), total: 5n, hash: Uint8Array.of(255) };
  const { $types, ...fields } = json<Record<string, unknown>>().decode(codec.encode(order));
  assert.ok($types);
  assert.deepEqual(fields, {
    status: "open",
    at: "1970-01-01T00:00:00.000Z",
    total: "5",
    hash: "/w==",
  });
  assert.equal(text.decode(codec.encode({ a: [1] })), '{"a":[1]}');
  assert.deepEqual(codec.decode(json().encode({ a: [1] })), { a: [1] });
});

test("richJson: validates with a schema, and upgrades old values", () => {
  const events = richJson(v.object({ at: v.date() }), {
    upgrade: (old: { at: Date | number }) => ({ at: new Date(old.at) }),
  });
  assert.deepEqual(events.decode(events.encode({ at: new Date(1) })), { at: new Date(1) });
  assert.deepEqual(events.decode(json().encode({ at: 2 })), { at: new Date(2) });
  assert.throws(() => encodeWith(events, { at: 1 } as never, KEY), /rejected the value at at/);
});
