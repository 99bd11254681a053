import assert from "node:assert/strict";
import { test } from "node:test";
import { RateMeter } from "./rate-meter.ts";

test("rate meter: estimates the rate over the last second", () => {
  const rate = new RateMeter();
  assert.equal(rate.perSecond(10_000), 0);
  for (let at = 10_000; at < 11_000; at += 25) rate.add(at);
  assert.equal(rate.perSecond(10_999), 40);
  assert.equal(rate.perSecond(11_500), 20);
  for (let at = 11_000; at < 11_500; at += 50) rate.add(at);
  assert.equal(rate.perSecond(11_500), 30);
  assert.equal(rate.perSecond(13_000), 0);
});
