/** Tests groups and declarations on a real cluster. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { type Bucket, connect, json, open } from "#src/index.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { withRetries } from "../../support/clusters/durable-load.ts";
import { at, freeBasePort } from "../../support/ports.ts";

const GROUPED = { group: "main" };
const SIBLINGS = { conflicts: "siblings" } as const;
const KEYS = Array.from({ length: 40 }, (_, index) => `key-${index}`);

const dir = mkdtempSync(join(tmpdir(), "gramme-grouped-"));
const httpPort = await freeBasePort(6);
const grpcPort = httpPort + 3;
const dev = await Dev.start([
  "--memory",
  "--http-port",
  `${httpPort}`,
  "--grpc-port",
  `${grpcPort}`,
]);
after(async () => {
  await dev.stop();
  rmSync(dir, { recursive: true });
});

/** Writes the keys, and returns the number of nodes that have coordinated a write. */
async function fill(bucket: Pick<Bucket<unknown>, "put">): Promise<number> {
  const results = await Promise.all(KEYS.map((key) => withRetries(() => bucket.put(key, key))));
  return new Set(results.map(({ receipt }) => receipt.coordinator)).size;
}

test("groups: every interface declares it, and each group gets its own coordinator", async () => {
  await using db = await connect(dev.addresses);
  await db.bucket("by-api").configure({ group: "api" });
  await dev.json(["bucket", "set", "by-cli", "--group", "cli"]);
  const url = `http://${at(httpPort)}/v1/buckets/by-http/settings`;
  const headers = { "content-type": "application/json" };
  const response = await fetch(url, { method: "PATCH", headers, body: '{"group":"http"}' });
  assert.equal(((await response.json()) as { group: string }).group, "http");
  const grpc = createClient(Catalogue, createGrpcTransport({ baseUrl: `http://${at(grpcPort)}` }));
  const { settings } = await grpc.setBucketSettings({ bucket: "by-grpc", settings: GROUPED });
  assert.equal(settings?.group, "main");

  const coordinators = new Set<string>();
  for (const name of ["by-api", "by-cli", "by-http", "by-grpc"]) {
    const bucket = db.bucket(name);
    assert.equal(await fill(bucket), 1);
    assert.equal(await bucket.count(), KEYS.length);
    coordinators.add((await bucket.put("one", 1)).receipt.coordinator);
  }
  assert.equal(coordinators.size, 3);

  const { nodes } = (await dev.json(["status"])) as { nodes: readonly NodeStatus[] };
  for (const { grouped } of nodes) assert.equal(grouped.length, 4);
  const { stdout } = await dev.run(["status", "--details"]);
  assert.match(stdout, /^n1 +4 of 4 +[\d.]+ KiB +[\d.]+ × +by-/m);
});

test("groups: a bucket with data changes its setting in both directions", async () => {
  await using db = await connect(dev.addresses);
  for (const sharded of [true, false]) {
    const bucket = db.bucket(`full-${sharded}`);
    await bucket.configure({ group: !sharded && "main", ttlMs: 3_600_000 });
    await fill(bucket);
    await bucket.configure({ group: sharded && "main" });
    for (const key of KEYS) assert.equal(await bucket.get(key), key);
    assert.equal(await fill(bucket), sharded ? 1 : 3);
    assert.equal(await bucket.drop(), KEYS.length);
  }
});

test("groups: a sharded bucket with data gets a unique index in place", async () => {
  await using db = await connect(dev.addresses);
  const users = db.bucket("users", json<{ email: string }>());
  const addIndex = () => users.configureIndexes({ byEmail: { paths: ["email"], unique: true } });
  await Promise.all(KEYS.map((key) => users.put(key, { email: key })));
  await users.put(["twin", 1], { email: KEYS[0]! });
  await assert.rejects(addIndex(), /put it in a group/);
  await users.configure(GROUPED);
  await assert.rejects(addIndex(), { code: "UNIQUE_VIOLATION" });
  await users.delete(["twin", 1]);
  await addIndex();
  await assert.rejects(users.put("new", { email: KEYS[1]! }), { code: "UNIQUE_VIOLATION" });
  await assert.rejects(users.configure({ group: false }), /cannot be unique/);
});

