import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_CURSOR } from "../../core/storage/page-reader.ts";
import { ScanCursorCodec } from "./scan-cursor.ts";

test("scan cursor: opens what it has sealed", () => {
  const codec = new ScanCursorCodec();
  for (const cursor of [NO_CURSOR, "1/7/n300", "b/\xff\x00", "x".repeat(5_000)]) {
    assert.equal(codec.open(codec.seal(cursor)), cursor);
  }
  assert.equal(codec.seal(NO_CURSOR).length, 0);
});

test("scan cursor: rejects a modified cursor, or one from another process", () => {
  const codec = new ScanCursorCodec();
  const sealed = codec.seal("1/7/n300");
  assert.equal(new ScanCursorCodec().open(sealed), undefined);
  for (let at = 0; at < sealed.length; at++) {
    const changed = sealed.slice();
    changed[at]! ^= 1;
    assert.equal(codec.open(changed), undefined);
  }
  for (let length = 1; length < sealed.length; length++) {
    assert.equal(codec.open(sealed.subarray(0, length)), undefined);
  }
});

test("scan cursor: does not reveal the key at its position", () => {
  const sealed = new ScanCursorCodec().seal("1/7/ssessions/alice");
  assert.ok(!Buffer.from(sealed).includes("alice"));
});
