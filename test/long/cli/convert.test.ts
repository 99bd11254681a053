/** Runs `gramme convert` on the directories of real nodes. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { type BuiltInEngineKind, LOG_PARTITION } from "#src/core/storage/engine.ts";
import { connect, open, text } from "#src/index.ts";
import type { Conversion } from "#src/server/disk/convert-store.ts";
import { NodeStorage } from "#src/server/disk/node-storage.ts";
import { STORAGE_DEFAULTS } from "#src/server/disk/resolved-storage.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { withRetries } from "../../support/clusters/durable-load.ts";
import { LocalCluster, until } from "../../support/clusters/local-cluster.ts";
import { at, freeBasePort } from "../../support/ports.ts";

const root = fs.mkdtempSync(join(tmpdir(), "gramme-convert-"));
after(() => fs.rmSync(root, { recursive: true, force: true }));

const KEYS = Array.from({ length: 100 }, (_, i) => (i % 2 === 0 ? `k${i}` : ["user", i]));
const NEWEST = { conflicts: "newest" } as const;
const MARKED_VALUE = "a value that the test corrupts";

async function convert(dir: string, engine: string, ...flags: string[]): Promise<Conversion[]> {
  const result = await gramme(["convert", dir, "--engine", engine, "--json", ...flags]);
  assert.equal(result.code, 0, result.stdout + result.stderr);
  return (JSON.parse(result.stdout) as { processes: Conversion[] }).processes;
}

function storesIn(dir: string): readonly string[] {
  return fs.readdirSync(dir).filter((name) => /^(log|lmdb|rocksdb|rows)\b/.test(name));
}

/** Starts three nodes, of which the first has the returned data directory. */
async function startCluster(t: TestContext): Promise<[LocalCluster, string]> {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  const dataDir = fs.mkdtempSync(join(root, "node-"));
  await cluster.nodes[0]!.stop();
  assert.ok(await (await cluster.startNode(0, { dataDir })).readiness.wait(20_000));
  await cluster.connected();
  return [cluster, dataDir];
}

/** Changes one byte of every copy of `MARKED_VALUE` in the files of a store. */
function corrupt(store: string): void {
  for (const name of fs.readdirSync(store).filter((each) => !each.includes("reserve"))) {
    const bytes = fs.readFileSync(join(store, name));
    while (bytes.includes(MARKED_VALUE)) bytes[bytes.indexOf(MARKED_VALUE)]! ^= 0xff;
    fs.writeFileSync(join(store, name), bytes);
  }
}

for (const other of ["lmdb", "rocksdb"] as const) {
  test(`convert: a node keeps its rows and identity from log to ${other} and back`, async (t) => {
    const [cluster, dataDir] = await startCluster(t);
    await cluster.nodes[2]!.stop();
    await until("n3 is lost", () => cluster.nodes[0]!.host.condition().disconnected.length > 0);
    {
      await using store = await connect([cluster.addresses[0]!], { requestTimeoutMs: 10_000 });
      await Promise.all(KEYS.map((key) => store.bucket("b", undefined, NEWEST).put(key, key)));
      await store.bucket("b", undefined, NEWEST).put("session", 1, { ttlMs: 3_600_000 });
      await store.bucket("locks", text).put("lock", "ada");
    }
    const locked = await gramme(["convert", dataDir, "--engine", other]);
    assert.equal(locked.code, 5);
    assert.match(locked.stderr, /in use by/);
    // A slow n2 may have hints too, which are delivered during the test.
    const layout = cluster.nodes[0]!.host.layout();
    const hints = KEYS.filter(
      (key) => typeof key === "string" && layout.ownersOf(keyOf("b", key))[0] === "n1",
    ).length;
    assert.ok(hints > 0);
    assert.ok(cluster.nodes[0]!.status().hints >= hints);
    const session = keyOf("b", "session");
    const row = Uint8Array.from(cluster.nodes[0]!.host.row(session) as Uint8Array);

    for (const engine of [other, "log"] as const) {
      await cluster.nodes[0]!.stop();
      const [conversion] = await convert(dataDir, engine);
      assert.deepEqual([conversion!.skipped, conversion!.quarantined], [[], null]);
      assert.deepEqual(storesIn(dataDir), [engine]);
      const node = await cluster.startNode(0, { dataDir, storage: { engine } });
      const { reason, findings } = cluster.eventsOf(0, "storage-opened").at(-1)!;
      assert.deepEqual([reason, findings], ["clean", ""]);
      const { refilling, recoveringLogs } = node.host.condition();
      assert.deepEqual([refilling, recoveringLogs], [[], []]);
      assert.deepEqual(Uint8Array.from(node.host.row(session) as Uint8Array), row);
      await until("the hints are counted", () => node.status().hints >= hints);
      await until("n2 is connected", () => node.host.condition().disconnected.length === 1);
      await using store = await connect([node.address], { requestTimeoutMs: 10_000 });
      const bucket = store.bucket("b", undefined, NEWEST);
      for (const key of KEYS) assert.deepEqual(await bucket.get(key, { r: 1 }), key);
      assert.equal(await store.bucket("locks", text).get("lock"), "ada");
    }
  });
}

