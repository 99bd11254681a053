import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageAge } from "./message-age.ts";

test("message age: a message with no time left has expired, even without a stall", () => {
  const age = new MessageAge();
  assert.equal(age.hasExpired(0, 0), true);
  assert.equal(age.hasExpired(0, 1), false);
});

test("message age: right after a stall, a message with less than half of the stall left has expired", () => {
  const age = new MessageAge();
  age.onEventLoopLag(10_000, 2_000);
  assert.equal(age.hasExpired(10_000, 1_000), true);
  assert.equal(age.hasExpired(10_000, 1_001), false);
  assert.equal(age.hasExpired(10_199, 500), true);
  assert.equal(age.hasExpired(10_200, 500), false, "the queue has been read by now");
});

test("message age: even after a long stall, messages are accepted again within 250 ms", () => {
  const age = new MessageAge();
  age.onEventLoopLag(60_000, 40_000);
  assert.equal(age.hasExpired(60_249, 3_000), true);
  assert.equal(age.hasExpired(60_250, 3_000), false);
});

test("message age: a slightly late timer is not a stall", () => {
  const age = new MessageAge();
  age.onEventLoopLag(10_000, 99);
  assert.equal(age.hasExpired(10_000, 1), false);
});
