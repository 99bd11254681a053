/** Tests `open` with custom engines, and that the exported suite rejects broken ones. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { type FileHandle, open as openFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { json, open, type StorageEngine } from "gramme";
import { engineOnDisk, temporaryDirectory } from "#src/conformance/engine-on-disk.ts";
import { openOrdered } from "#src/conformance/engine-source.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { parseKey } from "#src/server/disk/engines/database-keys.ts";
import { fileEngine } from "../../../examples/file-engine.ts";
import { bucketOfKind, KINDS } from "../../support/bucket-kinds.ts";
import { modifiedEngine } from "./broken-engines.ts";

/** Returns the URL of a module as a string literal. */
function urlOf(specifier: string): string {
  return JSON.stringify(import.meta.resolve(specifier));
}

for (const [exportName, pattern, message] of [
  ["buffering", "kills", /was completed, but -?\d+ is stored/],
  ["nonAtomic", "kills", /a write was applied partially/],
  ["forwardOnly", "both directions", /deep-equal/],
] as const) {
  test(`the suite rejects the engine ${exportName}`, () => {
    const file = join(temporaryDirectory(), "engine.test.mjs");
    // The bundle is the code that users get, and it has to find its own writer process.
    const [suite, engines] = ["../../../bundle/conformance.js", "./broken-engines.js"].map(urlOf);
    writeFileSync(
      file,
      `(await import(${suite})).testStorageEngine(new URL(${engines}), "${exportName}");`,
    );
    const { status, stdout } = spawnSync(
      process.execPath,
      [`--test-name-pattern=${pattern}`, file],
      { encoding: "utf8", env: { ...process.env, NODE_TEST_CONTEXT: undefined } },
    );
    assert.match(stdout, message);
    assert.equal(status, 1);
  });
}

test("a cluster member uses an engine that is a class instance", async () => {
  class Engine implements StorageEngine {
    readonly name = "instance";
    readonly #inner = fileEngine;
    open(directory: string): ReturnType<StorageEngine["open"]> {
      return this.#inner.open(directory);
    }
  }
  const storage = { engine: new Engine() };
  const node = { id: "n1", listen: "127.0.0.1:0", dataDir: temporaryDirectory(), storage };
  {
    await using db = await open({ node });
    await db.put("k", 1);
  }
  await using db = await open({ node });
  assert.equal(await db.get("k"), 1);
  const [status] = await db.status();
  assert.equal(status!.storage!.engine, "custom-instance");
  assert.equal(status!.storage!.boot, "clean");
});

test("a new store can declare a bucket although its first write is slow", async () => {
  let delay: Promise<void> | undefined;
  const engine = modifiedEngine((database) => ({
    write: async (changes) => {
      await delay;
      await database.write(changes);
    },
  }));
  await using db = await open({
    dataDir: temporaryDirectory(),
    engine,
    onEvent: () => void (delay ??= sleep(2_500)),
  });
  await db.bucket("jobs").configure({ kind: "linearizable" });
});

test("a directory cannot change its engine", async () => {
  const [custom, log] = [temporaryDirectory(), temporaryDirectory()];
  await (await open({ dataDir: custom, engine: fileEngine })).close();
  await (await open({ dataDir: log })).close();
  const written = { code: "OPEN_FAILED", message: /written by the custom-file engine/ };
  await assert.rejects(open({ dataDir: custom }), written);
  await assert.rejects(open({ dataDir: custom, engine: { ...fileEngine, name: "b" } }), written);
  await assert.rejects(open({ dataDir: log, engine: fileEngine }), /written by the log engine/);
});

