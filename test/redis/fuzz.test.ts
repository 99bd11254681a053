/**
 * Sends commands with random arguments and abusive traffic. Every command must get a reply, and the
 * node must keep running.
 */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "#src/core/base/random.ts";
import { COMMAND_GROUPS } from "#src/gateway/redis/commands/groups.ts";
import { drawCommand } from "../support/redis-commands.ts";
import { redisNode, RawRedisClient } from "../support/raw-redis-client.ts";

const ROUNDS = 15 * Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const ARGS = `t1 c1 h1 s1 z1 l1 p1 0 1 2 -1 9007199254740991 -9007199254740991 1e308 inf -inf nan
  "" "\\xff" * [ ( #9007199254740991 __proto__ COUNT LIMIT EX PXAT WEIGHTS LEFT MAX`.split(/\s+/);
/** Commands that are excluded because they change how the connection handles later commands. */
const ENDING = /subscribe|quit|reset|multi|reply|kill|options|select|bucket|flushall/;
const COMMANDS = COMMAND_GROUPS.flatMap(({ commands }) => commands).filter(
  ({ name }) => !ENDING.test(name),
);

for (const mode of ["overwrite", "cas"]) {
  test(`redis: random arguments cause no internal error in ${mode} mode`, async () => {
    await using node = await redisNode();
    using client = new RawRedisClient(node.port);
    await client.send(`GRAMME.OPTIONS mode ${mode}`);
    using other = new RawRedisClient(node.port);
    const unblock = `CLIENT UNBLOCK ${(await client.send("CLIENT ID")).slice(1).trim()}`;
    const random = new Random(mode);
    for (let round = 0; round < ROUNDS; round++) {
      const { name, arity } = random.pick(COMMANDS);
      const made = name.split("|");
      const length = arity > 0 ? arity : random.integer(4) - arity;
      while (made.length < length) made.push(random.pick(ARGS));
      const mutated = drawCommand(random);
      mutated[random.between(1, mutated.length)] = random.pick(ARGS);
      const lines = [made.join(" "), mutated.join(" ")];
      const replies = client.send(...lines);
      // A blocking command with a timeout of 0 or of many years needs another client to end it.
      while ((await Promise.race([replies, sleep(2)])) === undefined) await other.send(unblock);
      assert.doesNotMatch(await replies, /internal error|DAMAGED/, lines.join("; "));
    }
  });
}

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
