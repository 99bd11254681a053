/**
 * Tests the Redis Cluster listener: clients route each key to its preferred coordinator, and keep
 * working after a node stops.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "ioredis";
import { runRedisProgram as runProgram } from "#src/gateway/redis/lazy-program-runner.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { waitForPeers } from "../../support/clusters/local-cluster.ts";
import { freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

test("redis cluster: serves an ioredis cluster client before and after a node stops", async () => {
  const ports = await freePorts(3);
  const peers = ports.map((port, index) => ({ id: `n${index}`, address: `127.0.0.1:${port}` }));
  const nodes: RunningNode[] = await Promise.all(
    peers.map(({ id, address }) =>
      startNode({ id, listen: address, peers, partitions: 16 }, { runProgram }),
    ),
  );
  await Promise.all(nodes.map((node) => waitForPeers(node, 10_000)));
  const listen = { listen: "127.0.0.1:0", isCluster: true };
  const servers = await Promise.all(nodes.map((node) => RespServer.start(node, listen)));
  const redis = new Cluster(servers.map(({ port }) => ({ host: "127.0.0.1", port })));
  try {
    const keys = Array.from({ length: 60 }, (_, index) => `k${index}`);
    await Promise.all(keys.map((key) => redis.set(key, key)));
    const counted = servers.map(({ stats }) => stats.commandCount);
    assert.ok(
      Math.min(...counted) > 10,
      `every node should receive commands for its slots: ${counted.join()}`,
    );
    using client = new RawRedisClient(servers[0]!.port);
    assert.match(await client.send("CLUSTER INFO"), /cluster_state:ok[^]*cluster_slots_ok:16384/);
    assert.match(await client.send("SELECT 1"), /not allowed in cluster mode/);
    const parts = await Promise.all(redis.nodes("master").map((node) => node.dbsize()));
    assert.equal(
      parts.reduce((sum, part) => sum + part, 0),
      keys.length,
      parts.join(),
    );
    await servers[2]!.close();
    await nodes[2]!.stop();
    for (const key of keys) assert.equal(await redis.get(key), key);
  } finally {
    redis.disconnect();
    await Promise.all(servers.slice(0, 2).map((server) => server.close()));
    await Promise.all(nodes.slice(0, 2).map((node) => node.stop()));
  }
});
