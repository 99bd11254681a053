import assert from "node:assert/strict";
import { test } from "node:test";
import { LatencyHistogram } from "./latency-histogram.ts";

test("latency histogram: a recorded latency is reported within 0.1 percent", () => {
  for (let ms = 0.001; ms < 4_000_000; ms *= 1.37) {
    const histogram = new LatencyHistogram();
    histogram.record(ms);
    histogram.record(ms * 100);
    const found = histogram.quantileMs(0.5);
    assert.ok(Math.abs(found - ms) <= Math.max(0.001, ms * 0.001), `${found} for ${ms}`);
  }
});

test("latency histogram: quantiles of a uniform load", () => {
  const histogram = new LatencyHistogram();
  for (let ms = 1; ms <= 1_000; ms++) histogram.record(ms);
  const { count, meanMs, p50Ms, p90Ms, p99Ms, maxMs } = histogram.summary();
  assert.equal(count, 1_000);
  const reported = [histogram.quantileMs(0), meanMs, p50Ms, p90Ms, p99Ms, maxMs];
  for (const [index, ms] of [1, 500.5, 500, 900, 990, 1_000].entries()) {
    assert.ok(Math.abs(reported[index]! - ms) <= ms * 0.001, `${reported[index]} for ${ms}`);
  }
});

test("latency histogram: handles no samples and samples beyond its range", () => {
  assert.equal(new LatencyHistogram().summary().p99Ms, 0);
  const histogram = new LatencyHistogram();
  histogram.record(1e12);
  assert.equal(histogram.count, 1);
  assert.ok(histogram.quantileMs(1) > 4_000_000);
});
