import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskSpaceGuard } from "./disk-space-guard.ts";

const MIB = 1024 * 1024;

test("room is taken as a whole or not at all, and given back by the disk", () => {
  let freeBytes = 74 * MIB;
  const guard = new DiskSpaceGuard(() => freeBytes);
  assert.ok(guard.tryReserve(1, 4 * MIB, false));
  assert.ok(!guard.tryReserve(1, 4 * MIB, false), "what is waiting takes its room");
  assert.ok(guard.tryReserve(1, 100, false));
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(1, 4 * MIB, false), "and what is under way");
  guard.onCommitStarted();
  assert.ok(guard.tryReserve(1, 4 * MIB, false));
  freeBytes = 64 * MIB;
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(0, 1, false));
  assert.ok(guard.tryReserve(1, 1, true), "a removal goes on into what is kept free");
  freeBytes = 10 * 1024;
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(1, 1, true), "and no further");
  freeBytes = 80 * MIB;
  assert.ok(guard.tryReserve(1, 100, false), "looked at anew when it is short");
});
