import assert from "node:assert/strict";
import { test } from "node:test";
import { CONCURRENCY_MAX, mapConcurrent } from "./map-concurrent.ts";

test("mapConcurrent: preserves the order and bounds the concurrency", async () => {
  let open = 0;
  let openMax = 0;
  const items = Array.from({ length: 1_000 }, (_, index) => index);
  const results = await mapConcurrent(items, async (item) => {
    openMax = Math.max(openMax, ++open);
    await new Promise(setImmediate);
    open--;
    return item * 2;
  });
  assert.deepEqual(
    results,
    items.map((item) => item * 2),
  );
  assert.equal(openMax, CONCURRENCY_MAX);
});

test("mapConcurrent: returns an empty list for no items", async () => {
  assert.deepEqual(await mapConcurrent([], async () => 1), []);
});

test("mapConcurrent: starts no more items after a rejection", async () => {
  let started = 0;
  const items = Array.from({ length: 1_000 }, (_, index) => index);
  const run = mapConcurrent(items, async (item) => {
    started++;
    await new Promise(setImmediate);
    if (item === 0) throw new Error("no");
  });
  await assert.rejects(run, /no/);
  await new Promise(setImmediate);
  assert.ok(started <= CONCURRENCY_MAX * 2, `${started} were started`);
});
