import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskReads } from "./disk-reads.ts";

test("disk reads: become slow after a few waits, and fast after several fast probes", (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const reads = new DiskReads();
  const read = (ms: number, weight = 1): boolean => {
    now += ms;
    reads.record(now - ms, weight);
    return reads.isSlow;
  };
  const waits = (): boolean[] => Array.from({ length: 5 }, () => read(2));
  const probe = (ms: number): boolean => {
    assert.deepEqual([reads.takeProbe(), reads.takeProbe()], [true, false]);
    return read(ms);
  };
  assert.ok(!read(5_000), "one pause of the process is not a slow disk");
  for (let i = 0; i < 100; i++) assert.ok(!read(0.01) && !read(2, 50));
  assert.deepEqual(waits(), [false, false, false, false, true]);

  for (let i = 0; i < 100; i++) assert.ok(read(0.01), "only probes count");
  for (let i = 0; i < 15; i++) assert.ok(probe(0.01));
  assert.ok(probe(2), "a slow probe starts the count again");
  assert.ok(!reads.takeProbe(), "the next probe waits");
  now += 250;
  for (let i = 0; i < 15; i++) assert.ok(probe(0.01));
  assert.ok(!probe(0.01));
  assert.deepEqual(waits(), [false, false, false, false, true]);
});

test("disk reads: limits the reads in the thread pool, and starts the others in order", () => {
  const reads = new DiskReads();
  const started: number[] = [];
  const all = Array.from({ length: 10_000 }, (_, index) => index);
  for (const index of all) reads.enqueue(() => started.push(index));
  const limit = started.length;
  assert.ok(limit > 0 && limit < all.length);
  for (const index of all) {
    assert.equal(started.length, Math.min(limit + index, all.length));
    reads.onFinished();
  }
  assert.deepEqual(started, all);
  for (const index of all) reads.enqueue(() => started.push(index));
  assert.equal(started.length, all.length + limit);
});
