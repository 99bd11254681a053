/** Tests the reads and pops of one key that need several pages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Redis } from "ioredis";
import { READ_PARTS_MAX } from "#src/core/commands/command.ts";
import { redisNode, shardDatabase } from "../../support/redis/raw-redis-client.ts";

function names(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `m${at}`);
}

test("long reads: each one shows a single state of its key", async (t) => {
  await using node = await redisNode();
  const [reader, writer] = [new Redis(node.port), new Redis(node.port)];
  t.after(() => [reader, writer].forEach((client) => client.disconnect()));
  const members = names(2_000);
  await writer.rpush("ring", ...members);
  const state = { isDone: false };
  const rotating = (async () => {
    while (!state.isDone) await writer.lmove("ring", "ring", "LEFT", "RIGHT");
  })();
  const reads: string[][] = [];
  while (reads.length < 10) reads.push(await reader.lrange("ring", 0, -1));
  state.isDone = true;
  await rotating;
  for (const read of reads) {
    const start = members.indexOf(read[0]!);
    assert.deepEqual(read, [...members.slice(start), ...members.slice(0, start)]);
  }
});

test("long reads: one that does not fit in a transaction goes on in pages", async (t) => {
  await using node = await redisNode();
  await shardDatabase(node.server);
  const client = new Redis(node.port);
  t.after(() => client.disconnect());
  const members = names(17_000);
  await client.rpush("long", ...members);
  assert.deepEqual(await client.lrange("long", 0, -1), members);
  await client.rpush("short", "a", "b");
  await client.mset("weight:a", 2, "weight:b", 1);
  assert.deepEqual(await client.call("SORT_RO", "short", "BY", "weight:*"), ["b", "a"]);
});

test("long reads: GEOPOS and GEOHASH may name as many members as ZMSCORE", async (t) => {
  await using node = await redisNode();
  const client = new Redis(node.port);
  t.after(() => client.disconnect());
  for (const name of ["GEOPOS", "GEOHASH"]) {
    const read = (count: number) => client.call(name, ["places", ...names(count)]);
    assert.equal(((await read(READ_PARTS_MAX)) as unknown[]).length, READ_PARTS_MAX);
    await assert.rejects(read(READ_PARTS_MAX + 1), /ERR a read may name at most 16384 members/);
  }
});

for (const [title, pop] of [
  ["LPOP", ["LPOP", "list", 1_000]],
  ["LMPOP", ["LMPOP", 1, "list", "LEFT", "COUNT", 1_000]],
  ["ZPOPMIN", ["ZPOPMIN", "scores", 1_000]],
  ["SPOP", ["SPOP", "set", 1_000]],
] as const) {
  test(`long pops: ${title} removes all of its members at once`, async (t) => {
    await using node = await redisNode();
    const [reader, writer] = [new Redis(node.port), new Redis(node.port)];
    t.after(() => [reader, writer].forEach((client) => client.disconnect()));
    const members = names(3_000);
    await writer.rpush("list", ...members);
    await writer.sadd("set", ...members);
    await writer.zadd("scores", ...members.flatMap((member, at) => [at, member]));
    const popping = (async () => {
      for (let round = 0; round < 3; round++) await writer.call(pop[0], ...pop.slice(1));
    })();
    for (let total = Infinity; total > 6_000;) {
      const sizes = await Promise.all([
        reader.llen("list"),
        reader.scard("set"),
        reader.zcard("scores"),
      ]);
      total = sizes[0] + sizes[1] + sizes[2];
      assert.equal(total % 1_000, 0);
    }
    await popping;
  });
}