test("convert: a damaged store needs --skip-damaged, and the node then refills", async (t) => {
  const [cluster, dataDir] = await startCluster(t);
  {
    await using store = await connect([cluster.addresses[0]!], { requestTimeoutMs: 10_000 });
    await store.bucket("b", text, NEWEST).put("damaged", MARKED_VALUE, { w: "all" });
    await store.bucket("b", text, NEWEST).put("intact", "1", { w: "all" });
  }
  await cluster.nodes[0]!.stop();
  await convert(dataDir, "lmdb");
  corrupt(join(dataDir, "lmdb"));

  const refused = await gramme(["convert", dataDir, "--engine", "lmdb"]);
  assert.equal(refused.code, 6);
  assert.match(refused.stderr, /unreadable rows[^]*--skip-damaged/);
  assert.deepEqual(storesIn(dataDir), ["lmdb"]);

  const [conversion] = await convert(dataDir, "lmdb", "--skip-damaged");
  assert.deepEqual(conversion!.skipped, ["1 damaged row"]);
  assert.deepEqual(storesIn(dataDir), ["lmdb", "lmdb.quarantine-1"]);
  const node = await cluster.startNode(0, { dataDir, storage: { engine: "lmdb" } });
  assert.ok(await node.readiness.wait(20_000));
  assert.equal(node.status().storage!.boot, "restored");
  assert.ok(node.host.row(keyOf("b", "damaged")) instanceof Uint8Array);
});

test("convert: saves the readable rows of a corrupt RocksDB table", async () => {
  const options = { dataDir: join(root, "corrupt"), engine: "rocksdb" } as const;
  const keys = Array.from({ length: 2_000 }, (_, i) => `{one partition}${i}`);
  {
    await using store = await open({ dataDir: options.dataDir });
    const bucket = store.bucket("b", text, NEWEST);
    for (let first = 0; first < keys.length; first += 100) {
      const slice = keys.slice(first, first + 100);
      await Promise.all(slice.map((key) => bucket.put(key, randomBytes(200).toString("hex"))));
    }
  }
  await convert(options.dataDir, "rocksdb");
  const names = fs.readdirSync(join(options.dataDir, "rocksdb"));
  const [table] = names.filter((name) => name.endsWith(".sst")).sort();
  const path = join(options.dataDir, "rocksdb", table!);
  const bytes = fs.readFileSync(path);
  bytes[bytes.length >> 1]! ^= 0xff;
  fs.writeFileSync(path, bytes);

  assert.equal((await gramme(["convert", options.dataDir, "--engine", "rocksdb"])).code, 6);
  const [conversion] = await convert(options.dataDir, "rocksdb", "--skip-damaged");
  const [rows, ranges] = conversion!.skipped;
  assert.equal(ranges, "an unreadable range in 1 partition");
  const damaged = Number.parseInt(rows!);
  assert.ok(damaged > 0 && damaged < keys.length / 10, rows);
  await using store = await open(options);
  assert.equal(await store.bucket("b", undefined, NEWEST).count(), keys.length - damaged);
});

