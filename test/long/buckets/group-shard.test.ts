/** Tests `gramme group shard` on three nodes that have room for the copy. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Redis } from "ioredis";
import { connect, json } from "gramme/client";
import { newDirectory } from "../../support/backups.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { freeBasePort } from "../../support/ports.ts";

interface DryRun {
  readonly buckets: readonly string[];
  readonly uniqueIndexes: readonly object[];
  readonly uses: readonly {
    readonly bucket: string;
    readonly kind: string;
    readonly count: number;
  }[];
  readonly nodesNeeded: number;
}

const redisPort = await freeBasePort(3);
const dev = await Dev.start(["--memory", "--redis-port", `${redisPort}`]);
after(() => dev.stop());

async function dryRun(group: string): Promise<DryRun> {
  return (await dev.json(["group", "shard", group, "--dry-run"])) as unknown as DryRun;
}

function namesOf({ uses }: DryRun): readonly string[] {
  return uses.map(({ bucket, kind }) => `${bucket} ${kind}`).sort();
}

test("group shard: it says what would stop working, and the handles work afterwards", async () => {
  await using db = await connect(dev.addresses);
  const main = db.group("main");
  const [users, mails] = [main.bucket("users", json<{ email: string }>()), main.queue("mails")];
  const carts = main.bucket("carts", json<number>(), { conflicts: "newest" });
  await users.put(["ada", 1], { email: "ada@example.com" });
  await carts.has("any");
  await mails.enqueue(["ada", "welcome"], 1);
  await users.range({ prefix: ["ada"] }).toArray();
  await mails.stats();
  const harmless = await dryRun("main");
  assert.deepEqual([harmless.buckets, harmless.uses], [["carts", "mails", "users"], []]);

  const { byEmail } = await users.configureIndexes({ byEmail: { paths: ["email"], unique: true } });
  await users.range({}).toArray();
  await db.transaction((tx) => tx.in(byEmail).range({}).toArray());
  await carts.atomicBatch(["a", "b"].map((key) => ({ type: "put", key, value: 1 }) as const));
  const found = await dryRun("main");
  assert.deepEqual(namesOf(found), ["carts batch", "users query", "users range"]);
  assert.deepEqual(found.uniqueIndexes, [{ bucket: "users", index: "byEmail" }]);
  const unique = await dev.run(["group", "shard", "main", "--yes"]);
  assert.match(`${unique.code} ${unique.stderr}`, /^2 .*gramme index remove byEmail -b users/s);
  await assert.rejects(carts.configure({ sharded: true }), /index byEmail cannot be unique/);
  const backup = newDirectory();
  await dev.json(["backup", backup]);
  await users.configure({ indexes: { byEmail: null } });
  const unconfirmed = await dev.run(["group", "shard", "main"]);
  assert.match(`${unconfirmed.code} ${unconfirmed.stderr}`, /^2 .*ranges over all keys.*--yes/s);
  assert.match((await dev.run(["group", "shard", "main", "--cancel"])).stdout, /is not sharded/);

  assert.equal((await dev.json(["group", "shard", "main", "--yes"]))["isSharded"], true);
  const restored = await dev.run(["restore", backup, "--bucket", "users", "--overwrite"]);
  assert.match(`${restored.code} ${restored.stderr}`, /^0 .*the group of bucket users is sharded/s);
  assert.deepEqual((await dev.json(["group", "shard", "main", "--dry-run"]))["isSharded"], true);
  await using later = await connect(dev.addresses);
  assert.deepEqual(later.bucket("users").settings()?.indexes, { byEmail: { paths: ["email"] } });
  assert.deepEqual(await later.group("main").bucket("users").get(["ada", 1]), {
    email: "ada@example.com",
  });
  assert.equal(await carts.get("b"), 1);
  const added = later.group("main").bucket("added");
  await added.put("k", 1);
  assert.equal(added.settings()?.sharded, true);
  assert.match((await dev.run(["group", "shard", "main"])).stdout, /is sharded: added, carts/);
  assert.match((await dev.run(["group", "shard", "main", "--cancel"])).stderr, /sharded already/);
  await dev.json(["bucket", "unset", "added", "sharded"]);
  await dev.json(["restore", backup, "--overwrite"]);
  await using last = await connect(dev.addresses);
  const flags = ["added", "carts", "users"].map((name) => last.bucket(name).settings()?.sharded);
  assert.deepEqual(flags, [undefined, true, true]);
  assert.equal((await dev.run(["group", "shard", "mian"])).code, 1);
});

test("group shard: a Redis database counts only the programs over several slots", async (t) => {
  const redis = new Redis(redisPort);
  t.after(() => redis.disconnect());
  const script = "redis.call('set', KEYS[1], 1) return redis.call('incr', KEYS[2])";
  await Promise.all(["a", "b", "c"].map((tag) => redis.eval(script, 2, `{${tag}}1`, `{${tag}}2`)));
  assert.deepEqual(namesOf(await dryRun("db0")), []);
  await redis.eval(script, 2, "a", "b");
  assert.deepEqual(namesOf(await dryRun("db0")), ["db0 script"]);
  await dev.json(["group", "shard", "db0", "--yes"]);
  await assert.rejects(redis.eval(script, 2, "a", "b"), /CROSSSLOT/);
  await dev.json(["bucket", "unset", "db0", "sharded"]);
  assert.equal(await redis.eval(script, 2, "a", "b"), 2);
});
