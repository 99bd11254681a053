import assert from "node:assert/strict";
import { test } from "node:test";
import { RttEstimator } from "./rpc-table.ts";
import { type OverlayConfig, CLUSTER_OVERLAY, overlayConfig } from "./overlay-config.ts";

test("overlay config: an error names the invalid field", () => {
  assert.deepEqual(overlayConfig({}), CLUSTER_OVERLAY);
  const defaults = { ...CLUSTER_OVERLAY, subnetContactsMax: 2 };
  assert.deepEqual(overlayConfig({}, defaults), defaults);
  const cases = [
    [{ bucketSize: 0 }, /bucketSize must be an integer from 1 to 32, got 0/],
    [{ bucketSize: 2.5 }, /bucketSize/],
    [{ replicas: 21 }, /replicas 21 must not exceed bucketSize 20/],
    [{ recordTtlMs: 1_000 }, /must be greater than republishIntervalMs/],
    [{ alpha: 3 }, /overlay.alpha is not a known field/],
  ] as readonly (readonly [overrides: Partial<OverlayConfig>, message: RegExp])[];
  for (const [overrides, message] of cases) {
    const config = overlayConfig(overrides);
    assert.match("problem" in config ? config.problem : "", message);
  }
});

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
