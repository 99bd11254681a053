/** Tests bucket settings through every interface, on an embedded node and on one real cluster. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Code, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import {
  BucketKind,
  Catalogue,
  ConflictRule,
  LimitPolicy,
  QuorumKind,
} from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { connect, json, open, resolver, text } from "#src/index.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const MISMATCH = { code: "KIND_MISMATCH" };
const HOUR_MS = 3_600_000;

const dir = mkdtempSync(join(tmpdir(), "gramme-settings-"));
const httpPort = await freeBasePort(9);
const [grpcPort, redisPort] = [httpPort + 3, httpPort + 6];
const ports = ["--http-port", httpPort, "--grpc-port", grpcPort, "--redis-port", redisPort];
const dev = await Dev.start(["--memory", ...ports.map(String)]);
after(async () => {
  await dev.stop();
  rmSync(dir, { recursive: true });
});

function isAboutAnHour(ttlMs: number | undefined): boolean {
  return ttlMs !== undefined && ttlMs > HOUR_MS - 60_000 && ttlMs <= HOUR_MS + 1_000;
}

test("settings: a hundred concurrent changes on one node all succeed", async () => {
  await using db = await open({ memory: true });
  const names = Array.from({ length: 100 }, (_, index) => `bucket-${index}`);
  await Promise.all(names.map((name) => db.bucket(name).configure({ ttlMs: HOUR_MS })));
  assert.equal([...db.declaredBuckets()].length, 100);
});

test("settings: an embedded node validates, merges and stores them", async () => {
  const dataDir = join(dir, "embedded");
  {
    await using db = await open({ dataDir });
    const locks = db.bucket("locks");
    await Promise.all([
      locks.configure({ kind: "linearizable" }),
      locks.configure({ ttlMs: HOUR_MS }),
    ]);
    const { epoch } = db.layout();
    assert.deepEqual(await locks.configure({ kind: "linearizable" }), {
      kind: "linearizable",
      ttlMs: HOUR_MS,
    });
    assert.equal(db.layout().epoch, epoch, "a repeated change is not proposed");
    for (const change of [
      { ttlMs: 0 },
      { r: 2 },
      { conflicts: "merge" },
      { ttl: 5 },
      { quorums: "loose" },
      { kind: "linearizable" },
      { maxKeys: 1.5 },
    ]) {
      await assert.rejects(db.configure(change as object), { code: "INVALID_ARGUMENT" });
    }
    await assert.rejects(locks.configure({ w: "all" }), /only a Dynamo bucket can have w/);
  }
  await using db = await open({ dataDir });
  assert.deepEqual(
    [...db.declaredBuckets()],
    [["locks", { kind: "linearizable", ttlMs: HOUR_MS }]],
  );
  await db.bucket("locks").put("job", 1, { ifAbsent: true });
  await assert.rejects(db.bucket("locks", json(), { conflicts: "newest" }).get("job"), MISMATCH);
});

test("settings: the default TTL applies to new keys, and an update keeps the expiry", async () => {
  await using db = await open({ memory: true });
  const merge = resolver<number>("largest", (values) => Math.max(...values));
  const buckets = [db.bucket("merged", json<number>(), { merge }), db.bucket<number>("exact")];
  for (const bucket of buckets) {
    await bucket.configure({ ttlMs: HOUR_MS });
    await bucket.put("put", 1, (bucket.kind === "dynamo" ? { asSibling: true } : {}) as never);
    await bucket.update("updated", () => 1);
    for (const key of ["put", "updated"]) {
      assert.ok(isAboutAnHour(await bucket.ttl(key)), `${bucket.name} ${key}`);
    }
    await bucket.touch("put", Infinity);
    await bucket.update("put", () => 2);
    assert.ok((await bucket.ttl("put"))! > 1_000 * HOUR_MS, bucket.name);
    await bucket.counter("counter").add(1);
    await bucket.memberSet("set").add("a");
    for (const key of ["counter", "set"]) assert.ok(isAboutAnHour(await bucket.ttl(key)), key);
    await bucket.touch("set", Infinity);
    await bucket.memberSet("set").add("b");
    assert.equal(await bucket.ttl("set"), Infinity);
  }
});

test("settings: a client follows changes of kind, and each of its writes acts once", async () => {
  await using admin = await connect(dev.addresses);
  await using db = await connect(dev.addresses, { requestTimeoutMs: 10_000 });
  const bucket = db.bucket("followed", text);
  await bucket.put("k", "0");
  const stop = new AbortController();
  const writers = Array.from({ length: 8 }, async (_, writer) => {
    let count = 0;
    for (; !stop.signal.aborted; count++) await bucket.counter(`n${writer}`).add(1);
    assert.equal(await bucket.counter(`n${writer}`).value(), count);
  });
  const operator = async (): Promise<void> => {
    const kinds = ["dynamo", "linearizable", "dynamo", null] as const;
    for (const [step, kind] of kinds.entries()) {
      await admin.bucket("followed").configure({ kind });
      assert.equal(await bucket.get("k"), `${step}`, `with the kind ${kind}`);
      await bucket.put("k", `${step + 1}`);
    }
    await admin.bucket("followed").configure({ kind: "dynamo", conflicts: "siblings" });
  };
  await Promise.all([operator().finally(() => stop.abort()), ...writers]);
  await bucket.put("cart", "book");
  await bucket.put("cart", "pen");
  const merge = resolver<string>("sorted", (values) => values.toSorted().join());
  assert.equal(await admin.bucket("followed", text, { merge }).get("cart"), "book,pen");

  await dev.json(["bucket", "set", "followed", "--kind", "linearizable"]);
  const { value, version } = await bucket.getVersioned("cart");
  assert.equal(value, "pen");
  await bucket.put("cart", "ink", { ifVersion: version });
  assert.deepEqual((await dev.json(["get", "-b", "followed", "cart"]))["values"], ["ink"]);
});

test("settings: the CLI lists, shows, sets and removes them", async () => {
  const limits = ["--max-bytes", "1GiB", "--max-keys", "5000", "--policy", "lru"];
  const set = [
    "bucket",
    "set",
    "cache",
    "--kind",
    "dynamo",
    "--r",
    "1",
    "--w",
    "all",
    "--ttl",
    "1h",
    ...limits,
  ];
  const settings = {
    kind: "dynamo",
    r: 1,
    w: "all",
    ttlMs: HOUR_MS,
    maxBytes: 2 ** 30,
    maxKeys: 5_000,
  };
  assert.deepEqual((await dev.json(set))["settings"], { ...settings, policy: "lru" });
  await dev.json(["bucket", "unset", "cache", "policy"]);
  const shown = await dev.run(["bucket", "show", "cache", "--json"]);
  assert.deepEqual(JSON.parse(shown.stdout), { name: "cache", settings });
  assert.match((await dev.run(["bucket", "show", "jobs"])).stdout, /^kind +linearizable$/m);
  assert.match((await dev.run(["bucket", "show", "db9"])).stdout, /^group +db9$/m);
  const sharded = await dev.json(["bucket", "set", "db9", "--no-group"]);
  assert.deepEqual(sharded["settings"], { kind: "linearizable" });
  const siblings = await dev.run(["bucket", "set", "jobs", "--conflicts", "siblings"]);
  assert.match(siblings.stderr, /only a Dynamo bucket can have conflicts/);
  assert.ok("version" in (await dev.json(["put", "-b", "jobs", "k", "v", "--if-absent"])));
  await dev.json(["locate", "-b", "jobs", "k"]);
  const refused = await dev.run(["get", "-b", "jobs", "-r", "1", "k"]);
  assert.equal(refused.code, 2);
  assert.match(refused.stderr, /gramme bucket set jobs --kind dynamo/);
  await dev.json(["put", "-b", "undeclared", "k", "v"]);
  const { stdout } = await dev.run(["bucket", "list"]);
  assert.match(
    stdout,
    /^cache +dynamo +- +- +- +1 +all +- +1 h +1 GiB +5000 +- +- +- +- +- +~?\d+ +\d/m,
  );
  const { buckets } = await dev.json(["bucket", "list"]);
  assert.ok((buckets as { name: string }[]).some(({ name }) => name === "undeclared"));
  const journaled = ["bucket", "set", "orders", "--journal", "1h", "--journal-max-bytes", "1GiB"];
  const journal = { retentionMs: HOUR_MS, maxBytes: 2 ** 30 };
  assert.deepEqual((await dev.json(journaled))["settings"], { kind: "linearizable", journal });
  await dev.json(["bucket", "unset", "orders", "journal"]);
  assert.match(stdout, /^undeclared +linearizable .* ~?1 +-$/m);
});

test("settings: HTTP, gRPC and Redis clients follow them", async () => {
  const http = (path: string, init?: RequestInit): Promise<Response> => {
    return fetch(`http://${at(httpPort)}/v1/${path}`, init);
  };
  const settingsOf = async (bucket: string): Promise<unknown> => {
    return (await http(`buckets/${bucket}/settings`)).json();
  };
  const patch = { method: "PATCH", headers: { "content-type": "application/json" } };
  const put = await http("kv/db1/n", { method: "PUT", body: "1" });
  assert.ok(put.headers.has("etag"));
  assert.equal((await http("kv/db1/n?r=1")).status, 409);

  await http("kv/db3/n", { method: "PUT", body: "1" });
  await http("buckets/db3/settings", { ...patch, body: '{"kind":"dynamo"}' });
  assert.equal((await http("kv/db3/n?r=1")).status, 200);
  using redis = new RawRedisClient(redisPort + 1);
  assert.equal(await redis.send("SELECT 3", "INCR n", "KEYS *"), "+OK\r\n:2\r\n*1\r\n$1\r\nn\r\n");
  await http("buckets/db2/settings", { ...patch, body: `{"ttlMs":${HOUR_MS}}` });
  await redis.send("SELECT 2", "SET d 1 EX 9", "SET d 2 XX GET");
  await redis.send("SET a 1", "SET b 1 NX", "RPUSH c 1", "INCR e", "APPEND f 1");
  for (const name of "abcdef") assert.match(await redis.send(`TTL ${name}`), /^:3[56]\d\d/, name);

  const transport = createGrpcTransport({ baseUrl: `http://${at(grpcPort)}` });
  const [catalogue, kv] = [createClient(Catalogue, transport), createClient(KV, transport)];
  const key = { bucket: "db1", key: Buffer.from("n") };
  assert.equal(Buffer.from((await kv.get(key)).values[0]!).toString(), "1");
  const w = { kind: { case: "count", value: 3 } } as const;
  await assert.rejects(kv.get({ ...key, options: { r: w } }), { code: Code.FailedPrecondition });
  const settings = { kind: BucketKind.DYNAMO, conflicts: ConflictRule.SIBLINGS, group: "shop", w };
  const kept = { kind: "dynamo", conflicts: "siblings", group: "shop" };
  await catalogue.setBucketSettings({ bucket: "carts", settings });
  assert.deepEqual(await settingsOf("carts"), { ...kept, w: 3 });
  assert.equal((await catalogue.listDeclaredBuckets({})).buckets["db3"]?.kind, BucketKind.DYNAMO);
  const strict = {
    bucket: "carts",
    settings: { quorums: QuorumKind.STRICT, policy: LimitPolicy.LRU },
  };
  assert.equal((await catalogue.setBucketSettings(strict)).settings?.quorums, QuorumKind.STRICT);
  assert.deepEqual(await settingsOf("carts"), { ...kept, quorums: "strict", policy: "lru" });
  const journaled = { bucket: "carts", settings: { journal: { retentionMs: 60_000n } } };
  const { settings: set } = await catalogue.setBucketSettings(journaled);
  assert.deepEqual([set?.journal?.retentionMs, set?.journal?.maxBytes], [60_000n, 0n]);
  await catalogue.setBucketSettings({ bucket: "carts" });
  await http("buckets/carts/settings", { method: "DELETE" });
  await catalogue.dropBucket({ bucket: "carts" });
  assert.deepEqual(await settingsOf("carts"), kept);
});

test("settings: a restore brings them back, and keeps changed ones by default", async () => {
  await using db = await connect(dev.addresses);
  const saved = db.bucket("saved", json(), { w: "all" });
  await saved.configure({ ttlMs: HOUR_MS });
  await saved.put("k", 1);
  const backup = join(dir, "backup");
  await dev.json(["backup", backup]);
  const restore = ["restore", backup, "--bucket", "saved"];
  await saved.configure({ ttlMs: 2 * HOUR_MS });
  const kept = await dev.run(restore);
  assert.equal(kept.code, 7, kept.stderr);
  assert.match(kept.stdout, /1 already present.*settings of bucket saved skipped/s);
  await dev.json(["bucket", "unset", "saved"]);
  assert.deepEqual((await dev.json(restore))["settings"], [
    { bucket: "saved", result: "restored" },
  ]);
  const { settings } = await dev.json(["bucket", "show", "saved"]);
  assert.deepEqual(settings, { kind: "dynamo", w: "all", ttlMs: HOUR_MS });
});
