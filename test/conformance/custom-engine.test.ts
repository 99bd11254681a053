/** Tests `open` with custom engines, and that the exported suite rejects broken ones. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { open, type StorageEngine } from "gramme";
import { engineOnDisk, temporaryDirectory } from "#src/conformance/engine-on-disk.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { KeyListEngine } from "#src/server/disk/engines/key-list-engine.ts";
import { fileEngine } from "../../examples/file-engine.ts";
import { modifiedEngine } from "./broken-engines.ts";

/** Returns the URL of a module as a string literal. */
function urlOf(specifier: string): string {
  return JSON.stringify(import.meta.resolve(specifier));
}

for (const [exportName, pattern, message] of [
  ["buffering", "kills", /was completed, but -?\d+ is stored/],
  ["nonAtomic", "kills", /the key count does not match/],
  ["forwardOnly", "both directions", /deep-equal/],
] as const) {
  test(`the suite rejects the engine ${exportName}`, () => {
    const file = join(temporaryDirectory(), "engine.test.mjs");
    // The bundle is the code that users get, and it has to find its own writer process.
    const [suite, engines] = ["../../bundle/conformance.js", "./broken-engines.js"].map(urlOf);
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
  const outside = Uint8Array.of(0);
  for (const [override, message] of [
    [{ get: async () => undefined }, /get must synchronously return/],
    [{ keys: () => [outside] }, /outside the range/],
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
      if (key[2] === "b".charCodeAt(0)) throw new Error("unreadable");
      return database.get(key);
    },
  }));
  const { engine } = await engineOnDisk(
    (directory) => KeyListEngine.open(storage, directory),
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
