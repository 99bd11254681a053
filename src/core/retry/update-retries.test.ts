import assert from "node:assert/strict";
import { test } from "node:test";
import { UpdateRetries, writeKindFor } from "./update-retries.ts";

test("only too many siblings start an update over, and only so often", () => {
  const rounds = new UpdateRetries(2);
  assert.equal(rounds.shouldRetry("OUTCOME_UNKNOWN"), false);
  assert.equal(rounds.shouldRetry("TOO_MANY_SIBLINGS"), true);
  assert.equal(rounds.shouldRetry("TOO_MANY_SIBLINGS"), true);
  assert.equal(rounds.shouldRetry("TOO_MANY_SIBLINGS"), false);
});

test("a value is put, none is deleted where there was one, and nothing stays nothing", () => {
  assert.deepEqual([writeKindFor(true, 0), writeKindFor(true, 2)], ["put", "put"]);
  assert.deepEqual([writeKindFor(false, 0), writeKindFor(false, 2)], ["none", "delete"]);
});
