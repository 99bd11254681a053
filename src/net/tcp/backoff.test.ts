import assert from "node:assert/strict";
import { test } from "node:test";
import { Backoff } from "./backoff.ts";

test("backoff: the range doubles up to the maximum and resets after a success", () => {
  const backoff = new Backoff({ msMin: 50, msMax: 1_000 }, () => 1);
  const waits = Array.from({ length: 7 }, () => backoff.next());
  assert.deepEqual(waits, [50, 100, 200, 400, 800, 1_000, 1_000]);
  backoff.reset();
  assert.equal(backoff.next(), 50);
});

test("backoff: the delay covers the whole range and is never zero", () => {
  let random = 0;
  const backoff = new Backoff({ msMin: 100, msMax: 100 }, () => random);
  assert.equal(backoff.next(), 10);
  random = 0.5;
  assert.equal(Math.round(backoff.next()), 55);
});

test("backoff: the delay stays at the maximum after a thousand failures", () => {
  const backoff = new Backoff({ msMin: 1, msMax: 1_000 }, () => 1);
  for (let failure = 0; failure < 1_100; failure++) backoff.next();
  assert.equal(backoff.next(), 1_000);
});
