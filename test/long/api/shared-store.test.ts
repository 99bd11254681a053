/** Opens of one data directory share one store, within a process and between processes. */
import assert from "node:assert/strict";
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { open } from "#src/index.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { eventually } from "../../support/eventually.ts";

const BUNDLE = new URL("../../../bundle/index.js", import.meta.url).href;
/** The bundle is a second copy of the modules that the tests import. */
const { open: openCopy } = (await import(BUNDLE)) as { readonly open: typeof open };

type Program = ChildProcessByStdio<Writable, Readable, null>;

function source(options: object, body: string): string {
  return `import { open } from ${JSON.stringify(BUNDLE)};
    const db = await open(${JSON.stringify(options)});
    ${body}`;
}

function run(t: TestContext, options: object, body: string): Program {
  const args = ["--input-type=module", "-e", source(options, body)];
  const child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
  t.after(() => child.kill("SIGKILL"));
  return child;
}

/** Starts a program that holds the directory, and runs `last` when its input ends. */
async function hold(t: TestContext, options: object, last = ""): Promise<Program> {
  const body = `await db.put("first", 1);
    process.stdin.resume().on("end", async () => { ${last} });
    console.log("open");`;
  const child = run(t, options, body);
  await once(child.stdout, "data");
  return child;
}

function socketsIn(dataDir: string): readonly string[] {
  return fs.readdirSync(dataDir).filter((name) => name.startsWith(".socket-"));
}

test("opens of one real path share a store, and each closes on its own", async (t) => {
  const root = temporaryDirectory(t);
  const [dataDir, link] = [join(root, "data"), join(root, "link")];
  fs.mkdirSync(dataDir);
  fs.symlinkSync(dataDir, link);
  const [first, second] = await Promise.all([open({ dataDir }), open({ dataDir: link })]);
  let isStored = false;
  void first.put("k", 1).then(() => (isStored = true));
  await first.close();
  assert.ok(isStored);
  await assert.rejects(first.get("k"), { code: "CLOSED" });
  assert.equal(await second.get("k"), 1);
  const closing = second.close();
  await using third = await open({ dataDir });
  await closing;
  assert.equal(await third.get("k"), 1);
  assert.equal((await third.status())[0]!.storage!.boot, "clean");
});

test("a second copy of the package shares the store, and its feed survives a takeover", async (t) => {
  const dataDir = join(temporaryDirectory(t), "long-".repeat(30));
  assert.notEqual(open, openCopy);
  const first = await open({ dataDir });
  await using second = await openCopy({ dataDir });
  const orders = second.bucket<number>("orders");
  await orders.configure({ journal: { retentionMs: 60_000 } });
  assert.equal(first.declaredBuckets().get("orders")?.journal?.retentionMs, 60_000);
  const feed = orders.changes();
  await feed.start();
  await first.bucket("orders").put("a", 1);
  await first.close();
  await orders.update("b", () => 2);
  const keys = new Set<unknown>();
  for await (const change of feed) {
    assert.ok(change.type === "put");
    if (keys.add(change.key).size === 2) break;
  }
  await second.close();
  assert.deepEqual(socketsIn(dataDir), []);
});

test("conflicting options are refused, and omitted ones survive a takeover", async (t) => {
  const dataDir = temporaryDirectory(t);
  const first = await open({
    dataDir,
    sync: "interval",
    request: { valueBytesMax: 2_048, timeoutMsMax: 30_000 },
  });
  for (const opens of [open, openCopy]) {
    await assert.rejects(opens({ dataDir }), {
      code: "OPEN_FAILED",
      message: /this process has it open with sync "interval", but this open asks for "always"/,
    });
    await assert.rejects(opens({ dataDir, sync: "interval", request: { valueBytesMax: 4_096 } }), {
      message: /with request.valueBytesMax 2048, but this open asks for 4096/,
    });
  }
  await using second = await openCopy({ dataDir, sync: "interval", syncIntervalMs: 1_000 });
  await second.put("k", 1);
  await first.close();
  await assert.rejects(second.put("k", "x".repeat(3_000)), { code: "VALUE_TOO_LARGE" });
});

test("only the user of the store can use its socket, and only with the key", async (t) => {
  const dataDir = temporaryDirectory(t);
  await using _db = await open({ dataDir });
  const path = join(dataDir, socketsIn(dataDir)[0]!);
  for (const file of [path, join(dataDir, ".access")]) {
    assert.equal(fs.statSync(file).mode & 0o777, 0o600);
  }
  const socket = connect({ path }).resume();
  socket.write(`${"0".repeat(32)}\0`);
  await once(socket, "close");
  assert.equal(socket.bytesRead, 0);
});

test("no write fails or acts twice while the holder closes its store", async (t) => {
  const dataDir = temporaryDirectory(t);
  const holder = await hold(t, { dataDir }, "await db.close();");
  await using db = await open({ dataDir });
  let count = 0;
  const counters = [db.counter("n"), db.bucket("linearizable").counter("n")];
  const writers = Array.from({ length: 8 }, async (_, index) => {
    while (holder.exitCode === null) {
      await counters[index % 2]!.add();
      if (++count === 50) holder.stdin.end();
    }
  });
  await Promise.all(writers);
  assert.equal((await counters[0]!.value()) + (await counters[1]!.value()), count);
});

