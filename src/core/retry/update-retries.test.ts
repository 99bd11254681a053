import assert from "node:assert/strict";
import { test } from "node:test";
import { UpdateRetries, writeKindFor } from "./update-retries.ts";

test("update retries: TOO_MANY_SIBLINGS is retried up to the limit, and OUTCOME_UNKNOWN is not", () => {
  const rounds = new UpdateRetries(2);
  assert.equal(rounds.shouldRetry("OUTCOME_UNKNOWN"), false);
  assert.equal(rounds.shouldRetry("TOO_MANY_SIBLINGS"), true);
  assert.equal(rounds.shouldRetry("TOO_MANY_SIBLINGS"), true);
  assert.equal(rounds.shouldRetry("TOO_MANY_SIBLINGS"), false);
});

test("writeKindFor: puts a value, deletes an existing one, and otherwise writes nothing", () => {
  assert.deepEqual([writeKindFor(true, 0), writeKindFor(true, 2)], ["put", "put"]);
  assert.deepEqual([writeKindFor(false, 0), writeKindFor(false, 2)], ["none", "delete"]);
});
