import assert from "node:assert/strict";
import { test } from "node:test";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import { type Key, keyOf } from "../../model/ring/key.ts";
import { TombstoneIndex, type RoundSize } from "./tombstone-index.ts";
import type { TombstoneGcStore } from "./store.ts";

const DIGEST = { high: 1, low: 2 };
const keys = Array.from({ length: 9 }, (_, index) => keyOf("b", `k${index}`));

/** The rows of one partition in key order, without those in `gone`. */
function rowsOf(
  all: readonly Key[],
  gone: ReadonlySet<Key> = new Set(),
): Pick<TombstoneGcStore, "scan" | "mayBeCollectable"> {
  return {
    scan: (_partition, from, limit) => {
      const start = typeof from === "number" ? from : 0;
      const entries = all
        .map((key, index) => ({ key, row: Uint8Array.of(index) }))
        .slice(start, start + limit)
        .filter(({ key }) => !gone.has(key));
      return { entries, next: start + limit < all.length ? start + limit : undefined };
    },
    mayBeCollectable: () => true,
  };
}

/** Creates an index over nine rows in one partition. The even-numbered rows are tombstones. */
function tombstones(trackedMax: number): TombstoneIndex {
  const collectableDigest = (row: Uint8Array): RecordDigest | undefined =>
    row[0]! % 2 === 0 ? DIGEST : undefined;
  return new TombstoneIndex({ ...rowsOf(keys), collectableDigest }, trackedMax);
}

const TOMBSTONE = Uint8Array.of(0);
const ANY: RoundSize = { keysMax: 100, bytesMax: 1_000_000 };
const TWO: RoundSize = { ...ANY, keysMax: 2 };

test("tombstone index: a scan finds tombstones of earlier boots, which are eligible one round later", () => {
  const all = tombstones(100);
  all.setPartitions([3]);
  while (!all.isScanned) all.scan(2);
  assert.deepEqual(all.takeBatch(ANY), []);
  const found = all.takeBatch(ANY);
  assert.deepEqual(
    found.map(({ key }) => key),
    keys.filter((_, index) => index % 2 === 0),
  );
  assert.ok(found.every(({ partition }) => partition === 3));
  assert.equal(all.count, 0);
});

test("tombstone index: a layout change does not affect partitions that are still tracked", () => {
  const all = tombstones(100);
  all.setPartitions([3, 4]);
  all.scan(5);
  all.setPartitions([2, 3]);
  all.scan(4);
  all.setPartitions([3]);
  assert.ok(all.isScanned);
  all.takeBatch(ANY);
  assert.equal(all.takeBatch(ANY).length, 5);
  all.setPartitions([4]);
  all.setPartitions([3]);
  assert.ok(!all.isScanned);
  assert.equal(all.count, 0);
});

test("tombstone index: tombstones beyond the capacity are found by a later scan", () => {
  const few = tombstones(2);
  few.setPartitions([3]);
  const found: string[] = [];
  for (let round = 0; round < 20; round++) {
    for (let slice = 0; slice < 9; slice++) few.scan(2);
    for (const { key } of few.takeBatch(TWO)) {
      found.push(key);
      few.done(key);
    }
  }
  for (const [index, key] of keys.entries()) {
    assert.equal(found.includes(key), index % 2 === 0, key);
  }
});

test("tombstone index: a partition that overflowed the index is scanned again", () => {
  const full = tombstones(2);
  full.setPartitions([3]);
  full.scan(6);
  full.onRow(3, keys[0]!, TOMBSTONE);
  full.takeBatch(ANY);
  for (const { key } of full.takeBatch(ANY)) full.done(key);
  for (let slice = 0; slice < 2; slice++) full.scan(6);
  assert.ok(!full.isScanned);
});

test("tombstone index: a key that is found again is tracked once", () => {
  const some = tombstones(100);
  some.onRow(1, keys[0]!, TOMBSTONE);
  some.takeBatch(ANY);
  some.onRow(1, keys[0]!, TOMBSTONE);
  assert.equal(some.takeBatch(ANY).length, 1);
  some.onRow(1, keys[0]!, TOMBSTONE);
  assert.equal(some.takeBatch(ANY).length, 0);
  assert.equal(some.count, 1);
});

test("tombstone index: blocked tombstones leave capacity for others, even if scanned first", () => {
  const few = tombstones(2);
  few.setPartitions([3]);
  const found = new Set<string>();
  for (let round = 0; round < 20; round++) {
    for (let slice = 0; slice < 9; slice++) few.scan(2);
    for (const { key } of few.takeBatch(ANY)) {
      found.add(key);
      if (key !== keys[0] && key !== keys[2]) few.done(key);
    }
  }
  assert.equal(found.size, 5);
});

test("tombstone index: a batch respects the key and byte limits, and the rest follows later", () => {
  const all = tombstones(100);
  for (let index = 0; index < 6; index++) all.onRow(1, keys[index]!, TOMBSTONE);
  all.takeBatch(ANY);
  const bytes = 3 * (keys[0]!.length + 10);
  assert.equal(all.takeBatch({ keysMax: 4, bytesMax: bytes }).length, 3);
  assert.equal(all.takeBatch({ keysMax: 2, bytesMax: bytes }).length, 2);
  assert.equal(all.takeBatch({ keysMax: 2, bytesMax: 1 }).length, 1);
});

test("tombstone index: no number of blocked tombstones starves the others", () => {
  for (const [capacity, keysMax, slice] of [
    [1, 1, 2],
    [2, 1, 2],
    [4, 2, 2],
    [8, 4, 2],
    [2, 100, 2],
    [2, 100, 256],
  ] as const) {
    for (let stuck = 0; stuck <= 3 * (capacity + keysMax); stuck++) {
      const names = Array.from({ length: stuck + 3 }, (_, index) => keyOf("b", `k${index}`));
      const gone = new Set<Key>();
      const all = new TombstoneIndex(
        { ...rowsOf(names, gone), collectableDigest: () => DIGEST },
        capacity,
      );
      all.setPartitions([3]);
      for (let round = 0; round < 2_000 && gone.size < 3; round++) {
        for (let scan = 0; scan < 40; scan++) all.scan(slice);
        for (const { key } of all.takeBatch({ ...ANY, keysMax })) {
          if (names.indexOf(key) < stuck) continue;
          gone.add(key);
          all.done(key);
        }
      }
      assert.equal(gone.size, 3, `capacity ${capacity}, batches of ${keysMax}, ${stuck} blocked`);
    }
  }
});