test("a write that the holder has not read before process.exit is sent again", async (t) => {
  const dataDir = temporaryDirectory(t);
  const block = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200)";
  const holder = await hold(t, { dataDir }, `console.log("busy"); ${block}; process.exit();`);
  await using db = await open({ dataDir });
  holder.stdin.end();
  await once(holder.stdout, "data");
  const configured = db.bucket("seats").configure({ maxKeys: 100 });
  assert.equal(await db.counter("n").add(), 1);
  await configured;
  assert.equal(await db.get("first"), 1);
});

test("calls go on after the holder was killed, even before the process has noticed", async (t) => {
  const dataDir = temporaryDirectory(t);
  const holder = await hold(t, { dataDir });
  await using db = await open({ dataDir });
  await db.counter("n").add();
  holder.kill("SIGKILL");
  await once(holder, "exit");
  assert.deepEqual(await Promise.all([db.counter("n").add(), db.get("first")]), [2, 1]);
  assert.equal((await db.status())[0]!.storage!.boot, "unclean");
  assert.equal(socketsIn(dataDir).length, 1);
});

test("a kill of the holder fails only the Dynamo writes that it has received", async (t) => {
  const dataDir = temporaryDirectory(t);
  const holder = await hold(t, { dataDir });
  await using first = await open({ dataDir });
  await using second = await openCopy({ dataDir });
  const stores = [first, second];
  const counters = stores.flatMap((db, at) => {
    return [0, 1, 2, 3].map((each) => db.bucket("calls").counter(`${at} ${each}`));
  });
  for (const counter of counters) await counter.add();
  // The holder acts on some of these writes before it stops, and on the others never.
  const added = counters.map((counter) => counter.add());
  await nextTurn();
  await nextTurn();
  holder.kill("SIGSTOP");
  const resent = counters.map((counter, at) => added[at]!.then(() => counter.add()));
  const others = stores.map((db) => db.bucket("calls").count());
  const unknown = stores.map((db) => assert.rejects(db.put("k", 1), { code: "OUTCOME_UNKNOWN" }));
  await nextTurn();
  await nextTurn();
  holder.kill("SIGKILL");
  await Promise.all(unknown);
  await Promise.all(stores.map((db) => db.put("not sent before", 1)));
  assert.deepEqual(new Set(await Promise.all(resent)), new Set([3]));
  assert.deepEqual(await Promise.all(others), [counters.length, counters.length]);
});

test("processes and a thread open a new directory at once, and end in any order", async (t) => {
  const dataDir = join(temporaryDirectory(t), "new");
  const body = (count: number): string => `const seats = db.group("seats").bucket("seats");
    for (let i = 0; i < ${count}; i++) {
      await db.counter("n").add();
      await seats.counter("n").add();
    }
    if (${count} === 10) await db.close();`;
  const thread = `data:text/javascript,${encodeURIComponent(source({ dataDir }, body(20)))}`;
  const programs = [1, 10, 40].map((count) => run(t, { dataDir }, body(count)));
  const exits = [...programs, new Worker(new URL(thread))].map((each) => once(each, "exit"));
  for (const [code] of await Promise.all(exits)) assert.equal(code, 0);
  await using db = await open({ dataDir });
  assert.equal(await db.counter("n").add(), 72);
  assert.equal(await db.bucket("seats").counter("n").add(), 72);
});

test("a call names the server that has taken the directory, and works after it", async (t) => {
  const dataDir = temporaryDirectory(t);
  const first = await open({ dataDir });
  await using second = await openCopy({ dataDir });
  await first.close();
  const server = await open({ node: { id: "n0", listen: "127.0.0.1:0", dataDir } });
  await server.put("k", 1);
  await assert.rejects(second.get("k"), /not as an embedded store; connect to the address/);
  await server.close();
  assert.equal(await second.get("k"), 1);
});

test("a query of an index goes on while the holder closes its store", async (t) => {
  const dataDir = temporaryDirectory(t);
  const first = await open({ dataDir });
  await using second = await openCopy({ dataDir });
  const users = second.bucket<{ age: number }>("users");
  const { byAge } = await users.configureIndexes({ byAge: { paths: ["age"] } });
  await users.put("ada", { age: 36 });
  const [, , count] = await Promise.all([first.close(), byAge.ready(), byAge.count({})]);
  assert.equal(count, 1);
});

test("a new open has the settings that changed after its process lost the holder", async (t) => {
  const dataDir = temporaryDirectory(t);
  const first = await open({ dataDir });
  await using _idle = await openCopy({ dataDir });
  await first.close();
  await using next = await open({ dataDir });
  await next.bucket("seats").configure({ maxKeys: 100 });
  await using db = await openCopy({ dataDir });
  assert.equal(db.bucket("seats").settings().maxKeys, 100);
});

