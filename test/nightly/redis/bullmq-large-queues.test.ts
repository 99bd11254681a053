/** BullMQ removes all jobs of a queue in one script. It must succeed with the default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "bullmq";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

const JOBS = 10_000;
const BULK_JOBS = 250;

test("BullMQ: drain and clean remove 10,000 waiting jobs", async () => {
  await using cluster = await RedisCluster.start();
  // At least one of the two nodes forwards its script to the leader.
  for (const [node, name] of ["drain", "clean"].entries()) {
    const queue = new Queue(name, { connection: { port: cluster.ports[node]! } });
    try {
      for (let added = 0; added < JOBS; added += BULK_JOBS) {
        await queue.addBulk(Array.from({ length: BULK_JOBS }, () => ({ name: "job", data: {} })));
      }
      if (name === "drain") await queue.drain();
      else assert.equal((await queue.clean(0, 0, "wait")).length, JOBS);
      assert.equal(await queue.getWaitingCount(), 0);
      assert.deepEqual(await cluster.clients[2].keys(`bull:${name}:[0-9]*`), []);
    } finally {
      await queue.close();
    }
  }
});
