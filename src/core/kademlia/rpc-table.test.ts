import assert from "node:assert/strict";
import { test } from "node:test";
import { RttEstimator } from "./rpc-table.ts";

test("RTT estimator: follows the samples within bounds, and grows after a timeout", () => {
  const rtt = new RttEstimator(500);
  assert.equal(rtt.timeoutMs, 500, "without samples, the timeout is the maximum");
  for (let i = 0; i < 100; i++) rtt.onSample(60 + (i % 2) * 20);
  assert.ok(rtt.timeoutMs > 80 && rtt.timeoutMs < 150, `${rtt.timeoutMs} ms`);
  const before = rtt.timeoutMs;
  assert.equal(rtt.retryTimeoutMs, before * 3);
  rtt.onTimeout();
  assert.ok(rtt.timeoutMs > before);
  for (let i = 0; i < 100; i++) rtt.onSample(0.1);
  assert.equal(rtt.timeoutMs, 50, "the timeout is at least a tenth of the maximum");
});
