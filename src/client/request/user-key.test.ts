import assert from "node:assert/strict";
import { test } from "node:test";
import { toFullKey } from "./user-key.ts";

test("a string and its UTF-8 bytes are the same key", () => {
  assert.equal(toFullKey("b", "né"), toFullKey("b", Uint8Array.of(0x6e, 0xc3, 0xa9)));
  assert.equal(toFullKey("b", "k"), "b/k");
  assert.equal(toFullKey("b", Buffer.from("k")), "b/k");
});

test("invalid keys and bucket names are rejected", () => {
  const wrong: readonly unknown[] = ["", "x".repeat(4097), "\ud800", 7, null, new Uint8Array(0)];
  for (const key of wrong) {
    assert.throws(() => toFullKey("b", key as never), { code: "INVALID_ARGUMENT" });
  }
  assert.throws(() => toFullKey("a/b", "k"), /a bucket name may contain only/);
  assert.equal(toFullKey("b", "x".repeat(4096)).length, 4098);
});
