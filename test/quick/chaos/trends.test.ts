import assert from "node:assert/strict";
import { test } from "node:test";
import type { Sample } from "../../support/chaos/soak/samples.ts";
import { trendsOf } from "../../support/chaos/soak/trends.ts";

/** Returns the measurements that do not level off in two hours with a fault every third minute. */
function growing(memoryAt: (minute: number) => number): readonly string[] {
  const samples = Array.from({ length: 120 }, (_, minute): Sample => {
    const isCalm = minute % 3 !== 0;
    const client = { memoryMiB: 100, descriptors: 30, cpuSeconds: 1 };
    const nodes = [{ ...client, memoryMiB: memoryAt(minute), diskMiB: 20 }, null];
    const latency = { count: 1, p50Ms: 2, p99Ms: isCalm ? 20 : 10 * minute };
    const time = { atMs: (minute + 1) * 60_000, forMs: 60_000 };
    return { ...time, ...latency, isCalm, nodes, client, modelSize: 1 };
  });
  return trendsOf(samples).flatMap(({ name, isLevel }) => (isLevel ? [] : [name]));
}

test("soak trends: accept a warm-up and slow requests during faults, but not a leak", () => {
  assert.deepEqual(
    growing((minute) => 100 + 4 * Math.min(minute, 25)),
    [],
  );
  assert.deepEqual(
    growing((minute) => 150 + minute / 2),
    ["Memory of n0 (MiB)", "Memory of the largest node (MiB)"],
  );
});
