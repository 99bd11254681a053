import assert from "node:assert/strict";
import { createServer } from "node:net";
import { writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import type { NodeEvent } from "../server/runtime/events.ts";
import { join } from "node:path";
import { temporaryDirectory } from "../server/disk/temporary-directory.fixture.ts";
import type { Context } from "../client/request/context.ts";
import { open } from "../index.ts";

test("open: requires exactly one kind of store and rejects invalid options", async () => {
  const wrong: readonly [object, RegExp][] = [
    [{}, /exactly one of/],
    [{ memory: true, cluster: ["a:1"] }, /exactly one of/],
    [{ memory: "yes" }, /memory must be true/],
    [{ memory: true, dataDir: "x" }, /exactly one of/],
    [{ memory: true, engine: "log" }, /unknown option engine for open/],
    [{ dataDir: "" }, /dataDir: must be a path/],
    [{ dataDir: "x", engine: "paper" }, /storage\.engine: must be log, rocksdb or lmdb/],
    [
      { dataDir: "x", engine: "lmdb", sync: "never" },
      /storage\.sync: the engine lmdb always syncs/,
    ],
    [{ dataDir: "x", segmentBytes: 1 }, /storage\.segmentBytes/],
    [{ dataDir: "x", cacheBytes: 1 }, /storage\.cacheBytes: there is no such setting/],
    [{ memory: true, request: { r: 0 } }, /request\.r/],
    [{ memory: true, request: { inFlight: 1 } }, /request\.inFlight/],
    [{ node: { id: "n 1", listen: "127.0.0.1:0" } }, /a node id may contain only/],
    [{ node: { id: "n1", listen: "127.0.0.1:0", port: 1 } }, /port: there is no such setting/],
    [{ node: { id: "n1", listen: "127.0.0.1:0" }, connectTimeoutMs: -1 }, /connectTimeoutMs/],
    [{ memory: true, onFatal: "log" }, /onFatal must be a function/],
    [{ cluster: [] }, /cluster must be a non-empty array/],
  ];
  for (const [options, message] of wrong) {
    await assert.rejects(open(options as never), (error: Error) => {
      assert.equal((error as { code?: string }).code, "INVALID_ARGUMENT", error.stack);
      assert.match(error.message, message);
      return true;
    });
  }
});

test("open: a port in use fails with OPEN_FAILED and the system error as its cause", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  const { port } = server.address() as AddressInfo;
  const node = { id: "n1", listen: `127.0.0.1:${port}` };
  await assert.rejects(open({ node }), (error: Error) => {
    assert.match(error.message, /^OPEN_FAILED: the node cannot listen: .*EADDRINUSE/);
    assert.equal((error.cause as { code?: string }).code, "EADDRINUSE");
    return true;
  });
  await new Promise((resolve) => server.close(resolve));
});

test("open: each memory store is a separate node and reports its events", async () => {
  const events: NodeEvent[] = [];
  await using db = await open({ memory: true, onEvent: (event) => events.push(event) });
  await using other = await open({ memory: true });
  await db.put("k", 1);
  assert.equal(await db.get("k"), 1);
  assert.equal(await other.get("k"), undefined);
  assert.notEqual(db.layout().clusterId, other.layout().clusterId);
  const [status] = await db.status();
  // The node's GC epoch row also counts as a key once it has been written.
  assert.ok([1, 2].includes(status!.keys), `${status!.keys} keys`);
  assert.equal(status!.state, "running");
  const finished = events.filter(({ kind }) => kind === "request-finished");
  assert.equal(finished.length, 2);
});

test("open: a context is valid only for its own store and key", async () => {
  await using db = await open({ memory: true });
  await using other = await open({ memory: true });
  const { context } = await db.put("k", 1);
  await assert.rejects(other.put("k", 2, { context }), { code: "CONTEXT_INVALID" });
  await assert.rejects(db.put("another", 2, { context }), { code: "CONTEXT_INVALID" });
});

for (const engine of ["log", "lmdb"] as const) {
  test(`open: data and contexts survive reopening a directory with the ${engine} engine`, async (t) => {
    const dir = temporaryDirectory(t);
    let context: Context | undefined;
    {
      await using db = await open({ dataDir: dir, engine });
      await db.put("greeting", "hello");
      await db.put("gone", 1);
      await db.delete("gone");
      ({ context } = await db.getSiblings("greeting"));
    }
    await using db = await open({ dataDir: dir, engine });
    assert.equal(await db.get("greeting"), "hello");
    assert.equal(await db.get("gone"), undefined);
    await db.put("greeting", "still", { context });
    assert.deepEqual((await db.getSiblings("greeting")).values, ["still"]);
    const [status] = await db.status();
    assert.equal(status!.storage!.boot, "clean");
    assert.equal(status!.storage!.engine, engine);
  });
}

test("open: the error names a dataDir that is not a directory", async (t) => {
  const file = join(temporaryDirectory(t), "file");
  writeFileSync(file, "x");
  await assert.rejects(
    open({ dataDir: file }),
    /OPEN_FAILED: data directory .*file: it is not a dir/,
  );
});

test("open: the message of OPEN_FAILED has its remedy once", async (t) => {
  const dataDir = temporaryDirectory(t);
  await using _db = await open({ dataDir });
  await assert.rejects(open({ dataDir, sync: "never" }), {
    message: /has it open [^;]*\. Pass the same[^.]*\.$/,
  });
});
