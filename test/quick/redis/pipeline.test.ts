import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { runRedisProgram as runProgram } from "#src/gateway/redis/lazy-program-runner.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { waitForPeers } from "../../support/clusters/local-cluster.ts";
import { freePorts } from "../../support/ports.ts";
import { redisNode, RawRedisClient } from "../../support/redis/raw-redis-client.ts";

test("redis pipeline: runs commands on a key in order, even if another node owns the key", async () => {
  const ports = await freePorts(2);
  const peers = ports.map((port, index) => ({ id: `n${index}`, address: `127.0.0.1:${port}` }));
  const [one, other] = await Promise.all(
    peers.map(({ id, address }) =>
      startNode({ id, listen: address, peers, replicas: 1, partitions: 16 }, { runProgram }),
    ),
  );
  await Promise.all([waitForPeers(one!, 5_000), waitForPeers(other!, 5_000)]);
  const server = await RespServer.start(one!, { listen: "127.0.0.1:0" });
  try {
    using client = new RawRedisClient(server.port);
    const rounds = Array.from({ length: 10 }, (_, index) => [
      `SET k${index} ${index}`,
      `INCR k${index}`,
      `GET k${index}`,
      `MULTI`,
      `APPEND k${index} x`,
      `GET k${index}`,
      `EXEC`,
    ]);
    const expected = rounds.map((_, index) => {
      const text = `${index + 1}`;
      const { length } = text;
      const multi = `+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:${length + 1}\r\n$${length + 1}\r\n${text}x\r\n`;
      return `+OK\r\n:${text}\r\n$${length}\r\n${text}\r\n${multi}`;
    });
    assert.equal(await client.send(...rounds.flat()), expected.join(""));
  } finally {
    await server.close();
    await Promise.all([one!.stop(), other!.stop()]);
  }
});

test("redis pipeline: applies backpressure to a slow reader without losing replies", async () => {
  await using node = await redisNode({}, { limits: { clientOutboundBytesMax: 64 * 1024 } });
  using client = new RawRedisClient(node.port);
  const value = "x".repeat(50_000);
  await client.send(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${value.length}\r\n${value}`);
  const count = 200;
  const socket = connect(node.port, "127.0.0.1");
  socket.end("GET k\r\n".repeat(count));
  await once(socket, "connect");
  let bytes = 0;
  for await (const chunk of socket) bytes += (chunk as Buffer).length;
  assert.equal(bytes, count * (value.length + "$50000\r\n\r\n".length));
});

test("redis pipeline: queues commands beyond the in-flight limit instead of rejecting them", async () => {
  await using node = await redisNode({}, { request: { inFlightMax: 8 } });
  const lines = Array.from({ length: 200 }, (_, index) => `SET k${index} v`);
  const clients = [1, 2, 3].map(() => new RawRedisClient(node.port));
  const received = await Promise.all(clients.map((client) => client.send(...lines)));
  for (const replies of received) assert.equal(replies, "+OK\r\n".repeat(200));
  for (const client of clients) client[Symbol.dispose]();
});

test("redis pipeline: commands that complete at once do not hold the event loop", async () => {
  await using node = await redisNode();
  const clients = Array.from({ length: 20 }, () => new RawRedisClient(node.port));
  const lines = Array.from({ length: 2_000 }, (_, index) => `GET k${index}`);
  const turns = { isWatched: true, commandsBefore: 0, commandsMax: 0 };
  const watch = (): void => {
    const { commandCount } = node.server.stats;
    turns.commandsMax = Math.max(turns.commandsMax, commandCount - turns.commandsBefore);
    turns.commandsBefore = commandCount;
    if (turns.isWatched) setImmediate(watch);
  };
  watch();
  await Promise.all(clients.map((client) => client.send(...lines)));
  turns.isWatched = false;
  for (const client of clients) client[Symbol.dispose]();
  assert.ok(turns.commandsMax < 5_000, `${turns.commandsMax} commands ran in one turn`);
});
