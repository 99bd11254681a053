import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { BOUNDS_MS, DurationBuckets, bucketIndex } from "./duration-buckets.ts";

test("duration buckets: there are two bounds per doubling, from 1/16 ms to 65,536 ms", () => {
  assert.deepEqual(
    BOUNDS_MS.slice(0, 9),
    [0.0625, 0.09375, 0.125, 0.1875, 0.25, 0.375, 0.5, 0.75, 1],
  );
  assert.deepEqual(BOUNDS_MS.slice(-2), [49_152, 65_536]);
});

test("duration buckets: a duration is counted at the first bound that is not below it", async () => {
  const expected = (ms: number): number => {
    const index = BOUNDS_MS.findIndex((bound) => ms <= bound);
    return index < 0 ? BOUNDS_MS.length : index;
  };
  for (const bound of BOUNDS_MS) {
    for (const ms of [bound, bound * 1.001, bound * 0.999]) {
      assert.equal(bucketIndex(ms), expected(ms));
    }
  }
  await fc.assert(
    fc.property(
      fc.double({ min: 0, max: 1e6, noNaN: true }),
      (ms) => bucketIndex(ms) === expected(ms),
    ),
  );
  const durations = new DurationBuckets();
  for (const ms of [0, 1, 1, 70_000]) durations.observe(ms);
  assert.deepEqual([durations.count, durations.sumMs, durations.counts.at(-1)], [4, 70_002, 1]);
});