test("groups: a write that races with the change succeeds, and stays readable", async () => {
  await using admin = await connect(dev.addresses);
  await using db = await connect(dev.addresses);
  for (let round = 0; round < 60; round += 6) {
    const bucket = db.bucket(`race-${round}`);
    const change = admin.bucket(bucket.name).configure(GROUPED);
    await new Promise((resolve) => setTimeout(resolve, round));
    await Promise.all([fill(bucket), change]);
    for (const key of KEYS) assert.equal(await bucket.get(key), key);
    await fill(bucket);
  }
});

test("groups: clients that declare a bucket at the same time all succeed", async () => {
  await Promise.all(
    [0, 1, 2, 3].map(async (index) => {
      await using db = await connect(dev.addresses);
      const names = ["shared-1", "shared-2", "shared-3"];
      const buckets = names.map((name) => db.group("shared").bucket(name, json(), SIBLINGS));
      await Promise.all(buckets.map((bucket) => bucket.put("cart", index)));
      assert.equal(await fill(buckets[2]!), 1);
    }),
  );
  await using db = await connect(dev.addresses);
  const { values } = await db.bucket("shared-1", json(), SIBLINGS).getSiblings("cart");
  assert.equal(values.length, 4, "a put has run under the rule newest");
});

test("groups: a handle moves no bucket that has keys, and shows the command", async () => {
  await using db = await connect(dev.addresses);
  await db.bucket("used").put("key", 1);
  await assert.rejects(db.group("main").bucket("used").put("key", 2), {
    code: "KIND_MISMATCH",
    message: /has keys.*gramme bucket set used .*--group main/,
  });
  await assert.rejects(db.bucket("used", json(), SIBLINGS).put("key", 2), {
    code: "KIND_MISMATCH",
    message: /has keys.*gramme bucket set used --kind dynamo --conflicts siblings/,
  });
  assert.equal(await db.bucket("used").get("key"), 1);
});

test("groups: a restore declares the setting before it writes the keys", async () => {
  const backup = join(dir, "backup");
  await dev.json(["bucket", "set", "saved", "--group", "main", "--max-keys", "100"]);
  await using db = await connect(dev.addresses);
  await fill(db.bucket("saved"));
  await dev.json(["backup", backup, "--bucket", "saved"]);
  const other = await Dev.start(["--memory"]);
  try {
    await other.json(["restore", backup]);
    await using restored = await connect(other.addresses);
    assert.deepEqual(restored.bucket("saved").settings(), {
      group: "main",
      maxKeys: 100,
    });
    for (const key of KEYS) assert.equal(await restored.bucket("saved").get(key), key);
  } finally {
    await other.stop();
  }
});

test("groups: an embedded node finds the keys after a restart", async () => {
  const dataDir = join(dir, "embedded");
  {
    await using db = await open({ dataDir });
    await db.bucket("bank").configure(GROUPED);
    await fill(db.bucket("bank"));
  }
  await using db = await open({ dataDir });
  for (const key of KEYS) assert.equal(await db.bucket("bank").get(key), key);
});

test("groups: a move goes on after its embedded store is closed and opened", async () => {
  const dataDir = join(dir, "interrupted");
  const first = await open({ dataDir });
  const keys = Array.from({ length: 5_000 }, (_, index) => `key-${index}`);
  await Promise.all(keys.map((key) => first.bucket("bank").put(key, key)));
  const change = Promise.allSettled([first.bucket("bank").configure(GROUPED)]);
  await new Promise((resolve) => setTimeout(resolve, 50));
  await first.close();
  await change;
  await using db = await open({ dataDir });
  await db.bucket("bank").configure(GROUPED);
  assert.equal(await db.bucket("bank").count(), keys.length);
});

test("groups: while a member is down, only an empty bucket moves, and both stay open", async () => {
  await dev.killNode("n2");
  await using db = await connect(dev.addresses);
  await db.bucket("late").put("key", 0);
  await assert.rejects(db.bucket("late").configure(GROUPED), {
    code: "QUORUM_NOT_MET",
    message: /n2 is down, and the move needs every member/,
  });
  await db.bucket("late").put("key", 1);
  const created = db.group("main").bucket("brand-new", json(), SIBLINGS);
  await created.put("key", 1);
  assert.equal(await created.get("key"), 1);
});
