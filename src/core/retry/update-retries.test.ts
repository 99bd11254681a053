import assert from "node:assert/strict";
import { test } from "node:test";
import { UpdateRetries } from "./update-retries.ts";

test("update retries: immediate retries alternate with a growing backoff, up to the limit", () => {
  const retries = new UpdateRetries(4);
  const waits = Array.from({ length: 5 }, () => retries.afterConflict(0.5));
  assert.deepEqual(waits, ["now", 1, "now", 2, undefined]);
});
