import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { eventually } from "../../support/eventually.ts";
import { RawRedisClient, redisNode } from "../../support/redis/raw-redis-client.ts";

test("WATCH: the collection of a tombstone is no change, but the delete before it is", async () => {
  await using node = await redisNode({}, { tombstones: { gcIntervalMs: 100, gcEpochMs: 1_000 } });
  using before = new RawRedisClient(node.port);
  using after = new RawRedisClient(node.port);
  await before.send("SET k 1", "WATCH k");
  await after.send("DEL k", "WATCH k");
  await eventually("the tombstone is collected", async () => {
    assert.equal(node.host.row(keyOf("db0", "k")), undefined);
  });
  assert.equal(await before.send("MULTI", "GET k", "EXEC"), "+OK\r\n+QUEUED\r\n*-1\r\n");
  assert.equal(await after.send("MULTI", "GET k", "EXEC"), "+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n");
});
