import assert from "node:assert/strict";
import { test } from "node:test";
import { ScanCursorCodec } from "./scan-cursor.ts";

test("scan cursor: round-trips a position", () => {
  const positions = new ScanCursorCodec();
  for (const position of [0, 1, 2 ** 40, "", "b/\xff\x00", "x".repeat(5_000)]) {
    assert.equal(positions.open(7, positions.seal(7, position)), position);
  }
  assert.equal(positions.seal(7, undefined).length, 0);
});

test("scan cursor: rejects a modified cursor, or one from another partition or process", () => {
  const positions = new ScanCursorCodec();
  const sealed = positions.seal(7, 300);
  assert.equal(positions.open(8, sealed), undefined);
  assert.equal(new ScanCursorCodec().open(7, sealed), undefined);
  for (let at = 0; at < sealed.length; at++) {
    const changed = sealed.slice();
    changed[at]! ^= 1;
    assert.equal(positions.open(7, changed), undefined);
  }
  for (let length = 0; length < sealed.length; length++) {
    assert.equal(positions.open(7, sealed.subarray(0, length)), undefined);
  }
});

test("scan cursor: does not reveal the key at its position", () => {
  const sealed = new ScanCursorCodec().seal(7, "sessions/alice");
  assert.ok(!Buffer.from(sealed).includes("alice"));
});
