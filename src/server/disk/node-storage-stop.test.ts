/** Tests that closing a node's storage reports failures and leaves no operation running. */
import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { test, type TestContext } from "node:test";
import { keyOf } from "../../core/model/keys/key.ts";
import type { Engine, BuiltInEngineKind } from "../../core/storage/engine.ts";
import { openDataDirectory } from "./directory/data-directory.ts";
import { Database } from "./engines/database.ts";
import { NodeStorage } from "./node-storage.ts";
import { STORAGE_DEFAULTS } from "./resolved-storage.ts";
import { temporaryDirectory } from "./temporary-directory.fixture.ts";

const OWNER = { clusterId: "c", nodeId: "n1", layout: "1 replicas on n1" };
const SIZES = { segmentBytes: 65_536, reserveBytes: 65_536, tailCacheBytes: 65_536 };
const KEY = keyOf("b", "k");

function open(dir: string, engine: BuiltInEngineKind): Promise<NodeStorage> {
  return NodeStorage.open({ ...STORAGE_DEFAULTS, ...SIZES, dir, engine }, OWNER);
}

function put(engine: Engine, rowBytes: number): void {
  engine.write([{ partition: 0, key: KEY, row: new Uint8Array(rowBytes) }], 1);
  engine.flush();
}

async function wasClean(dir: string): Promise<boolean> {
  const directory = await openDataDirectory(dir);
  const { stored } = directory.identityFile;
  await new Promise((closed) => directory.close(closed));
  return stored.kind === "found" && stored.identity.isClean;
}

type Sync = (descriptor: number, result: fs.NoParamCallback) => void;

/** Replaces `fs.fdatasync` until the test ends. */
function replaceSync(context: TestContext, call: (original: Sync) => Sync): void {
  const original = fs.fdatasync;
  fs.fdatasync = Object.assign(call(original), { __promisify__: original.__promisify__ });
  syncBuiltinESMExports();
  context.after(() => {
    fs.fdatasync = original;
    syncBuiltinESMExports();
  });
}

for (const engine of ["log", "lmdb"] as const) {
  test(`node storage: ${engine}: an aborted boot and an unclean shutdown release the directory`, async (t) => {
    const dir = temporaryDirectory(t);
    await (await open(dir, engine)).close(true);
    const died = await open(dir, engine);
    assert.equal(died.reason, "clean");
    put(died.engine({ completed: () => {}, failed: () => {} }), 10);
    await died.close(false);
    const again = await open(dir, engine);
    assert.equal(again.reason, "unclean");
    await again.close(true);
  });
}

test("node storage: lmdb: a failed commit during shutdown makes the shutdown unclean", async (t) => {
  const dir = temporaryDirectory(t);
  const storage = await open(dir, "lmdb");
  const log: string[] = [];
  const made = storage.engine({
    completed: () => assert.fail("completed"),
    failed: (problem) => log.push(problem),
  });
  t.mock.method(Database.prototype, "commit", () => Promise.reject(new Error("EIO: i/o error")));
  put(made, 10);
  await new Promise<void>((closed) => made.close(closed));
  assert.match(log[0]!, /could not be written: EIO/);
  await assert.rejects(storage.close(true), /did not shut down cleanly: .*EIO/);
  assert.equal(await wasClean(dir), false);
});

test("node storage: log: a failed sync during shutdown is reported and makes the shutdown unclean", async (t) => {
  const dir = temporaryDirectory(t);
  const storage = await open(dir, "log");
  const log: string[] = [];
  const made = await new Promise<Engine>((written) => {
    const engine = storage.engine({
      completed: () => written(engine),
      failed: (problem) => log.push(problem),
    });
    put(engine, 10);
  });
  const error = Object.assign(new Error("EIO: i/o error"), { code: "EIO", errno: -5 });
  replaceSync(t, () => (_, result) => void setImmediate(result, error));
  await new Promise<void>((closed) => made.close(closed));
  assert.match(log[0]!, /could not sync .*manifest/);
  await assert.rejects(storage.close(true), /did not shut down cleanly/);
  assert.equal(await wasClean(dir), false);
});

test("node storage: log: the directory stays locked while a disk operation is pending", async (t) => {
  const dir = temporaryDirectory(t);
  const storage = await open(dir, "log");
  const made = storage.engine({ completed: () => {}, failed: () => {} });
  const goOn = await new Promise<() => void>((stalled) => {
    replaceSync(
      t,
      (sync) =>
        (...all) =>
          stalled(() => sync(...all)),
    );
    put(made, 10);
  });
  let isClosed = false;
  const closing = storage.close(false).then(() => (isClosed = true));
  for (let turns = 0; turns < 20; turns++) await new Promise((turn) => setImmediate(turn));
  assert.ok(!isClosed);
  await assert.rejects(open(dir, "log"), /in use by this process/);
  goOn();
  await closing;
});