test("rejects invalid engines and settings without printing the engine", async () => {
  const dataDir = temporaryDirectory();
  const engine = { ...fileEngine, password: "hunter2" };
  for (const [options, message] of [
    [{ dataDir, engine: { ...engine, name: "../a" } }, /storage.engine.name/],
    [{ dataDir, engine: { ...engine, open: undefined } }, /open method/],
    [{ dataDir, engine, sync: "never" }, /custom engine always syncs/],
    [{ dataDir, engine, segmentBytes: 1 << 20 }, /only to the engine log/],
    [{ node: { id: "n1", listen: "127.0.0.1:0", storage: { engine } } }, /requires a data dir/],
  ] as const) {
    const opening = open(options as never);
    await assert.rejects(opening, { code: "INVALID_ARGUMENT", message });
    await assert.rejects(opening, ({ message: text }: Error) => !text.includes(engine.password));
  }
});

test("open fails if the database breaks the contract, and then releases the directory", async () => {
  const dataDir = temporaryDirectory();
  const outside = Uint8Array.of(254);
  for (const [override, message] of [
    [{ get: async () => undefined }, /get must synchronously return/],
    [{ entries: () => [{ key: outside, value: outside }] }, /outside the range/],
    [{ entries: undefined }, /has no entries method/],
    [{ write: undefined }, /has no write method/],
  ] as const) {
    const engine = modifiedEngine(() => override as never);
    await assert.rejects(open({ dataDir, engine }), { code: "OPEN_FAILED", message });
  }
  await (await open({ dataDir, engine: fileEngine })).close();
});

test("rejects an engine that stores its data outside its directory", async () => {
  const elsewhere = temporaryDirectory();
  const engine: StorageEngine = { name: "remote", open: () => fileEngine.open(elsewhere) };
  const dataDir = temporaryDirectory();
  {
    await using db = await open({ dataDir, engine });
    await db.put("k", 1);
  }
  await assert.rejects(open({ dataDir, engine }), /outside its directory/);
});

test("a failed write is not acknowledged, and stops the node with an exception", async () => {
  const dataDir = temporaryDirectory();
  const program = `
    import { open } from ${urlOf("gramme")};
    import { modifiedEngine } from ${urlOf("./broken-engines.js")};
    let isFailing = false;
    const engine = modifiedEngine((database) => ({
      write(changes) {
        if (isFailing) throw new Error("the device is gone");
        return database.write(changes);
      },
    }));
    process.on("uncaughtException", ({ message }) => console.error(message));
    const db = await open({ dataDir: ${JSON.stringify(dataDir)}, engine });
    await db.put("k", 1);
    isFailing = true;
    await db.put("k", 2).catch(({ code }) => console.log(code));
    await db.get("k").catch(({ code }) => console.log(code));`;
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module"], {
    input: program,
    encoding: "utf8",
  });
  assert.equal(stdout, "OUTCOME_UNKNOWN\nQUORUM_NOT_MET\n");
  assert.match(stderr, /the device is gone/);
  await using db = await open({ dataDir, engine: fileEngine });
  assert.equal(await db.get("k"), 1);
});

test("a key whose read failed is still listed and counted correctly", async () => {
  const [written, removed] = [keyOf("b", "written"), keyOf("b", "removed")];
  const storage = modifiedEngine((database) => ({
    get: (key) => {
      if (parseKey(Buffer.from(key).toString("latin1")).isRow) throw new Error("unreadable");
      return database.get(key);
    },
  }));
  const { engine } = await engineOnDisk(
    (directory) => openOrdered(storage, directory),
    temporaryDirectory(),
    { completed: () => {}, failed: (problem) => assert.fail(problem) },
  );
  assert.equal(engine.get(1, written), DAMAGED);
  const row = Uint8Array.of(1);
  engine.write([{ partition: 1, key: written, row }], 1);
  engine.write([{ partition: 1, key: removed, row: undefined }], 2);
  assert.deepEqual(engine.scan(1, undefined, 9).entries, [{ key: written, row }]);
  assert.deepEqual(engine.stats(), { keys: 1, bytes: written.length + 1 });
  await new Promise<void>((closed) => engine.close(closed));
});

