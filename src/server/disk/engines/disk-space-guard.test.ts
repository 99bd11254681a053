import assert from "node:assert/strict";
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";
import { DiskSpaceGuard } from "./disk-space-guard.ts";

const MIB = 1024 * 1024;

test("disk space guard: reserves space for a whole write and releases it after the commit", (t) => {
  const reserveFile = join(temporaryDirectory(t), "reserve");
  let freeBytes = 26 * MIB;
  const guard = new DiskSpaceGuard(
    {
      reserveFile,
      reserveBytes: 4_096,
      freeBytes: () => freeBytes,
    },
    0,
  );
  assert.ok(guard.tryReserve(1, 4 * MIB, () => false));
  assert.ok(
    !guard.tryReserve(1, 4 * MIB, () => false),
    "pending writes count against the free space",
  );
  assert.ok(guard.tryReserve(1, 100, () => false));
  guard.onCommitStarted();
  assert.ok(
    !guard.tryReserve(1, 4 * MIB, () => false),
    "writes in flight count against the free space",
  );
  guard.onCommitStarted();
  assert.ok(guard.tryReserve(1, 4 * MIB, () => false));
  freeBytes = 16 * MIB;
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(0, 1, () => false));
  assert.ok(
    guard.tryReserve(1, 1, () => true),
    "a removal may use the headroom",
  );
  freeBytes = 10 * 1024;
  guard.onCommitStarted();
  assert.ok(!guard.tryReserve(1, 1, () => true), "a removal may not exceed the free space");
  freeBytes = 32 * MIB;
  assert.ok(
    guard.tryReserve(1, 100, () => false),
    "the free space is checked again when a write does not fit",
  );
});

test("disk space guard: releases the reserve on a full disk, and writes it again later", (t) => {
  const reserveFile = join(temporaryDirectory(t), "reserve");
  let diskBytes = 64 * MIB;
  const freeBytes = (): number => diskBytes - (existsSync(reserveFile) ? MIB : 0);
  const options = { reserveFile, reserveBytes: MIB, freeBytes };
  const guard = new DiskSpaceGuard(options, 0);
  assert.equal(statSync(reserveFile).size, MIB);

  diskBytes = MIB;
  guard.onCommitStarted();
  assert.deepEqual([existsSync(reserveFile), guard.isFull], [false, true]);
  assert.ok(!guard.tryReserve(1, 1, () => false));
  assert.ok(guard.tryReserve(1, 1, () => true));

  diskBytes = 16.5 * MIB;
  assert.deepEqual([guard.isFull, existsSync(reserveFile)], [true, false]);
  diskBytes = 18 * MIB;
  assert.deepEqual([guard.isFull, statSync(reserveFile).size], [false, MIB]);

  DiskSpaceGuard.releaseIfFull(options);
  assert.ok(existsSync(reserveFile));
  diskBytes = MIB;
  DiskSpaceGuard.releaseIfFull(options);
  assert.ok(!existsSync(reserveFile), "recovery needs space too");
});

test("disk space guard: resizes the reserve before a commit, and keeps the space for it", (t) => {
  const reserveFile = join(temporaryDirectory(t), "reserve");
  let diskBytes = 100 * MIB;
  const reserveMib = (): number => (existsSync(reserveFile) ? statSync(reserveFile).size / MIB : 0);
  const freeBytes = (): number => diskBytes - reserveMib() * MIB;
  const guard = new DiskSpaceGuard({ reserveFile, reserveBytes: 40 * MIB, freeBytes }, 0);
  const commit = (storeMib: number): readonly [number, boolean] => {
    guard.storeBytes = storeMib * MIB;
    guard.onCommitStarted();
    return [reserveMib(), guard.isFull];
  };
  assert.deepEqual(
    [0, 9, 30, 9, 0].map((storeMib) => commit(storeMib)[0]),
    [16, 32, 40, 40, 16],
  );
  diskBytes = 40 * MIB;
  assert.deepEqual(commit(7), [16, false]);
  assert.deepEqual(commit(9), [16, true]);
});
