import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskSpaceGuard } from "./disk-space-guard.ts";

const MIB = 1024 * 1024;

test("disk space guard: reserves space for a whole write and releases it after the commit", () => {
  let freeBytes = 74 * MIB;
  const guard = new DiskSpaceGuard(() => freeBytes);
  assert.ok(guard.tryReserve(1, 4 * MIB, false));
  assert.ok(!guard.tryReserve(1, 4 * MIB, false), "pending writes count against the free space");
  assert.ok(guard.tryReserve(1, 100, false));
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(1, 4 * MIB, false), "writes in flight count against the free space");
  guard.onCommitStarted();
  assert.ok(guard.tryReserve(1, 4 * MIB, false));
  freeBytes = 64 * MIB;
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(0, 1, false));
  assert.ok(guard.tryReserve(1, 1, true), "a removal may use the reserved bytes");
  freeBytes = 10 * 1024;
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(1, 1, true), "a removal may not exceed the free space");
  freeBytes = 80 * MIB;
  assert.ok(
    guard.tryReserve(1, 100, false),
    "the free space is checked again when a write does not fit",
  );
});