test("a failed first open does not bind the directory to that engine", async () => {
  const dataDir = temporaryDirectory();
  const engine: StorageEngine = { name: "x", open: () => assert.fail("no license") };
  await assert.rejects(open({ dataDir, engine }), /no license/);
  await (await open({ dataDir })).close();
  await assert.rejects(open({ dataDir, engine }), /written by the log engine/);
});

/** Returns an engine whose reads or writes throw while `shouldFail` returns true. */
function failingEngine(method: "entries" | "write", shouldFail: () => boolean): StorageEngine {
  return modifiedEngine((database) => ({
    [method]: (argument: never) => {
      if (shouldFail()) throw new Error("the device is gone");
      return database[method](argument);
    },
  }));
}

for (const kind of KINDS) {
  test(`${kind}: clear fails and the node stops if the keys are unreadable`, async () => {
    let isFailing = false;
    let onFatal!: (error: Error) => void;
    const failure = new Promise<Error>((resolve) => (onFatal = resolve));
    await using db = await open({
      dataDir: temporaryDirectory(),
      engine: failingEngine("entries", () => isFailing),
      onFatal,
    });
    const bucket = bucketOfKind(db, kind, "b", json());
    await bucket.put("k", 1);
    // The row of a linearizable put is read from memory until the next write has been stored.
    await db.put("other", "v");
    isFailing = true;
    await assert.rejects(bucket.clear({ all: true }), { name: "GrammeError" });
    assert.match((await failure).message, /range of rows is unreadable \(the device is gone\)/);
  });
}

test("an unreadable row is reported once as an event, and the node keeps running", async () => {
  const dataDir = temporaryDirectory();
  const engine = modifiedEngine((database) => ({
    get: (key) => {
      if (Buffer.from(key).includes("unreadable")) throw new Error("the sector is gone");
      return database.get(key);
    },
  }));
  const problems: string[] = [];
  await using db = await open({
    dataDir,
    engine,
    onEvent: (event) => event.kind === "storage-read-failed" && problems.push(event.problem),
  });
  for (const key of ["unreadable 1", "unreadable 2"]) {
    await assert.rejects(db.get(key, { retries: 0 }), { code: "DAMAGED" });
  }
  await db.put("k", 1);
  assert.deepEqual([await db.get("k"), problems], [1, ["the sector is gone"]]);
});

for (const kind of ["dataDir", "node"] as const) {
  test(`${kind}: onFatal receives a disk failure, and the store can be opened again`, async () => {
    let isFailing = false;
    const [dataDir, engine] = [temporaryDirectory(), failingEngine("write", () => isFailing)];
    const node = { id: "n1", listen: "127.0.0.1:0", dataDir, storage: { engine } };
    const options = kind === "node" ? { node } : { dataDir, engine };
    let onFatal!: (error: Error) => void;
    const failure = new Promise<Error>((resolve) => (onFatal = resolve));
    const db = await open({ ...options, onFatal });
    await db.put("k", 1);
    isFailing = true;
    await assert.rejects(db.put("k", 2));
    assert.match(String(await failure), /^DiskFailureError: .*the device is gone/);
    await db.close();
    isFailing = false;
    await using reopened = await open(options);
    assert.equal(await reopened.get("k"), 1);
  });
}

test("the example engine syncs a recovered file before open returns", async (t) => {
  const directory = temporaryDirectory();
  const first = await fileEngine.open(directory);
  await first.write([{ type: "put", key: Uint8Array.of(1), value: Uint8Array.of(2) }]);
  await first.close();
  await using handle = await openFile(directory);
  const prototype = Object.getPrototypeOf(handle) as FileHandle;
  const syncs = [t.mock.method(prototype, "sync"), t.mock.method(prototype, "datasync")];
  const second = await fileEngine.open(directory);
  assert.ok(syncs.some(({ mock }) => mock.callCount() > 0));
  await second.close();
});