test("an idle store accepts a kind that was changed after it lost the holder", async (t) => {
  const dataDir = temporaryDirectory(t);
  const first = await open({ dataDir });
  await first.bucket("seats").configure({ kind: "dynamo" });
  await using idle = await openCopy({ dataDir });
  await first.close();
  await using next = await open({ dataDir });
  await next.bucket("seats").configure({ kind: "linearizable" });
  await idle.bucket("seats").put("k", 1, { ifAbsent: true });
});

test("an idle store finds an index that was added after it lost the holder", async (t) => {
  const dataDir = temporaryDirectory(t);
  const first = await open({ dataDir });
  await using idle = await openCopy({ dataDir });
  await first.close();
  await using next = await open({ dataDir });
  await next.bucket("users").configureIndexes({ byAge: { paths: ["age"] } });
  await next.bucket("users").put("ada", { age: 36 });
  assert.equal(await idle.bucket("users").index("byAge").count(), 1);
});

test("a program can delete its directory without closing the store", async (t) => {
  const dataDir = join(temporaryDirectory(t), "data");
  const holder = await hold(t, { dataDir });
  fs.rmSync(dataDir, { recursive: true });
  holder.stdin.end();
  assert.deepEqual(await once(holder, "exit"), [0, null]);
});

test("the store of a deleted directory leaves a new one at its path alone", async (t) => {
  const dataDir = join(temporaryDirectory(t), "data");
  const old = await open({ dataDir, onFatal: () => {} });
  await old.put("k", "old");
  fs.rmSync(dataDir, { recursive: true });
  const seeding = await openCopy({ dataDir });
  await seeding.put("k", "new");
  await seeding.close();
  const reloaded = await open({ dataDir });
  assert.equal(await reloaded.get("k"), "new");
  await reloaded.close();
  await assert.rejects(old.close(), /was replaced while it was in use/);
  await using db = await open({ dataDir });
  assert.equal(await db.get("k"), "new");
});

const REMOVALS: Readonly<Record<string, (path: string) => void>> = {
  deleted: (path) => fs.rmSync(path, { recursive: true }),
  moved: (path) => fs.renameSync(path, `${path}-old`),
  emptied(path) {
    for (const name of fs.readdirSync(path)) fs.rmSync(join(path, name), { recursive: true });
  },
};

for (const [how, remove] of Object.entries(REMOVALS)) {
  test(`a store acknowledges no write after its directory is ${how}`, async (t) => {
    for (const options of [{}, { sync: "interval" }, { engine: "lmdb" }] as const) {
      const dataDir = join(temporaryDirectory(t), "data");
      const errors: Error[] = [];
      await using db = await open({ ...options, dataDir, onFatal: (error) => errors.push(error) });
      await db.put("k", 1);
      remove(dataDir);
      await assert.rejects(db.put("k", 2), { code: "OUTCOME_UNKNOWN" });
      await assert.rejects(db.get("k"), /the node has stopped/);
      await eventually("the call of onFatal", async () => assert.equal(errors.length, 1));
    }
  });
}

test("a store stops at its next write if another one has replaced it", async (t) => {
  const dataDir = join(temporaryDirectory(t), "data");
  await using old = await open({ dataDir, onFatal: () => {} });
  await old.put("k", "old");
  fs.rmSync(dataDir, { recursive: true });
  await using db = await open({ dataDir });
  await db.put("k", "new");
  await assert.rejects(old.put("k", "lost"), /replaced while/);
  await old.close();
  await using other = await openCopy({ dataDir });
  assert.equal(await other.get("k"), "new");
});

test("a process does not take a deleted directory over as an empty store", async (t) => {
  const dataDir = join(temporaryDirectory(t), "data");
  await using holder = await open({ dataDir, onFatal: () => {} });
  await using other = await openCopy({ dataDir });
  await holder.put("k", 1);
  fs.rmSync(dataDir, { recursive: true });
  await assert.rejects(other.put("k", 2));
  await assert.rejects(other.get("k"), /deleted or replaced/);
  assert.ok(!fs.existsSync(dataDir));
});

test("a context or a cursor of another store removes and hides no write", async (t) => {
  const start = async () => {
    const db = await open({ dataDir: temporaryDirectory(t) });
    await db.bucket("fed").configure({ journal: { retentionMs: 600_000 } });
    return db;
  };
  await using first = await start();
  const { context } = await first.put("k", "first");
  using feed = first.bucket("fed").changes();
  await feed.start();
  await first.bucket("fed").put("k", "first");
  let cursor: string | undefined;
  for await ({ cursor } of feed) break;

  await using second = await start();
  await second.put("k", "second");
  await second.delete("k", { context });
  assert.equal(await second.get("k"), "second");
  await second.bucket("fed").put("k", "second");
  const types: string[] = [];
  for await (const { type } of second.bucket("fed").changes({ cursor })) {
    types.push(type);
    if (type === "put") break;
  }
  assert.deepEqual(types, ["gap", "put"]);
});
