import assert from "node:assert/strict";
import { test } from "node:test";
import { Backlog } from "./backlog.ts";

test("backlog: a message with no time left has expired, even without a stall", () => {
  const backlog = new Backlog();
  assert.equal(backlog.hasExpired(0, 0), true);
  assert.equal(backlog.hasExpired(0, 1), false);
});

test("backlog: right after a stall, a message with less than half of the stall left has expired", () => {
  const backlog = new Backlog();
  backlog.onEventLoopLag(10_000, 2_000);
  assert.equal(backlog.hasExpired(10_000, 1_000), true);
  assert.equal(backlog.hasExpired(10_000, 1_001), false);
  assert.equal(backlog.hasExpired(10_199, 500), true);
  assert.equal(backlog.hasExpired(10_200, 500), false, "the backlog has been read by now");
});

test("backlog: even after a long stall, messages are accepted again within 250 ms", () => {
  const backlog = new Backlog();
  backlog.onEventLoopLag(60_000, 40_000);
  assert.equal(backlog.hasExpired(60_249, 3_000), true);
  assert.equal(backlog.hasExpired(60_250, 3_000), false);
});

test("backlog: a slightly late timer is not a stall", () => {
  const backlog = new Backlog();
  backlog.onEventLoopLag(10_000, 99);
  assert.equal(backlog.hasExpired(10_000, 1), false);
});
