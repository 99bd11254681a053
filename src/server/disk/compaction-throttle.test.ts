import assert from "node:assert/strict";
import { test } from "node:test";
import { SLICE_BYTES_MAX, SLICE_BYTES_MIN, CompactionThrottle } from "./compaction-throttle.ts";

const UNUSED = { bytesChanged: 0, memoryReads: 0, diskReads: 0, isFull: false, writesRejected: 0 };

test("compaction throttle: uses small slices during reads, and large ones when idle or full", () => {
  const throttle = new CompactionThrottle();
  assert.equal(throttle.next(0, UNUSED), SLICE_BYTES_MAX);
  const read = { ...UNUSED, diskReads: 1 };
  assert.equal(throttle.next(10, read), SLICE_BYTES_MIN);
  assert.equal(throttle.next(20, { ...read, isFull: true }), SLICE_BYTES_MAX);
  assert.equal(throttle.next(900, read), SLICE_BYTES_MIN);
  assert.equal(throttle.next(1_010, read), SLICE_BYTES_MAX);
});

test("compaction throttle: keeps up with steady and bursty writes", () => {
  for (const every of [1, 100]) {
    const throttle = new CompactionThrottle();
    let [bytesChanged, worked] = [0, 0];
    for (let slice = 0; slice < 1_000; slice++) {
      if (slice % every === 0) bytesChanged += every * 30_000;
      worked += throttle.next(slice * 10, { ...UNUSED, bytesChanged, diskReads: slice });
    }
    assert.ok(worked > 7 * bytesChanged && worked < 10 * bytesChanged, `${worked} bytes`);
  }
});

test("compaction throttle: drops the backlog when the engine has caught up", () => {
  const throttle = new CompactionThrottle();
  const written = { ...UNUSED, bytesChanged: 10_000_000 };
  throttle.next(0, written);
  throttle.onCaughtUp();
  assert.equal(throttle.next(250, written), SLICE_BYTES_MIN);
});

test("compaction throttle: uses large slices after a write is rejected for lack of space", () => {
  const throttle = new CompactionThrottle();
  for (const diskReads of [1, 2, 3]) {
    assert.equal(
      throttle.next(diskReads, { ...UNUSED, diskReads, writesRejected: 1 }),
      SLICE_BYTES_MAX,
    );
  }
});
