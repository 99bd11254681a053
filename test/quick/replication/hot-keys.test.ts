/** Compares the tracker of hot keys with exact counts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { HotKeys, TRACKED_KEYS_MAX, WINDOW_MS } from "#src/server/runtime/hot-keys.ts";
import { zipfRanks } from "../../support/zipf.ts";

function seeded(seed: string): () => number {
  const random = new Random(seed);
  return () => random.integer(2 ** 30) / 2 ** 30;
}

test("hot keys: under Zipf load on a million keys, the ten hottest are those of an exact count", () => {
  const [uniform, rankOf] = [seeded("load"), zipfRanks(1_000_000)];
  const tracker = new HotKeys(seeded("sample"));
  const exact = new Uint32Array(1_000_000);
  const [requests, seconds] = [400_000, 8];
  for (let at = 0; at < requests; at++) {
    const rank = rankOf(uniform());
    exact[rank]!++;
    tracker.count((at * seconds * 1_000) / requests, `b/${rank}` as Key, at % 4 === 0);
    assert.ok(tracker.trackedCount <= 2 * TRACKED_KEYS_MAX);
  }
  const hottest = [...Array(100).keys()].sort((one, other) => exact[other]! - exact[one]!);
  const found = tracker.list(seconds * 1_000, 10);
  assert.deepEqual(
    found.map(({ key }) => Number(key)),
    hottest.slice(0, 10),
  );
  for (const { key, readsPerSecond, writesPerSecond } of found) {
    const ratio = ((readsPerSecond + writesPerSecond) * seconds) / exact[Number(key)]!;
    assert.ok(ratio > 0.99 && ratio < 1.001, `key ${key} has ${ratio} of its rate`);
  }
});

test("hot keys: a key that becomes hot among many cold ones is found, and later forgotten", () => {
  const tracker = new HotKeys(seeded("sample"));
  for (let at = 0; at < 100_000; at++) {
    tracker.count(at / 100, `b/${at}` as Key, false);
    if (at >= 80_000 && at % 4 === 0) tracker.count(at / 100, keyOf("b", "late"), true);
  }
  const [first] = tracker.list(1_000, 1);
  assert.equal(first?.key, "late");
  assert.ok(first.writesPerSecond > 4_500 && first.writesPerSecond <= 5_000);
  assert.equal(tracker.list(1.5 * WINDOW_MS, 1)[0]?.key, "late");
  assert.deepEqual(tracker.list(2 * WINDOW_MS, 1), []);
});
