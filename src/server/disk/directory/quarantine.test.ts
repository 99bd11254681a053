/**
 * Tests that restored rows stay unverified until they are marked, and are moved aside when
 * discarded.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { keyOf } from "../../../core/model/keys/key.ts";
import { nodeId } from "../../../core/model/node-id.ts";
import type { Engine, BuiltInEngineKind } from "../../../core/storage/engine.ts";
import { quarantineData, nextQuarantinePath } from "./quarantine.ts";
import { NodeStorage } from "../node-storage.ts";
import { STORAGE_DEFAULTS } from "../resolved-storage.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";

const OWNER = { clusterId: "c", nodeId: "n1", layout: "1 replicas on n1" };
const SIZES = { segmentBytes: 65_536, reserveBytes: 65_536, tailCacheBytes: 65_536 };
const KEY = keyOf("b", "k");
const ROW = Uint8Array.of(1, 2, 3);

function open(dir: string, engine: BuiltInEngineKind): Promise<NodeStorage> {
  return NodeStorage.open({ ...STORAGE_DEFAULTS, ...SIZES, dir, engine }, OWNER);
}

function started(storage: NodeStorage): Engine {
  return storage.engine({ completed: () => {}, failed: (problem) => assert.fail(problem) });
}

async function stop(storage: NodeStorage, engine: Engine, isClean = true): Promise<void> {
  await new Promise<void>((closed) => engine.close(closed));
  await storage.close(isClean);
}

/** Writes one row to `dir` and copies the directory to `copy`. */
async function copyOf(dir: string, copy: string, engine: BuiltInEngineKind): Promise<void> {
  const storage = await open(dir, engine);
  assert.ok(storage.isVerified);
  await new Promise<void>((written) => {
    const writing = storage.engine({
      completed: () => writing.close(written),
      failed: (problem) => assert.fail(problem),
    });
    writing.write([{ partition: 0, key: KEY, row: ROW }], 1);
    writing.flush();
  });
  await storage.close(true);
  cpSync(dir, copy, { recursive: true });
}

for (const kind of ["log", "lmdb"] as const) {
  test(`quarantine: ${kind}: a copy stays unverified across restarts until it is marked as verified`, async (t) => {
    const copy = temporaryDirectory(t);
    await copyOf(temporaryDirectory(t), copy, kind);
    for (const [isClean, reason] of [
      [false, "copied"],
      [true, "unclean"],
      [false, "clean"],
    ] as const) {
      const waiting = await open(copy, kind);
      assert.deepEqual([waiting.isVerified, waiting.reason], [false, reason]);
      await stop(waiting, started(waiting), isClean);
    }
    const settled = await open(copy, kind);
    await settled.markVerified();
    assert.ok(settled.isVerified);
    const engine = started(settled);
    assert.deepEqual(engine.get(0, KEY), ROW);
    await stop(settled, engine, false);
    const later = await open(copy, kind);
    assert.deepEqual([later.isVerified, later.quarantined], [true, []]);
    await stop(later, started(later));
  });

  test(`quarantine: ${kind}: moves all rows aside, and the next boot has none`, async (t) => {
    const copy = temporaryDirectory(t);
    await copyOf(temporaryDirectory(t), copy, kind);
    const waiting = await open(copy, kind);
    const quarantinePath = waiting.quarantineOnClose();
    assert.equal(quarantinePath, join(copy, `${kind}.quarantine-1`));
    assert.ok(!existsSync(quarantinePath));
    await stop(waiting, started(waiting));
    assert.deepEqual([existsSync(quarantinePath), existsSync(join(copy, kind))], [true, false]);
    const fresh = await open(copy, kind);
    assert.deepEqual(
      [fresh.isVerified, fresh.findings, fresh.quarantined],
      [true, "", [quarantinePath]],
    );
    assert.notDeepEqual(fresh.identity.actor, waiting.identity.actor);
    const engine = started(fresh);
    assert.equal(engine.get(0, KEY), undefined);
    await stop(fresh, engine);
    const again = await open(copy, kind);
    assert.deepEqual([again.reason, again.isVerified], ["clean", true]);
    await stop(again, started(again));
  });
}