test("convert: saves the rows behind a corrupt LMDB key, at which a range fails", async () => {
  const options = { dataDir: join(root, "unordered"), engine: "lmdb" } as const;
  const keys = Array.from({ length: 300 }, (_, i) => `{one partition}${1_000 + i}`);
  {
    await using store = await open({ dataDir: options.dataDir });
    await Promise.all(keys.map((key) => store.bucket("b", text, NEWEST).put(key, key.slice(-4))));
  }
  await convert(options.dataDir, "lmdb");
  const path = join(options.dataDir, "lmdb", "data.mdb");
  const bytes = fs.readFileSync(path);
  // The row now sorts after its partition. The leaf entry has another byte before the bucket.
  const row = `\x01b/${keys[150]!}`;
  assert.ok(bytes.includes(row));
  while (bytes.includes(row)) bytes[bytes.indexOf(row)] = 0x7f;
  fs.writeFileSync(path, bytes);

  assert.equal((await gramme(["convert", options.dataDir, "--engine", "lmdb"])).code, 6);
  const [conversion] = await convert(options.dataDir, "lmdb", "--skip-damaged");
  const [rows, ranges] = conversion!.skipped;
  assert.equal(ranges, "an unreadable range in 1 partition");
  // The corrupt key can also misdirect the search for other rows of its page.
  const damaged = Number.parseInt(rows!);
  assert.ok(damaged > 0 && damaged < keys.length / 4, rows);
  await using store = await open(options);
  assert.equal(await store.bucket("b", undefined, NEWEST).count(), keys.length - damaged);
});

test("convert: skipped rows cause a refill even if the node never stopped cleanly", async () => {
  const settings = { ...STORAGE_DEFAULTS, dir: join(root, "crashed") };
  const owner = { clusterId: "c", nodeId: "n0", layout: "" };
  const storage = await NodeStorage.open(settings, owner);
  const engine = storage.engine({ completed: () => {}, failed: assert.fail });
  for (const [index, value] of ["first", MARKED_VALUE, "last"].entries()) {
    const key = keyOf("b", `${index}`);
    engine.write([{ partition: LOG_PARTITION, key, row: Buffer.from(value) }], 0);
  }
  await new Promise<void>((done) => engine.close(done));
  await storage.close(false);
  corrupt(join(settings.dir, "log"));
  assert.equal((await gramme(["convert", settings.dir, "--engine", "log"])).code, 6);
  const [conversion] = await convert(settings.dir, "log", "--skip-damaged");
  assert.equal(conversion!.keys, 2);
  const next = await NodeStorage.open(settings, owner);
  await next.close(false);
  assert.equal(next.reason, "restored");
});

test("convert: an interrupted conversion never leaves a node without its rows", async () => {
  const dataDir = join(root, "interrupted");
  const read = async (engine: BuiltInEngineKind): Promise<unknown> => {
    await using store = await open({ dataDir, engine });
    return await store.get("k");
  };
  {
    await using store = await open({ dataDir });
    await store.put("k", 1);
  }
  fs.mkdirSync(join(dataDir, "rows.converting"));
  fs.renameSync(join(dataDir, "log"), join(dataDir, "log.quarantine-1"));
  await assert.rejects(read("lmdb"), /convert was interrupted/);
  assert.match((await gramme(["convert", dataDir, "--engine", "lmdb"])).stderr, /interrupted/);
  fs.renameSync(join(dataDir, "log.quarantine-1"), join(dataDir, "log"));
  assert.equal(await read("log"), 1);
  assert.deepEqual(storesIn(dataDir), ["log"]);
});

test("convert: converts every process of a node", async (t) => {
  const [dir, address] = [join(root, "processes"), at(await freeBasePort(2))];
  const args = ["start", "--data-dir", dir, "--listen", address, "--processes", "2", ...SMALL_RING];
  let node = await RunningProcess.start(args);
  t.after(() => node.stop());
  {
    await using store = await connect([address], { requestTimeoutMs: 10_000 });
    await Promise.all(KEYS.map((key) => withRetries(() => store.put(key, key))));
  }
  await node.stop();
  const { stdout } = await gramme(["convert", dir, "--engine", "lmdb"]);
  assert.match(stdout, /processes: converted \d+ rows .* from log to lmdb\n.*process-1: converted/);
  node = await RunningProcess.start([...args, "--engine", "lmdb"]);
  await using store = await connect([address], { requestTimeoutMs: 10_000 });
  for (const key of KEYS) assert.deepEqual(await store.get(key), key);
});
