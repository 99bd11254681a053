/** Five durable processes, of which two replicas of a key fail and return with their disks. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { text } from "gramme/client";
import { Redis } from "ioredis";
import { grammeJson } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const REFUSED = /QUORUM_NOT_MET/;

async function start(t: TestContext) {
  const ports = await freePorts(5);
  const cluster = await DurableCluster.start({
    count: 5,
    args: SMALL_RESERVE,
    ownArgs: (index) => ["--redis", at(ports[index]!)],
  });
  t.after(() => cluster.end());
  const run = (...words: readonly string[]): Promise<unknown> =>
    grammeJson([...words, "--node", cluster.addresses[0]!]);

  /** Returns the indices of the key's replicas, the preferred coordinator first. */
  const replicasOf = async (bucket: string): Promise<readonly number[]> => {
    const located = await eventually("the replicas", () => run("locate", "-b", bucket, "key"));
    const { replicas } = located as { replicas: readonly { node: string }[] };
    return replicas.map(({ node }) => Number(node.slice(1)));
  };

  /** Runs `body` while only the last of the replicas is up, and then restarts the others. */
  const withOneReplica = async (replicas: readonly number[], body: () => Promise<void>) => {
    await cluster.kill(...replicas.slice(0, 2));
    await eventually("the last replica notices", async () => {
      const { peers } = await cluster.status(replicas[2]!);
      assert.equal(peers.filter(({ state }) => state === "connected").length, 2);
    });
    await body();
    await cluster.startAll();
    await cluster.connected();
  };
  return { cluster, ports, run, replicasOf, withOneReplica };
}

test("strict quorums: no write is acknowledged that the returning replicas could miss", async (t) => {
  const { cluster, ports, run, replicasOf, withOneReplica } = await start(t);
  for (const bucket of ["users", "db1"]) {
    await run("bucket", "set", bucket, "--kind", "dynamo", "--quorums", "strict");
  }

  await t.test("a bucket of the TypeScript API", async () => {
    const replicas = await replicasOf("users");
    await using store = await cluster.connect([replicas[2]!]);
    const users = store.bucket("users", text, { quorums: "strict" });
    await users.put("key", "before", { timeoutMs: 10_000 });
    await withOneReplica(replicas, async () => {
      await assert.rejects(users.put("key", "during"), REFUSED);
      // The bucket `default` has the same replicas for this key, and sloppy quorums.
      const { receipt } = await store.put("key", 1, { timeoutMs: 10_000 });
      assert.ok(receipt.stored === 1 && receipt.hinted > 0);
    });
    assert.equal(await users.get("key", { timeoutMs: 10_000 }), "before");
    assert.equal(await users.delete("key", { timeoutMs: 10_000 }), true);
    assert.equal(await users.get("key", { r: "all", timeoutMs: 10_000 }), undefined);
  });

  for (const db of [0, 1]) {
    await t.test(
      `a Redis database ${db === 0 ? "without settings" : "of the kind dynamo"}`,
      async (sub) => {
        await cluster.startAll();
        const replicas = await replicasOf(`db${db}`);
        const redis = new Redis(ports[replicas[2]!]!, { db, retryStrategy: () => null });
        sub.after(() => redis.disconnect());
        await redis.call("GRAMME.OPTIONS", "timeoutMs", "10000");
        await redis.multi().set("key", "before").sadd("set", "before").exec();
        await withOneReplica(replicas, async () => {
          await assert.rejects(redis.set("key", "during"), REFUSED);
          await assert.rejects(redis.sadd("set", "during"), REFUSED);
        });
        const read = async (): Promise<unknown> =>
          (await redis.multi().get("key").smembers("set").exec())!.map(([, reply]) => reply);
        assert.deepEqual(await read(), ["before", ["before"]]);
        assert.deepEqual([await redis.del("key"), await redis.srem("set", "before")], [1, 1]);
        assert.deepEqual(await read(), [null, []]);
      },
    );
  }
});
