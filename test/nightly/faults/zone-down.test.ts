/** Six processes in three zones lose one zone. Every partition still has its quorum. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { json, text } from "gramme/client";
import { Redis } from "ioredis";
import { gramme } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const KEYS = Array.from({ length: 20 }, (_, index) => `key${index}`).sort();
const journal = { retentionMs: 600_000 };

test("zone down: backups go on, and so do feeds, expiry and scans with strict quorums", async (t) => {
  const [redisPort] = await freePorts(1);
  const cluster = await DurableCluster.start({
    count: 6,
    args: SMALL_RESERVE,
    zoneOf: (index) => `z${index % 3}`,
    ownArgs: (index) => (index === 1 ? ["--redis", at(redisPort!)] : []),
  });
  const [redis, subscriber] = [new Redis(redisPort!), new Redis(redisPort!)];
  t.after(async () => {
    for (const client of [redis, subscriber]) client.disconnect();
    await cluster.end();
  });
  await using db = await cluster.connect();
  const run = (...args: readonly string[]) => gramme([...args, "--node", cluster.addresses[1]!]);
  // The expiry of the Redis keys would wait for the zone if their bucket had sloppy quorums.
  await db.configure({ quorums: "strict" });
  const [orders, locks] = [db.bucket("orders", json(), { quorums: "strict" }), db.bucket("locks")];
  await orders.configure({ journal, kind: "dynamo", quorums: "strict" });
  await locks.configure({ journal });
  await redis.config("SET", "notify-keyspace-events", "Ex");
  const notified: string[] = [];
  subscriber.on("pmessage", (_pattern, _channel, key) => notified.push(key));
  await subscriber.psubscribe("__keyevent@0__:expired");
  await eventually("all nodes vote", async () =>
    assert.equal((await run("status", "--check")).code, 0),
  );
  const signal = AbortSignal.timeout(120_000);
  const feeds = [orders.changes({ signal }), locks.changes({ signal })];
  await feeds[0]!.start();

  await cluster.kill(0, 3);
  await feeds[1]!.start();
  for (const key of KEYS) {
    for (const bucket of [orders, locks]) await bucket.put(key, 1, { ttlMs: 1_000 });
    await redis.set(key, 1, "PX", 1_000);
  }
  for (const feed of feeds) {
    const expired = new Set<unknown>();
    for await (const change of feed) {
      assert.notEqual(change.type, "gap");
      if (change.type === "expire" && expired.add(change.key).size === KEYS.length) break;
    }
  }
  await eventually("Redis reports each expiry", async () =>
    assert.deepEqual(notified.sort(), KEYS),
  );

  for (const key of KEYS) await orders.put(key, { key });
  const location = join(cluster.root, "backup");
  const backup = await run("backup", location);
  assert.equal(backup.code, 0, backup.stderr);
  await orders.clear({ all: true });
  const restore = await run("restore", location, "--overwrite");
  assert.equal(restore.code, 0, restore.stderr);
  assert.deepEqual((await orders.keys().toArray()).map(String).sort(), KEYS);
  assert.doesNotMatch((await run("status")).stdout, /wait for/);

  const carts = db.bucket("carts", text, { conflicts: "siblings" });
  await carts.configure({ journal, kind: "dynamo", conflicts: "siblings" });
  await assert.rejects(carts.keys().toArray(), { code: "QUORUM_NOT_MET" });
  await assert.rejects(carts.changes({ signal }).start(), { code: "UNAVAILABLE" });
  await eventually("status names the wait", async () => {
    const { stdout } = await run("status");
    assert.match(stdout, /change feeds of 1 bucket wait for n0 and n3/);
    assert.doesNotMatch(stdout, /Backups wait/);
  });
});
