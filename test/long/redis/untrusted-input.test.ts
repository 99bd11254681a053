/** Sends abusive traffic to the Redis port. The node must limit the resources that it spends. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { redisNode, RawRedisClient } from "../../support/redis/raw-redis-client.ts";

test("redis: disconnects a subscriber that stops reading", async () => {
  await using node = await redisNode({}, { limits: { clientOutboundBytesMax: 64 * 1024 } });
  using listener = new RawRedisClient(node.port);
  using client = new RawRedisClient(node.port);
  await listener.send("HELLO 3", "SUBSCRIBE news");
  listener.socket.pause();
  let count = 0;
  while ((await client.send(`PUBLISH news ${"x".repeat(60_000)}`)) === ":1\r\n") {
    assert.ok(count++ < 1_000, "the subscriber is still connected");
  }
});

test("redis: limits the reply size and the matching time of a short command", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  const long = "a".repeat(60_000);
  await client.send(`HSET h f ${long}`, `SADD s ${long}`, "SETRANGE t 9000000 a");
  for (const line of [
    "HRANDFIELD h -100000 WITHVALUES",
    "SRANDMEMBER s -100000",
    `MGET${" t".repeat(99)}`,
  ]) {
    assert.match(await client.send(line), /^-ERR the reply would have more than/);
  }
  assert.match(await client.send(`SSCAN s 0 MATCH *${"a".repeat(5_000)}b`), /takes too long/);
  assert.match(await client.send(`KEYS ${long}`), /pattern has 60000 bytes/);
});

test("redis: sends all replies to a client that sends QUIT and reads late", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  await client.send(`SET k ${"x".repeat(60_000)}`);
  const socket = connect(node.port, "127.0.0.1").pause();
  socket.write(`${"GET k\r\n".repeat(400)}QUIT\r\n`);
  await sleep(1_500);
  assert.equal((await buffer(socket)).length, 400 * 60_010 + "+OK\r\n".length);
});

for (const [where, before, after] of [
  ["alone", [], []],
  ["in a MULTI block", ["MULTI"], ["EXEC"]],
] as const) {
  test(`redis: ZUNION that names one key 15,000 times ${where} lets other work run`, async () => {
    await using node = await redisNode();
    using client = new RawRedisClient(node.port);
    await client.send("ZADD z 1 a 2 b");
    let [usage, longestMs] = [process.cpuUsage(), 0];
    const sample = (): void => {
      longestMs = Math.max(longestMs, process.cpuUsage(usage).user / 1_000);
      usage = process.cpuUsage();
    };
    const start = usage;
    const timer = setInterval(sample, 1);
    const reply = await client.send(...before, `ZUNION 15000${" z".repeat(15_000)}`, ...after);
    clearInterval(timer);
    sample();
    assert.match(reply, /\*2\r\n\$1\r\na\r\n\$1\r\nb\r\n$/);
    const limitMs = Math.max(250, process.cpuUsage(start).user / 2_000);
    assert.ok(longestMs < limitMs, `one turn took ${longestMs} ms of CPU time`);
  });
}

test("redis: limits the arguments of stream commands that read a row for each", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  for (const head of ["XACK s g", "XDEL s", "XCLAIM s g c 0", "XREADGROUP GROUP g c STREAMS"]) {
    assert.match(await client.send(head + " 1".repeat(2_048)), /the limit is 2048/);
  }
});
