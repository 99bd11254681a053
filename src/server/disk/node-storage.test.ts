import assert from "node:assert/strict";
import {
  cpSync,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { keyOf } from "../../core/model/keys/key.ts";
import { openDataDirectory } from "./directory/data-directory.ts";
import { DirectoryError, DirectoryLockedError } from "./directory/directory-error.ts";
import { NodeStorage } from "./node-storage.ts";
import { BootMarker } from "./directory/boot-marker.ts";
import { STORAGE_DEFAULTS, type StorageSettings } from "./resolved-storage.ts";
import { temporaryDirectory } from "./temporary-directory.fixture.ts";

const OWNER = { clusterId: "c", nodeId: "n1", layout: "1 replicas on n1" };
const KEY = keyOf("b", "k");
const ROW = Uint8Array.of(1, 2, 3);
const SIZES = { segmentBytes: 65_536, reserveBytes: 65_536, tailCacheBytes: 65_536 };

function settings(dir: string, more: Partial<StorageSettings> = {}): StorageSettings {
  return { ...STORAGE_DEFAULTS, ...SIZES, dir, ...more };
}

/** Writes one row and stops with a clean or unclean shutdown. */
async function bootAndStop(storage: NodeStorage, isClean: boolean): Promise<void> {
  await new Promise<void>((written) => {
    const engine = storage.engine({
      completed: () => engine.close(written),
      failed: (problem) => assert.fail(problem),
    });
    engine.write([{ partition: 0, key: KEY, row: ROW }], 1);
    engine.flush();
  });
  await storage.close(isClean);
}

test("node storage: keeps the actor across boots and raises the boot floor after a crash", async (t) => {
  const dir = temporaryDirectory(t);
  const first = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(first.reason, "first");
  await bootAndStop(first, true);
  const second = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(second.reason, "clean");
  assert.deepEqual(second.identity.actor, first.identity.actor);
  assert.equal(second.identity.generation, first.identity.generation + 1);
  await bootAndStop(second, false);
  const third = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(third.reason, "unclean");
  assert.equal(third.epochs.bootFloor, second.identity.leaseEnd);
  await third.close(true);
});

test("node storage: keeps member addresses across boots, but not in a copy", async (t) => {
  const dir = temporaryDirectory(t);
  const copy = temporaryDirectory(t);
  const first = await NodeStorage.open(settings(dir), OWNER);
  first.storeAddress("n2", "db2:7400");
  await bootAndStop(first, true);
  cpSync(dir, copy, { recursive: true });
  const second = await NodeStorage.open(settings(dir), OWNER);
  assert.deepEqual(second.addresses, ["db2:7400"]);
  await second.close(true);
  const clone = await NodeStorage.open(settings(copy), OWNER);
  assert.deepEqual([clone.reason, clone.addresses], ["copied", []]);
  await clone.close(true);
  const restored = await NodeStorage.open(settings(dir, { restored: true }), OWNER);
  assert.deepEqual([restored.reason, restored.addresses], ["restored", []]);
  await restored.close(true);
});

test("node storage: a copied or restored directory gets a new actor", async (t) => {
  const dir = temporaryDirectory(t);
  const first = await NodeStorage.open(settings(dir), OWNER);
  await bootAndStop(first, true);
  const copy = temporaryDirectory(t);
  cpSync(dir, copy, { recursive: true });
  const clone = await NodeStorage.open(settings(copy), OWNER);
  assert.equal(clone.reason, "copied");
  assert.notDeepEqual(clone.identity.actor, first.identity.actor);
  const engine = clone.engine({ completed: () => {}, failed: () => {} });
  assert.deepEqual(engine.get(0, KEY), ROW);
  await new Promise<void>((closed) => engine.close(closed));
  await clone.close(true);
  const restored = await NodeStorage.open(settings(dir, { restored: true }), OWNER);
  assert.equal(restored.reason, "restored");
  await restored.close(true);
});

test("node storage: detects a directory refilled from a backup", async (t) => {
  const dir = temporaryDirectory(t);
  await bootAndStop(await NodeStorage.open(settings(dir), OWNER), true);
  const backup = temporaryDirectory(t);
  cpSync(dir, backup, { recursive: true });
  const since = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(since.reason, "clean");
  await bootAndStop(since, true);
  for (const name of readdirSync(dir)) rmSync(join(dir, name), { recursive: true });
  cpSync(backup, dir, { recursive: true });
  const refilled = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(refilled.reason, "copied");
  await refilled.close(true);
});

test("node storage: detects a restore by a tool that skips unchanged files", async (t) => {
  const dir = temporaryDirectory(t);
  await bootAndStop(await NodeStorage.open(settings(dir), OWNER), true);
  const backup = temporaryDirectory(t);
  cpSync(dir, backup, { recursive: true, preserveTimestamps: true });
  const since = await NodeStorage.open(settings(dir), OWNER);
  await bootAndStop(since, true);
  restoreCopy(backup, dir);
  const refilled = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(refilled.reason, "copied");
  assert.notDeepEqual(refilled.identity.actor, since.identity.actor);
  await refilled.close(true);
});

test("node storage: keeps the actor if a boot is interrupted before or after the identity write", async (t) => {
  const dir = temporaryDirectory(t);
  const first = await NodeStorage.open(settings(dir), OWNER);
  await bootAndStop(first, true);
  for (const isIdentityWritten of [false, false, true, true, false]) {
    await cutOffBoot(dir, isIdentityWritten);
    const next = await NodeStorage.open(settings(dir), OWNER);
    assert.equal(next.reason, "clean");
    assert.deepEqual(next.identity.actor, first.identity.actor);
    await bootAndStop(next, true);
    assert.equal(readdirSync(dir).filter((name) => name.startsWith("place-")).length, 1);
  }
  for (const isIdentityWritten of [true, false, true]) await cutOffBoot(dir, isIdentityWritten);
  const last = await NodeStorage.open(settings(dir), OWNER);
  assert.deepEqual(last.identity.actor, first.identity.actor);
  await last.close(true);
});

test("node storage: detects a restore from a hard-link backup", async (t) => {
  const dir = temporaryDirectory(t);
  await bootAndStop(await NodeStorage.open(settings(dir), OWNER), true);
  const backup = temporaryDirectory(t);
  linkAll(dir, backup);
  for (let boots = 0; boots < 2; boots++) {
    await bootAndStop(await NodeStorage.open(settings(dir), OWNER), true);
  }
  for (const name of readdirSync(dir)) rmSync(join(dir, name), { recursive: true });
  linkAll(backup, dir);
  const refilled = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(refilled.reason, "copied");
  await refilled.close(true);
});

/** Copies a directory with hard links, like `cp -al`. */
function linkAll(from: string, to: string): void {
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    const [old, now] = [join(from, entry.name), join(to, entry.name)];
    if (!entry.isDirectory()) {
      linkSync(old, now);
      continue;
    }
    mkdirSync(now);
    linkAll(old, now);
  }
}

