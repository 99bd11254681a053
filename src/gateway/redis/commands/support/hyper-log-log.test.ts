import assert from "node:assert/strict";
import { test } from "node:test";
import { HyperLogLog } from "./hyper-log-log.ts";

test("hyperloglog: within three standard errors, of few things and of many", () => {
  const snapshot = new HyperLogLog([]);
  let count = 0;
  for (const next of [0, 10, 1_000, 40_000, 100_000]) {
    while (count < next) snapshot.add(Buffer.from(`${count++}`));
    assert.ok(Math.abs(snapshot.count - count) <= count * 0.025, `${snapshot.count} for ${count}`);
  }
});
