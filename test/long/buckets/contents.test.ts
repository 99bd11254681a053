/** Tests the operations on all keys of one bucket, on one real cluster. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Code, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { connect, open, text } from "#src/index.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-contents-"));
const httpPort = await freeBasePort(9);
const [grpcPort, redisPort] = [httpPort + 3, httpPort + 6];
const ports = ["--http-port", httpPort, "--grpc-port", grpcPort, "--redis-port", redisPort];
const dev = await Dev.start(["--memory", ...ports.map(String)]);
const db = await connect(dev.addresses, { requestTimeoutMs: 10_000 });
after(async () => {
  await db.close();
  await dev.stop();
  rmSync(dir, { recursive: true });
});

/** Writes a plain key, two tuple keys, a large set and a key from the CLI. */
async function fill(name: string): Promise<void> {
  const bucket = db.bucket(name, text);
  for (const key of ["ada", ["ada", 1], ["bob", 1]]) await bucket.put(key, "1");
  await bucket.memberSet("set").add(Array.from({ length: 200 }, (_, i) => `member ${i}`));
  await dev.json(["put", "-b", name, "lock", "1"]);
}

for (const engine of ["log", "lmdb", "rocksdb"] as const) {
  test(`contents: ${engine} lists, counts and drops one bucket after a restart`, async () => {
    // The first write to RocksDB preallocates a log, whose size follows the memory budget.
    const limits = { maxMemory: 128 * 2 ** 20, request: { timeoutMs: 60_000 } };
    const options = { dataDir: join(dir, engine), engine, ...limits };
    const keys = Array.from({ length: 30 }, (_, i) => (i % 3 === 0 ? `k${i}` : [`k${i % 3}`, i]));
    {
      await using store = await open(options);
      for (const name of ["a", "ab"]) {
        await Promise.all(keys.map((key) => store.bucket(name).put(key, 1)));
      }
    }
    await using store = await open(options);
    const bucket = store.bucket("a");
    const listed: unknown[] = [];
    for (let scan = bucket.keys({ limit: 7 }); scan.cursor;) {
      listed.push(...(await scan.toArray()));
      if (scan.cursor) scan = bucket.keys({ limit: 7, cursor: scan.cursor });
    }
    assert.deepEqual(listed.map(String).sort(), keys.map(String).sort());
    assert.equal(await bucket.count({ prefix: "k1" }), 3);
    assert.equal(await bucket.count({ prefix: ["k1"] }), 10);
    assert.equal(await bucket.drop(), 30);
    assert.deepEqual([await bucket.count(), await store.bucket("ab").count()], [0, 30]);
    await assert.rejects(bucket.drop({ prefix: "k" } as never), { code: "INVALID_ARGUMENT" });
  });
}

test("contents: the CLI counts a bucket, and drops its keys and settings once confirmed", async () => {
  await fill("cli");
  const count = async (...flags: string[]): Promise<unknown> =>
    (await dev.json(["bucket", "count", "cli", ...flags]))["count"];
  assert.deepEqual([await count(), await count("--prefix", "a")], [5, 1]);
  await db.bucket("cli", text).configure({ kind: "dynamo", ttlMs: 60_000 });
  const unconfirmed = await dev.run(["bucket", "drop", "cli"]);
  assert.equal(unconfirmed.code, 2);
  assert.match(unconfirmed.stderr, /would delete 5 keys/);
  assert.equal((await dev.json(["bucket", "drop", "cli", "--yes"]))["deleted"], 5);
  const counted = await dev.run(["bucket", "count", "cli", "--json"]);
  assert.equal((JSON.parse(counted.stdout) as { count: number }).count, 0);
  assert.deepEqual((await dev.json(["bucket", "show", "cli"]))["settings"], { kind: "dynamo" });
});

test("contents: HTTP and gRPC count and drop a bucket, and Redis omits tuple keys", async () => {
  const http = async (path: string, method = "GET"): Promise<unknown> =>
    (await fetch(`http://${at(httpPort)}/v1/buckets/${path}`, { method })).json();
  await Promise.all(["db1", "db2"].map(fill));
  using redis = new RawRedisClient(redisPort);
  assert.equal(
    await redis.send("SELECT 1", "DBSIZE", "KEYS a*"),
    "+OK\r\n:3\r\n*1\r\n$3\r\nada\r\n",
  );
  assert.deepEqual(await http("db1/count?prefix=a"), { count: 1 });
  assert.deepEqual(await http("db1", "DELETE"), { deleted: 5 });
  const catalogue = createClient(
    Catalogue,
    createGrpcTransport({ baseUrl: `http://${at(grpcPort)}` }),
  );
  assert.equal((await catalogue.countKeys({ bucket: "db2" })).count, 5n);
  await assert.rejects(catalogue.dropBucket({}), { code: Code.InvalidArgument });
  assert.equal((await catalogue.dropBucket({ bucket: "db2" })).deleted, 5n);
});

test("contents: a backup of one bucket restores its keys of every kind, and no others", async () => {
  await Promise.all(["saved", "saved2"].map(fill));
  const backup = join(dir, "backup");
  const { bucket } = await dev.json(["backup", backup, "--bucket", "saved"]);
  assert.equal(bucket, "saved");
  for (const name of ["saved", "saved2"]) await db.bucket(name, text).drop();
  await dev.json(["restore", backup, "--overwrite", "--prefix", "a"]);
  assert.equal(await db.bucket("saved", text).count(), 1);
  await dev.json(["restore", backup, "--overwrite"]);
  assert.equal((await dev.json(["bucket", "count", "saved"]))["count"], 5);
  assert.equal(await db.bucket("saved2", text).count(), 0);
});
