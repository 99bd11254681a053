/** Every command there is, with words that nobody meant: each is answered, and the node goes on. */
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
/** After these a connection does not answer as before. */
const ENDING = /subscribe|quit|reset|multi|reply|kill|terms|select|bucket|flushall/;
const COMMANDS = COMMAND_GROUPS.flatMap(({ commands }) => commands).filter(
  ({ name }) => !ENDING.test(name),
);

for (const mode of ["overwrite", "cas"]) {
  test(`redis: commands with drawn words meet no bug, in mode ${mode}`, async () => {
    await using node = await redisNode();
    using payload = new RawRedisClient(node.port);
    await payload.send(`GRAMME.OPTIONS mode ${mode}`);
    const random = new Random(mode);
    for (let round = 0; round < ROUNDS; round++) {
      const { name, arity } = random.pick(COMMANDS);
      const made = name.split("|");
      const length = arity > 0 ? arity : random.integer(4) - arity;
      while (made.length < length) made.push(random.pick(ARGS));
      const mutated = drawCommand(random).split(" ");
      mutated[random.between(1, mutated.length)] = random.pick(ARGS);
      const lines = [made.join(" "), mutated.join(" ")];
      assert.doesNotMatch(await payload.send(...lines), /internal error|DAMAGED/, lines.join("; "));
    }
  });
}

test("redis: who listens and does not read is let go", async () => {
  await using node = await redisNode({}, { limits: { clientOutboundBytesMax: 64 * 1024 } });
  using listener = new RawRedisClient(node.port);
  using payload = new RawRedisClient(node.port);
  await listener.send("HELLO 3", "SUBSCRIBE news");
  listener.socket.pause();
  let count = 0;
  while ((await payload.send(`PUBLISH news ${"x".repeat(60_000)}`)) === ":1\r\n") {
    assert.ok(count++ < 1_000, "it is still there");
  }
});

test("redis: few words cannot ask for a reply, or for a search, without an end", async () => {
  await using node = await redisNode();
  using payload = new RawRedisClient(node.port);
  const long = "a".repeat(60_000);
  await payload.send(`HSET h f ${long}`, `SADD s ${long}`, "SETRANGE t 9000000 a");
  for (const line of [
    "HRANDFIELD h -100000 WITHVALUES",
    "SRANDMEMBER s -100000",
    `MGET${" t".repeat(99)}`,
  ]) {
    assert.match(await payload.send(line), /^-ERR the reply would have more than/);
  }
  assert.match(await payload.send(`SSCAN s 0 MATCH *${"a".repeat(5_000)}b`), /takes too long/);
  assert.match(await payload.send(`KEYS ${long}`), /pattern has 60000 bytes/);
});

test("redis: who says QUIT and reads late gets all replies", async () => {
  await using node = await redisNode();
  using payload = new RawRedisClient(node.port);
  await payload.send(`SET k ${"x".repeat(60_000)}`);
  const socket = connect(node.port, "127.0.0.1").pause();
  socket.write(`${"GET k\r\n".repeat(400)}QUIT\r\n`);
  await sleep(1_500);
  assert.equal((await buffer(socket)).length, 400 * 60_010 + "+OK\r\n".length);
});
