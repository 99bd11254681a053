/** Tests the buckets of the Redis databases, on three in-memory nodes with default settings. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { connect } from "#src/index.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());

async function sendTo(node: number, ...lines: readonly string[]): Promise<string> {
  using client = new RawRedisClient(cluster.ports[node]!);
  return await client.send(...lines);
}

test("databases: both listeners are linearizable, and other clients need not say so", async () => {
  await using db = await connect(cluster.addresses);
  for (const [bucket, [port]] of [
    ["db0", cluster.ports],
    ["db-cluster", cluster.slotPorts],
  ] as const) {
    await db.bucket(bucket).put("name", bucket);
    using client = new RawRedisClient(port!);
    assert.match(await client.send("GRAMME.BUCKET"), new RegExp(`${bucket}\r.*linearizable`, "s"));
    await eventually("no redirect is due", async () => {
      assert.match(await client.send("GET name"), new RegExp(`"${bucket}"`));
    });
  }
});

test("databases: one setting makes a database a Dynamo bucket, and keeps its keys", async () => {
  using client = new RawRedisClient(cluster.ports[1]!);
  await client.send("SELECT 1", "SET a 1");
  const remedy = /^-KIND_MISMATCH .*gramme bucket set db[01] --kind dynamo/;
  for (const line of ["OPTIONS r all", "OPTIONS w local-quorum", "SIBLINGS a", 'PUT a 2 ""']) {
    assert.match(await client.send(`GRAMME.${line}`), remedy);
  }
  await cluster.setBucket("db1 --kind dynamo");
  await eventually("the level is accepted", async () => {
    assert.equal(await client.send("GRAMME.OPTIONS r all", "GET a"), "+OK\r\n$1\r\n1\r\n");
  });
  assert.match(await client.send("GRAMME.BUCKET"), /dynamo/);
  await client.send("SELECT 0");
  for (const line of ["GET a", "INCR a", "MGET a b", "KEYS *"]) {
    assert.match(await client.send(line), remedy);
  }
  assert.equal(await client.send("GRAMME.OPTIONS r default", "GET a"), "+OK\r\n$-1\r\n");
});

test("databases: a mapping applies to all nodes, and no node can have its own", async () => {
  const own = ["--id", "n0", "--redis", "127.0.0.1:0", "--set", "redis.databases=2=jobs"];
  assert.match((await gramme(["config", "check", ...own])).stderr, /redis\.databases/);
  using idle = new RawRedisClient(cluster.ports[1]!);
  using watching = new RawRedisClient(cluster.ports[2]!);
  await idle.send("SELECT 2");
  await watching.send("SELECT 2", "WATCH a");
  await cluster.setBucket("jobs --database 2");
  assert.equal(await watching.readUntilClose(), "");
  await sendTo(0, "GRAMME.BUCKET jobs", "SET a 1");
  await eventually("the open connection follows", async () => {
    assert.equal(await idle.send("GET a"), "$1\r\n1\r\n");
  });
  await cluster.kill(2);
  await cluster.restart(2);
  for (const node of [0, 1, 2]) {
    assert.equal(await sendTo(node, "SELECT 2", "GET a"), "+OK\r\n$1\r\n1\r\n");
  }
});

test("databases: a mapping neither changes a kind nor takes another bucket's place", async () => {
  await cluster.setBucket("carts --database 3 --kind dynamo");
  await eventually("the database has the kind of its bucket", async () => {
    assert.match(await sendTo(0, "SELECT 3", "GRAMME.BUCKET"), /carts\r.*dynamo/s);
  });
  await using db = await connect(cluster.addresses);
  await assert.rejects(db.bucket("other").configure({ database: 16 }), /from 0 to 15/);
  await assert.rejects(db.bucket("other").configure({ database: 3 }), /cannot both/);
  await assert.rejects(db.bucket("db4").configure({ database: 5 }), /cannot hold/);
  await assert.rejects(db.bucket("db4").configure({ w: "one" }), /only a Dynamo bucket can have w/);
});

test("databases: a database leaves and rejoins its group while a client writes", async () => {
  await using db = await connect(cluster.addresses);
  const keys = Array.from({ length: 200 }, (_, at) => `key${at}`);
  using client = new RawRedisClient(cluster.ports[0]!);
  await client.send("SELECT 5", ...keys.map((key) => `SET ${key} 1`), "EXPIRE key0 9999");
  await client.send(`SADD set ${keys.join(" ")}`, "XADD stream * a 1");
  let count = 0;
  for (const isSharded of [true, false]) {
    const move = { isDone: false };
    const write = async (): Promise<void> => {
      while (!move.isDone) assert.equal(await client.send("INCR n"), `:${++count}\r\n`);
    };
    const moved = cluster.setBucket(`db5 ${isSharded ? "--no-group" : "--group db5"}`);
    await Promise.all([write(), moved.finally(() => (move.isDone = true))]);
    // The removal of all settings moves no key back.
    await gramme(["bucket", "unset", "db5", "--node", cluster.addresses[0]!]);
    const replies = await client.send("DBSIZE", "SCARD set", "XLEN stream", "TTL key0", "INCR n");
    assert.match(replies, new RegExp(`^:203\r\n:200\r\n:1\r\n:9\\d{3}\r\n:${++count}\r\n$`));
    assert.equal(await client.send(`EXISTS ${keys.join(" ")}`), ":200\r\n");
    const block = await client.send("MULTI", "INCR key1", "INCR key2", "EXEC");
    assert.equal(block.includes("CROSSSLOT"), isSharded, block);
    assert.equal(await db.bucket("db5").get("key3"), 1);
  }
});

test("databases: two of three in-memory nodes restart, and no operator is needed", async () => {
  assert.equal(await sendTo(0, "SET n 41", "WAIT 2 0"), "+OK\r\n:2\r\n");
  await Promise.all([1, 2].map((node) => cluster.kill(node)));
  await Promise.all([1, 2].map((node) => cluster.restart(node)));
  await eventually("the database serves the survivor's value", async () => {
    assert.equal(await sendTo(1, "GET n"), "$2\r\n41\r\n");
  });
  assert.equal(await sendTo(2, "INCR n"), ":42\r\n");
  await eventually("the possible loss is reported", async () => {
    assert.match(cluster.nodes.map(({ log }) => log).join(), /reset .*writes may be missing/);
  });
  await eventually("settings can change", () => cluster.setBucket("db0 --max-keys 1000"));
});

test("databases: the cluster listener serves database 0 once it is sharded and mapped", async () => {
  await sendTo(0, "SET shared 1");
  await cluster.setBucket("db0 --no-group --database 0");
  using client = new RawRedisClient(cluster.slotPorts[0]!);
  await eventually("the key has moved", async () => {
    assert.equal(await client.send("GET shared"), "$1\r\n1\r\n");
  });
});
