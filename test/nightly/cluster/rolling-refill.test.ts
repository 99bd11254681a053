/** Rolling restarts under load that lose each node's data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { benchRefill } from "../../../bench/refill.ts";

for (const engine of ["memory", "log"] as const) {
  test(`refill: a rolling restart gated on /readyz keeps every key, ${engine} engine`, async () => {
    const { acknowledged, lost } = await benchRefill(engine, 2_000);
    assert.ok(acknowledged > 0);
    assert.equal(lost, 0);
  });
}
