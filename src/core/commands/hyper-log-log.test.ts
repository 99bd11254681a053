import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../base/utf8.ts";
import { HyperLogLog } from "./hyper-log-log.ts";

test("hyperloglog: estimates small and large counts within three standard errors", () => {
  const sketch = new HyperLogLog([]);
  let count = 0;
  for (const next of [0, 10, 1_000, 40_000, 100_000]) {
    while (count < next) sketch.add(utf8Encode(`${count++}`));
    assert.ok(
      Math.abs(sketch.count - count) <= count * 0.025,
      `estimated ${sketch.count}, expected ${count}`,
    );
  }
});
