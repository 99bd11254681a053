/** Tests how a boot reacts when the rows do not match the identity. */
import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { keyOf } from "../../core/model/keys/key.ts";
import type { BuiltInEngineKind } from "../../core/storage/engine.ts";
import { openDataDirectory } from "./directory/data-directory.ts";
import { NodeStorage } from "./node-storage.ts";
import { STORAGE_DEFAULTS } from "./resolved-storage.ts";
import { temporaryDirectory } from "./temporary-directory.fixture.ts";

const OWNER = { clusterId: "c", nodeId: "n1", layout: "1 replicas on n1" };
const SIZES = { segmentBytes: 65_536, reserveBytes: 65_536, tailCacheBytes: 65_536 };

function open(dir: string, engine: BuiltInEngineKind): Promise<NodeStorage> {
  return NodeStorage.open({ ...STORAGE_DEFAULTS, ...SIZES, dir, engine }, OWNER);
}

/** Writes `rows` rows and stops. */
async function boot(storage: NodeStorage, rows: number, isClean = true): Promise<void> {
  await new Promise<void>((written) => {
    let left = rows;
    const engine = storage.engine({
      completed: () => --left === 0 && engine.close(written),
      failed: (problem) => assert.fail(problem),
    });
    for (let i = 0; i < rows; i++) {
      engine.write([{ partition: 0, key: keyOf("b", `k${i}`), row: new Uint8Array(100) }], i);
      engine.flush();
    }
    if (rows === 0) engine.close(written);
  });
  await storage.close(isClean);
}

/** Rewrites the identity without a store mark or layout digest, as an earlier release wrote it. */
async function forgetRows(dir: string): Promise<void> {
  const directory = await openDataDirectory(dir);
  const { stored } = directory.identityFile;
  assert.ok(stored.kind === "found");
  const identity = { ...stored.identity, rows: undefined, layout: "" };
  await new Promise((written) => directory.identityFile.write(identity, written));
  await new Promise((closed) => directory.close(closed));
}

for (const engine of ["log", "lmdb"] as const) {
  test(`node storage: ${engine}: restoring only the rows causes a new actor`, async (t) => {
    const dir = temporaryDirectory(t);
    const rows = join(dir, engine);
    const backup = join(temporaryDirectory(t), "rows");
    await boot(await open(dir, engine), 1);
    cpSync(rows, backup, { recursive: true });
    const since = await open(dir, engine);
    assert.equal(since.reason, "clean");
    await boot(since, 2);
    rmSync(rows, { recursive: true });
    cpSync(backup, rows, { recursive: true });
    const setBack = await open(dir, engine);
    assert.equal(setBack.reason, "restored");
    assert.match(setBack.findings, /rolled back/);
    assert.notDeepEqual(setBack.identity.actor, since.identity.actor);
    await boot(setBack, 0);
    const next = await open(dir, engine);
    assert.equal(next.reason, "clean");
    await boot(next, 0);
  });

  test(`node storage: ${engine}: an unmounted row volume causes a new actor`, async (t) => {
    const dir = temporaryDirectory(t);
    const rows = join(dir, engine);
    const mounted = join(temporaryDirectory(t), "rows");
    const first = await open(dir, engine);
    await boot(first, 3);
    cpSync(rows, mounted, { recursive: true });
    for (const name of readdirSync(rows)) rmSync(join(rows, name));
    const empty = await open(dir, engine);
    assert.equal(empty.reason, "restored");
    assert.equal(empty.findings, "all rows are missing");
    await boot(empty, 1);
    // The remounted rows have a higher write count, but belong to another store.
    rmSync(rows, { recursive: true });
    cpSync(mounted, rows, { recursive: true });
    const again = await open(dir, engine);
    assert.equal(again.reason, "restored");
    await boot(again, 0);
  });

  test(`node storage: ${engine}: detects missing rows with an identity from an earlier release`, async (t) => {
    const dir = temporaryDirectory(t);
    await boot(await open(dir, engine), 1);
    await forgetRows(dir);
    const known = await open(dir, engine);
    assert.deepEqual([known.reason, known.findings], ["clean", ""]);
    await boot(known, 0);
    await forgetRows(dir);
    for (const name of readdirSync(join(dir, engine))) rmSync(join(dir, engine, name));
    const empty = await open(dir, engine);
    assert.deepEqual([empty.reason, empty.findings], ["unclean", "all rows are missing"]);
    await boot(empty, 0);
  });

  test(`node storage: ${engine}: reports no loss for a node that never had writes`, async (t) => {
    const dir = temporaryDirectory(t);
    await boot(await open(dir, engine), 0, false);
    const second = await open(dir, engine);
    assert.deepEqual([second.reason, second.findings], ["unclean", ""]);
    await boot(second, 0);
    const third = await open(dir, engine);
    assert.deepEqual([third.reason, third.findings], ["clean", ""]);
    await boot(third, 0);
  });
}
