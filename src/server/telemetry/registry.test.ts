import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricRegistry } from "./registry.ts";

test("registry: renders HELP and TYPE lines and escapes label values", () => {
  const registry = new MetricRegistry();
  registry.counter("a_total", "Without labels");
  const b = registry.counter("b_total", "With two", "one", "two");
  b.add(2, "x", 'q"\\\n');
  b.add(1, "x", 'q"\\\n');
  registry.gauge("c", "Not known yet");
  assert.deepEqual(registry.text().split("\n"), [
    "# HELP a_total Without labels",
    "# TYPE a_total counter",
    "a_total 0",
    "# HELP b_total With two",
    "# TYPE b_total counter",
    'b_total{one="x",two="q\\"\\\\\\n"} 3',
    "# HELP c Not known yet",
    "# TYPE c gauge",
    "",
  ]);
});

test("registry: series that differ only in their third label are counted apart", () => {
  const registry = new MetricRegistry();
  const counter = registry.counter("a_total", "With three", "a", "b", "c");
  for (const third of "xyxxyzx") counter.add(1, "1", "2", third);
  assert.deepEqual(registry.text().match(/c=.*/g), ['c="x"} 4', 'c="y"} 2', 'c="z"} 1']);
});

test("registry: histogram buckets are cumulative", () => {
  const registry = new MetricRegistry();
  const durations = registry.histogram("d_seconds", "How long", "of");
  for (const ms of [0.5, 1, 3]) durations.observe(ms, "x");
  const text = registry.text();
  assert.match(text, /^d_seconds_bucket\{of="x",le="0.0005"\} 1$/m);
  assert.match(text, /^d_seconds_bucket\{of="x",le="0.001"\} 2$/m);
  assert.match(text, /^d_seconds_bucket\{of="x",le="0.003"\} 3$/m);
  assert.match(text, /^d_seconds_bucket\{of="x",le="\+Inf"\} 3$/m);
  assert.match(text, /^d_seconds_sum\{of="x"\} 0.0045$/m);
  assert.match(text, /^d_seconds_count\{of="x"\} 3$/m);
});

test("registry: series beyond the limit are counted under other", () => {
  const registry = new MetricRegistry();
  const counter = registry.counter("a_total", "Of too many", "of");
  for (let each = 0; each < 5_000; each++) counter.add(1, `k${each}`);
  const lines = registry.text().split("\n");
  assert.equal(lines.length, 4_096 + 4);
  assert.ok(lines.includes('a_total{of="other"} 904'));
});
