import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { Key } from "../model/keys/key.ts";
import { checkKey, keyOf } from "../model/keys/key.ts";
import { readKey, writeKey } from "./key-codec.ts";
import { scaled } from "../base/sweep-size.fixture.ts";

/** Returns the key that `readKey` decodes from these bytes, or undefined. */
function readBack(text: string): Key | undefined {
  const writer = new ByteWriter();
  writer.binary(text);
  const reader = new ByteReader(writer.finish());
  const key = readKey(reader);
  return reader.finished ? key : undefined;
}

/** The reference implementation, based on `checkKey`. */
function byDefinition(text: string): Key | undefined {
  const slash = text.indexOf("/");
  if (slash < 0) return undefined;
  const [bucket, userKey] = [text.slice(0, slash), text.slice(slash + 1)];
  return checkKey(bucket, userKey) === undefined ? keyOf(bucket, userKey) : undefined;
}

test("key codec: readKey accepts exactly the keys that checkKey accepts", async () => {
  const byte = fc.oneof(
    fc.constantFrom("/", "a", "Z", "0", ".", "_", "-"),
    fc.nat({ max: 255 }).map((code) => String.fromCharCode(code)),
  );
  const text = fc.oneof(
    fc.string({ unit: byte, maxLength: 80 }),
    fc
      .tuple(fc.integer({ min: 0, max: 66 }), fc.constantFrom(0, 1, 2, 4095, 4096, 4097))
      .map(([bucket, userKey]) => `${"b".repeat(bucket)}/${"\xff".repeat(userKey)}`),
  );
  await fc.assert(
    fc.property(text, (each) => assert.equal(readBack(each), byDefinition(each))),
    { numRuns: scaled(3_000) },
  );
});

test("key codec: a user key may contain any byte", () => {
  for (let length = 1; length <= 40; length++) {
    for (let start = 0; start < 256; start += 16) {
      const codes = Array.from({ length }, (_, i) => (start + i) & 0xff);
      const key = keyOf("b", String.fromCharCode(...codes));
      const writer = new ByteWriter(1);
      writeKey(writer, key);
      assert.equal(readKey(new ByteReader(writer.finish())), key);
    }
  }
});

test("key codec: a key that extends beyond its frame is rejected", () => {
  const bytes = Uint8Array.of(3, 0x62, 0x2f, 0x6b);
  assert.equal(readKey(new ByteReader(bytes)), "b/k");
  const cut = new ByteReader(bytes, 0, 3);
  readKey(cut);
  assert.ok(cut.failed);
});
