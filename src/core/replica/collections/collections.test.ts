import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { Random } from "../../base/random.ts";
import { keyOf } from "../../model/keys/key.ts";
import { Collections } from "./collections.ts";
import { DEFAULT_COLLECTIONS_CONFIG } from "./config.ts";
import type { CollectionsEnv } from "./env.ts";

test("collections: above the memory limit, a small one is dropped sooner than a large one", () => {
  const deadlines = new DeadlineWheel();
  const env = {
    config: { ...DEFAULT_COLLECTIONS_CONFIG, bytesMax: 0 },
    deadlines,
    store: { record: () => undefined, range: () => [] },
    layout: () => ({ partitioner: { isMisplaced: () => false } }),
  } as unknown as CollectionsEnv;
  const collections = new Collections(env, new Random(1));
  const [large, small] = [keyOf("b", "large"), keyOf("b", "small")];
  for (const key of [large, small]) collections.use(0, 0, key).whenDigestsLoaded(0, () => {});
  const loaded = collections.use(0, 0, large);
  for (let row = 1; row < 600_000; row++) loaded.digests.set(row, { high: row, low: 2 });
  loaded.onWrite(0, 0, undefined, undefined);
  for (const key of [large, small]) collections.use(1, 0, key);
  const keptAt = (endMs: number): readonly boolean[] => {
    while ((deadlines.earliest ?? Infinity) <= endMs) deadlines.advance(deadlines.earliest!);
    return [large, small].map((key) => collections.loaded(key) !== undefined);
  };
  assert.deepEqual(keptAt(100), [true, true]);
  assert.deepEqual(keptAt(101), [true, false]);
  assert.deepEqual(keptAt(1_000), [true, false]);
  assert.deepEqual([keptAt(1_101), collections.memoryBytes], [[false, false], 0]);
});
