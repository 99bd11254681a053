import assert from "node:assert/strict";
import { test } from "node:test";
import { HeapPolicy } from "./heap-policy.ts";

const MIB = 1024 * 1024;

/** `take` returns the flags that the policy has set since the previous call. */
function start(userFlags = ""): { policy: HeapPolicy; take: () => readonly string[] } {
  const flags: string[] = [];
  const policy = new HeapPolicy(512 * MIB, userFlags, (flag) => flags.push(flag));
  return { policy, take: () => flags.splice(0) };
}

test("heap policy: stops the young generation at 32 MiB, and lets it grow after it has shrunk", () => {
  const { policy, take } = start();
  policy.onCollected(16 * MIB, MIB);
  assert.ok(take().includes("--semi-space-growth-factor=2"));
  policy.onCollected(32 * MIB, MIB);
  assert.deepEqual(take(), ["--semi-space-growth-factor=1"]);
  policy.onCollected(2 * MIB, MIB);
  assert.deepEqual(take(), ["--semi-space-growth-factor=2"]);
});

test("heap policy: a larger old generation grows by a smaller percentage", () => {
  const { policy, take } = start("--max-semi-space-size=8");
  take();
  for (const oldMib of [10, 16, 32, 80, 2_000]) policy.onCollected(MIB, oldMib * MIB);
  assert.deepEqual(
    take(),
    [100, 50, 20, 10].map((percent) => `--heap-growing-percent=${percent}`),
  );
});

/** Returns the numbers of the intervals after which the policy asks for a collection. */
function collectionsIn(policy: HeapPolicy, intervals: number, utilization = 0): readonly number[] {
  const numbers = Array.from({ length: intervals }, (_, index) => index + 1);
  return numbers.filter(() => policy.onInterval(utilization));
}

test("heap policy: collects twice in each idle period, and optimizes for size only then", () => {
  const { policy, take } = start();
  assert.deepEqual([collectionsIn(policy, 19), collectionsIn(policy, 30, 0.5)], [[], []]);
  take();
  assert.deepEqual([collectionsIn(policy, 20), take()], [[20], ["--optimize-for-size"]]);
  assert.deepEqual([collectionsIn(policy, 1), take()], [[], ["--no-optimize-for-size"]]);
  assert.deepEqual(collectionsIn(policy, 500), [49]);
});

test("heap policy: does not collect a large heap, whose pause would be long", () => {
  const { policy } = start();
  policy.onCollected(MIB, 100 * MIB);
  assert.deepEqual(collectionsIn(policy, 100), []);
});

test("heap policy: sets no flag whose topic the user has set", () => {
  const { policy, take } = start(
    "--max_semi_space_size=64,--heap-growing-percent=300,--no-optimize-for-size",
  );
  policy.onCollected(64 * MIB, 10 * MIB);
  assert.deepEqual(collectionsIn(policy, 100), []);
  assert.deepEqual(take(), ["--no-allocation-site-pretenuring", "--no-parallel-scavenge"]);
});