test("quarantine: each quarantined store gets the next number", (t) => {
  const dir = temporaryDirectory(t);
  for (const number of [1, 2, 10, 11]) {
    if (number === 10) mkdirSync(join(dir, "log.quarantine-9"));
    mkdirSync(join(dir, "log"));
    const quarantinePath = nextQuarantinePath(dir, "log");
    assert.equal(quarantinePath, join(dir, `log.quarantine-${number}`));
    quarantineData(dir, "log", quarantinePath);
  }
  assert.throws(() => quarantineData(dir, "log", join(dir, "x")), /could not move its rows/);
});

test("quarantine: a node that joins again keeps every copy of its old rows, and its new id", async (context) => {
  for (const engine of ["log", "lmdb"] as const) {
    const root = temporaryDirectory(context);
    const dir = join(root, "node");
    await copyOf(dir, join(root, "copy"), engine);
    const settings = { ...STORAGE_DEFAULTS, ...SIZES, dir, engine };
    for (const [member, next, number] of [
      ["n1", "n1~2", 1],
      ["n1~2", "n1~3", 2],
    ] as const) {
      // A starting node reads its layout, and closes the directory before it opens it again.
      const old = await open(dir, engine);
      assert.deepEqual([old.identity.nodeId, old.persistedLayout], [member, undefined]);
      await old.close(true);
      const storage = await NodeStorage.open(settings, OWNER, nodeId(next));
      assert.deepEqual(storage.removedRows, {
        member,
        path: join(dir, `${engine}.quarantine-${number}`),
      });
      assert.deepEqual([storage.reason, storage.findings], ["first", ""]);
      const rows = started(storage);
      assert.equal(rows.stats().keys, 0);
      await stop(storage, rows);
    }
    assert.equal(readdirSync(dir).filter((name) => name.startsWith(`${engine}.`)).length, 2);
  }
});

/** Leaves `dir` as a member does that has handed over its one row. */
async function handOver(root: string, engine: BuiltInEngineKind): Promise<string> {
  const dir = join(root, "node");
  await copyOf(dir, join(root, "copy"), engine);
  const leaving = await open(dir, engine);
  leaving.markHandedOverOnClose();
  await stop(leaving, started(leaving));
  return dir;
}

/** Opens the directory twice, as a node does that joins again. */
async function rejoin(
  dir: string,
  engine: BuiltInEngineKind,
  id: string,
  restored = false,
): Promise<NodeStorage["removedRows"]> {
  const settings = { ...STORAGE_DEFAULTS, ...SIZES, dir, engine, restored };
  const old = await NodeStorage.open(settings, OWNER);
  await stop(old, started(old));
  const storage = await NodeStorage.open(settings, OWNER, nodeId(id));
  const rows = started(storage);
  assert.equal(rows.stats().keys, 0);
  await stop(storage, rows);
  return storage.removedRows;
}

function leftoverNames(dir: string): readonly string[] {
  return readdirSync(dir).filter((name) => /quarantine|deleting|handed-over/.test(name));
}

test("quarantine: rows that were handed over are deleted, but not those of the next member", async (t) => {
  for (const engine of ["log", "lmdb"] as const) {
    const dir = await handOver(temporaryDirectory(t), engine);
    assert.deepEqual(await rejoin(dir, engine, "n1~2"), { member: "n1", path: undefined });
    assert.deepEqual(leftoverNames(dir), []);
    await rejoin(dir, engine, "n1~3");
    assert.deepEqual(leftoverNames(dir), [`${engine}.quarantine-1`]);
  }
});

test("quarantine: a handover does not apply to rows that were restored after it", async (t) => {
  const dir = await handOver(temporaryDirectory(t), "log");
  await rejoin(dir, "log", "n1~2", true);
  assert.deepEqual(leftoverNames(dir), ["log.quarantine-1"]);
});

test("quarantine: the next boot completes an interrupted deletion", async (t) => {
  const dir = await handOver(temporaryDirectory(t), "log");
  renameSync(join(dir, "log"), join(dir, "rows.deleting"));
  const storage = await open(dir, "log");
  await stop(storage, started(storage));
  assert.deepEqual(leftoverNames(dir), []);
});