/** Runs a boot up to the new boot marker, and optionally up to the identity write. */
async function cutOffBoot(dir: string, isIdentityWritten: boolean): Promise<void> {
  const directory = await openDataDirectory(dir);
  const { identityFile } = directory;
  assert.ok(identityFile.stored.kind === "found");
  const mark = new BootMarker(directory);
  await mark.rotate();
  const identity = { ...identityFile.stored.identity, dirFingerprint: mark.fingerprint };
  if (isIdentityWritten) {
    await new Promise((written) => identityFile.write(identity, written));
  }
  await new Promise((closed) => directory.close(closed));
}

/**
 * Restores like rsync: files that differ in size or mtime are copied and then renamed into place.
 */
function restoreCopy(backup: string, dir: string): void {
  for (const name of readdirSync(dir)) {
    if (!existsSync(join(backup, name))) rmSync(join(dir, name), { recursive: true });
  }
  for (const entry of readdirSync(backup, { withFileTypes: true })) {
    const [from, to] = [join(backup, entry.name), join(dir, entry.name)];
    if (entry.isDirectory()) {
      restoreCopy(from, to);
      continue;
    }
    const [old, now] = [statSync(from), statSync(to, { throwIfNoEntry: false })];
    if (now?.size === old.size && Math.abs(now.mtimeMs - old.mtimeMs) < 1) continue;
    cpSync(from, `${to}.new`, { preserveTimestamps: true });
    renameSync(`${to}.new`, to);
  }
}

test("node storage: reports missing rows and boots with a new actor", async (t) => {
  const dir = temporaryDirectory(t);
  const first = await NodeStorage.open(settings(dir), OWNER);
  await bootAndStop(first, true);
  rmSync(join(dir, "log"), { recursive: true });
  const second = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(second.reason, "restored");
  assert.equal(second.findings, "all rows are missing");
  assert.notDeepEqual(second.identity.actor, first.identity.actor);
  await second.close(true);
});

