import assert from "node:assert/strict";
import { test } from "node:test";
import { LatencyTracker } from "./latency-tracker.ts";

const OTHER_MS = 1;

/** As many answers as it takes for the mean, one a millisecond; answers when the last one came. */
function answered(latencyTracker: LatencyTracker, from: number, elapsedMs: number): number {
  let now = from;
  for (let answers = 0; answers < 100; answers++) {
    now = from + answers;
    latencyTracker.onSent(now - elapsedMs);
    latencyTracker.onResponse(now, elapsedMs);
  }
  return now;
}

/** As a client asks before each request. */
function isAvoided(latencyTracker: LatencyTracker, now: number, otherMs = OTHER_MS): boolean {
  return latencyTracker.isSuspect(now) && latencyTracker.isAvoided(now, otherMs);
}

test("one that takes as long as the others is never in doubt", () => {
  const latencyTracker = new LatencyTracker();
  const now = answered(latencyTracker, 1_000, 2);
  assert.equal(latencyTracker.isSuspect(now), false);
  assert.ok(Math.abs(latencyTracker.expectedMs(now) - 2) < 0.01);
});

test("one that is much slower than another is left alone, if it stays so for a moment", () => {
  const latencyTracker = new LatencyTracker();
  const now = answered(latencyTracker, 1_000, 40);
  assert.equal(isAvoided(latencyTracker, now), false);
  assert.equal(isAvoided(latencyTracker, now + 9), false);
  assert.equal(isAvoided(latencyTracker, now + 10), true);
  assert.ok(latencyTracker.isSlow);
});

test("when the others are as slow, or there are none, nobody is left alone", () => {
  for (const otherMs of [12, Infinity]) {
    const latencyTracker = new LatencyTracker();
    const now = answered(latencyTracker, 1_000, 40);
    for (let ms = 0; ms < 50; ms++) {
      assert.equal(isAvoided(latencyTracker, now + ms, otherMs), false);
    }
  }
});

test("one that stands still is left alone after some milliseconds, and not while it is unasked", () => {
  const latencyTracker = new LatencyTracker();
  const now = answered(latencyTracker, 1_000, 1);
  assert.equal(isAvoided(latencyTracker, now + 1_000), false);
  latencyTracker.onSent(now + 1_000);
  assert.equal(isAvoided(latencyTracker, now + 1_010), false);
  assert.equal(isAvoided(latencyTracker, now + 1_011), false);
  assert.equal(isAvoided(latencyTracker, now + 1_021), true);
});

test("a doubt that answers have removed begins anew", () => {
  const latencyTracker = new LatencyTracker();
  const now = answered(latencyTracker, 1_000, 1);
  latencyTracker.onSent(now);
  latencyTracker.onSent(now);
  assert.equal(isAvoided(latencyTracker, now + 15), false);
  latencyTracker.onResponse(now + 16, 16);
  assert.equal(isAvoided(latencyTracker, now + 17), false);
  assert.equal(isAvoided(latencyTracker, now + 30), false);
});

test("it is tried with one request, then left alone twice as long; a quick answer brings it back", () => {
  const latencyTracker = new LatencyTracker();
  let now = answered(latencyTracker, 1_000, 40);
  isAvoided(latencyTracker, now);
  now += 10;
  assert.equal(isAvoided(latencyTracker, now), true);
  for (const avoidMs of [500, 1_000, 2_000, 4_000, 8_000, 8_000]) {
    assert.equal(isAvoided(latencyTracker, now + avoidMs - 1), true);
    now += avoidMs;
    assert.equal(isAvoided(latencyTracker, now), false, `a trial after ${avoidMs} ms`);
    latencyTracker.onSent(now);
    assert.equal(isAvoided(latencyTracker, now), true, "only one");
    latencyTracker.onResponse(now + 40, 40);
    assert.equal(isAvoided(latencyTracker, now + 40), true);
  }
  now += 8_000;
  assert.equal(isAvoided(latencyTracker, now), false);
  latencyTracker.onSent(now);
  latencyTracker.onResponse(now + 2, 2);
  assert.equal(latencyTracker.isSlow, false);
  assert.equal(isAvoided(latencyTracker, now + 2), false);
});

test("what was asked before it was left alone is no trial", () => {
  const latencyTracker = new LatencyTracker();
  let now = answered(latencyTracker, 1_000, 40);
  isAvoided(latencyTracker, now);
  now += 10;
  latencyTracker.onSent(now);
  assert.equal(isAvoided(latencyTracker, now), true);
  latencyTracker.onResponse(now + 1, 1);
  assert.ok(latencyTracker.isSlow);
});

test("what is lost or called off is not waited for", () => {
  const latencyTracker = new LatencyTracker();
  const now = answered(latencyTracker, 1_000, 1);
  latencyTracker.onSent(now);
  latencyTracker.onAbandoned();
  assert.equal(latencyTracker.isSuspect(now + 100), false);
  latencyTracker.onSent(now);
  latencyTracker.onLost();
  latencyTracker.onAbandoned();
  assert.equal(latencyTracker.isSuspect(now + 100), false);
});
