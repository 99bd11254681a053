/**
 * Sends the same commands to a node and to a real Redis server, and compares their notifications.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Redis } from "ioredis";
import { Random } from "#src/core/base/random.ts";
import { RawRedisClient, redisNode } from "../../support/redis/raw-redis-client.ts";
import { drawCommand } from "../../support/redis/redis-commands.ts";
import { isComparable, skip, startRedis } from "../../support/redis/redis-reference.ts";

const RANDOM_COMMANDS = 10 * Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const SCRIPTED = `
  SET a 1 EX 100; GETEX a PERSIST; GETEX a PERSIST; COPY a b DB 2; RENAME a b; MOVE b 3; DEL a b
  SADD s 1; SPOP s; MSET a 1 b 2 a 3; DEL a; DEL b
  RPUSH l 1 2 3 4 5; BLPOP none l 0; BLMPOP 0 1 l RIGHT COUNT 2; BLMOVE l m LEFT RIGHT 0
  BRPOPLPUSH l m 0; BRPOP m 0; BRPOP m 0; BLPOP m 0.01; ZADD z 1 a 2 b; BZPOPMAX z 0; BZMPOP 0 1 z MIN
  XADD x 1 a b; XADD x MAXLEN 1 2 a b; XADD x 3 a b; XDEL x 2; XDEL x 2; XTRIM x MAXLEN 5
  XTRIM x MAXLEN 0; XSETID x 9; XADD y NOMKSTREAM 1 a b
  XGROUP CREATE x g 0; XGROUP SETID x g $; XGROUP CREATECONSUMER x g c; XGROUP DELCONSUMER x g c
  XGROUP DESTROY x g
  MULTI + SET {t}a 1 + RPUSH {t}l 1 + BLPOP {t}l 0 + INCR {t}a + EXEC
  MULTI + SET c 1 + HSET d f 1 + EXEC
  EVAL "redis.call('HSET',KEYS[1],1,2) redis.call('HDEL',KEYS[1],1)" 1 h`;

/** Returns a function that runs a command and returns its notifications. */
async function observe(
  port: number,
  stack: (() => void)[],
): Promise<(command: string) => Promise<string[]>> {
  const [subscriber, publisher] = [new Redis(port), new Redis(port)];
  for (const each of [subscriber, publisher]) each.on("error", () => {});
  await publisher.config("SET", "notify-keyspace-events", "KEA");
  await subscriber.psubscribe("*");
  const client = new RawRedisClient(port);
  stack.push(
    () => subscriber.disconnect(),
    () => publisher.disconnect(),
    () => client[Symbol.dispose](),
  );
  return async (command) => {
    const events: string[] = [];
    const ended = new Promise<void>((resolve) => {
      subscriber.removeAllListeners("pmessage").on("pmessage", (_pattern, channel, message) => {
        if (channel === "end") resolve();
        else events.push(`${channel} ${message}`);
      });
    });
    await client.send(command);
    await publisher.publish("end", "");
    await ended;
    return events;
  };
}

test("notifications: the events of a command are those of Redis", { skip }, async (t) => {
  const port = await startRedis(t);
  const cleanups: (() => void)[] = [];
  t.after(() => cleanups.forEach((cleanup) => cleanup()));
  await using node = await redisNode();
  const [ours, theirs] = [await observe(node.port, cleanups), await observe(port, cleanups)];
  const random = new Random(1);
  const drawn = Array.from({ length: RANDOM_COMMANDS }, () => drawCommand(random, undefined, 0))
    .filter((args) => isComparable(args, false))
    // The servers pop different members.
    .map((args) => args.join(" ") + (args[0] === "SPOP" ? `\r\nDEL ${args[1]}` : ""));
  const differences: string[] = [];
  for (const command of [
    ...SCRIPTED.trim()
      .replaceAll(" + ", "\r\n")
      .split(/; |\n +/),
    ...drawn,
  ]) {
    const [got, expected] = await Promise.all([ours(command), theirs(command)]);
    if (got.join() !== expected.join()) {
      differences.push(`${command}: [${got.join()}], not [${expected.join()}]`);
    }
  }
  assert.deepEqual(differences, []);
});

test("notifications: the events of a script do not repeat its key in the result", async () => {
  await using node = await redisNode({}, { request: { valueBytesMax: 16_384 } });
  using client = new RawRedisClient(node.port);
  await client.send("CONFIG SET notify-keyspace-events KEA");
  const script = "for i = 1, 100 do redis.call('INCR', KEYS[1]) end return 1";
  assert.equal(await client.send(`EVAL "${script}" 1 ${"k".repeat(500)}`), ":1\r\n");
});