test("node storage: checks a missing or corrupt layout file against the identity", async (t) => {
  const dir = temporaryDirectory(t);
  const file = join(dir, "layout");
  const other = { ...OWNER, layout: "3 replicas on n1 n2 n3" };
  await bootAndStop(await NodeStorage.open(settings(dir), OWNER), true);
  for (const text of [undefined, "rot", "\0\0\0\0", other.layout]) {
    if (text === undefined) rmSync(file);
    else writeFileSync(file, text);
    await assert.rejects(NodeStorage.open(settings(dir), other), /its layout is/);
    const again = await NodeStorage.open(settings(dir), OWNER);
    assert.equal(again.reason, "clean");
    assert.equal(readFileSync(file, "utf8"), `${OWNER.layout}\n`);
    await bootAndStop(again, true);
  }
});

test("node storage: tolerates an interrupted first boot, and a rejected boot writes no layout", async (t) => {
  const dir = temporaryDirectory(t);
  writeFileSync(join(dir, "layout"), Buffer.alloc(40));
  await bootAndStop(await NodeStorage.open(settings(dir), OWNER), true);
  rmSync(join(dir, "layout"));
  const otherOwner = { clusterId: "d", nodeId: "n7", layout: "1 replicas on n7" };
  await assert.rejects(NodeStorage.open(settings(dir), otherOwner), /belongs to the cluster/);
  assert.ok(!existsSync(join(dir, "layout")));
});

test("node storage: a lease renewal does not overwrite a superseded identity", async (t) => {
  const dir = temporaryDirectory(t);
  const first = await NodeStorage.open(settings(dir), OWNER);
  const ahead = Date.now() + 86_400_000;
  await new Promise((done) => first.markSuperseded(ahead, done));
  while (!first.epochs.runsLow) first.epochs.take();
  first.renewLease();
  await first.close(false);
  const second = await NodeStorage.open(settings(dir), OWNER);
  assert.notDeepEqual(second.identity.actor, first.identity.actor);
  assert.ok(second.identity.generation > ahead);
  await second.close(true);
});

test("node storage: releases the lock after a disk failure, even if closed twice", async (t) => {
  const dir = temporaryDirectory(t);
  const storage = await NodeStorage.open(settings(dir), OWNER);
  rmSync(join(dir, "log"), { recursive: true });
  const problem = await new Promise<string>((failed) => {
    const engine = storage.engine({ completed: () => assert.fail("completed"), failed });
    engine.write([{ partition: 0, key: KEY, row: ROW }], 1);
    engine.flush();
  });
  assert.match(problem, /could not .*data directory/);
  await Promise.all([storage.close(false), storage.close(false)]);
  const again = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(again.reason, "unclean");
  await again.close(true);
});

test("node storage: a directory belongs to one process, node, cluster, engine and layout", async (t) => {
  const dir = temporaryDirectory(t);
  const held = await NodeStorage.open(settings(dir), OWNER);
  await assert.rejects(NodeStorage.open(settings(dir), OWNER), DirectoryLockedError);
  await bootAndStop(held, true);
  const rejections = [
    [settings(dir), { ...OWNER, nodeId: "n2" }, /node "n1"/],
    [settings(dir), { ...OWNER, clusterId: "d" }, /cluster "c"/],
    [settings(dir), { ...OWNER, layout: "3 replicas on n1 n2 n3" }, /1 replicas on n1.*3 replicas/],
    [settings(dir, { engine: "lmdb" }), OWNER, /log engine.*lmdb/],
  ] as const;
  for (const [requested, owner, expected] of rejections) {
    await assert.rejects(NodeStorage.open(requested, owner), (error: unknown) => {
      assert.ok(error instanceof DirectoryError);
      assert.match(error.message, expected);
      return true;
    });
  }
  // The rejected boots did not modify the directory.
  const again = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(again.reason, "clean");
  await again.close(true);
});

test("node storage: rows without a valid identity get a new one", async (t) => {
  const dir = temporaryDirectory(t);
  const first = await NodeStorage.open(settings(dir), OWNER);
  await bootAndStop(first, true);
  for (const copy of ["identity-0", "identity-1"]) writeFileSync(join(dir, copy), "rot");
  const damaged = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(damaged.reason, "damaged");
  await damaged.close(true);
  for (const copy of ["identity-0", "identity-1"]) rmSync(join(dir, copy));
  const gone = await NodeStorage.open(settings(dir), OWNER);
  assert.equal(gone.reason, "first");
  await gone.close(true);
});
