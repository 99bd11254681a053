/** Tests scripts, `MULTI` blocks and the order of commands, with clients on different nodes. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Redis } from "ioredis";
import { RedisCluster } from "../support/redis-cluster.ts";

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());
const { clients } = cluster;
const [first, second] = clients;

function repeat<T>(count: number, run: (client: Redis, at: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => run(clients[at % 3]!, at)));
}

test("scripts: transfers through all nodes keep the sum, for every reader", async () => {
  const transfer = `local from = tonumber(redis.call("GET", KEYS[1]))
    redis.call("SET", KEYS[1], from - 1)
    redis.call("RPUSH", KEYS[2], from)
    return from`;
  const sum = `return redis.call("GET", KEYS[1]) + redis.call("LLEN", KEYS[2])`;
  await first.set("{bank}:left", 300);
  const keys = ["{bank}:left", "{bank}:moved"];
  const replies = await repeat(400, (client, at) =>
    client.eval(at % 4 ? transfer : sum, 2, ...keys),
  );
  assert.deepEqual(new Set(replies.filter((_, at) => at % 4 === 0)), new Set([300]));
  const expected = Array.from({ length: 300 }, (_, at) => `${300 - at}`);
  assert.deepEqual(await second.lrange("{bank}:moved", 0, -1), expected);
});

test("scripts: see their own writes to a collection as it grows and is deleted", async () => {
  const script = `for i = 1, 200 do redis.call("ZADD", KEYS[1], i, "m" .. i) end
    redis.call("ZREMRANGEBYSCORE", KEYS[1], 1, 150)
    local before = redis.call("ZCARD", KEYS[1])
    if ARGV[1] then redis.call("DEL", KEYS[1]) redis.call("SADD", KEYS[1], "x") end
    return {before, redis.call("TYPE", KEYS[1]).ok}`;
  assert.deepEqual(await first.eval(script, 1, "ranks"), [50, "zset"]);
  assert.equal(await second.zcard("ranks"), 50);
  assert.deepEqual(await second.eval(script, 1, "ranks", "replace"), [50, "set"]);
  assert.deepEqual(await first.smembers("ranks"), ["x"]);
});

test("scripts: an error keeps earlier writes, while a limit or another slot discards them", async () => {
  await first.sadd(
    "{e}:big",
    Array.from({ length: 100 }, (_, at) => at),
  );
  const write = `redis.call("INCR", KEYS[1]) redis.call("SPOP", "{e}:big", 40)`;
  const run = (rest: string): Promise<unknown> => first.eval(`${write} ${rest}`, 1, "{e}:n");
  await assert.rejects(run(`redis.call("HGET", KEYS[1], "f")`), /WRONGTYPE/);
  await assert.rejects(run(`redis.pcall("GET", "elsewhere")`), /CROSSSLOT/);
  const settled = await Promise.allSettled([
    run("while true do end"),
    first.eval("return 7", 1, "{e}"),
  ]);
  assert.deepEqual(
    settled.map(({ status }) => status),
    ["rejected", "fulfilled"],
  );
  assert.deepEqual([await second.get("{e}:n"), await second.scard("{e}:big")], ["1", 60]);
  await assert.rejects(first.eval("return 1", 2, "a", "b"), /CROSSSLOT/);
  await assert.rejects(first.call("EVAL_RO", write, 1, "{e}:n"), /read-only scripts/);
});

test("scripts: one without declared keys uses the slot of its first key", async () => {
  assert.equal(await first.eval(`return redis.call("INCRBY", "undeclared", ARGV[1])`, 0, 5), 5);
  assert.equal(await second.get("undeclared"), "5");
});

test("scripts: publish once, after their commit", async () => {
  const subscriber = cluster.connect(2);
  await subscriber.subscribe("news");
  const messages: string[] = [];
  const isDone = new Promise<void>((resolve) => {
    subscriber.on("message", (_, text) => (text === "end" ? resolve() : messages.push(text)));
  });
  const script = `redis.call("PUBLISH", "news", redis.call("INCR", KEYS[1]))`;
  await repeat(20, (_, at) => (at % 2 ? first.eval(script, 1, "serial") : second.incr("serial")));
  await first.publish("news", "end");
  await isDone;
  assert.equal(new Set(messages).size, 10);
  assert.equal(messages.length, 10);
});

test("scripts: in a cas bucket, run on one register", async () => {
  const strict = [cluster.connect(0), cluster.connect(1)];
  for (const client of strict) await client.call("GRAMME.OPTIONS", "mode", "cas");
  const script = `redis.call("SET", KEYS[1], (redis.call("GET", KEYS[1]) or 0) + 1)`;
  await repeat(20, (_, at) => strict[at % 2]!.eval(script, 1, "{cas}:n"));
  assert.equal(await strict[0]!.get("{cas}:n"), "20");
  const two = `${script} redis.call("GET", "{cas}:other")`;
  await assert.rejects(strict[0]!.eval(two, 1, "{cas}:n"), /only one key/);
});

test("WATCH: of conflicting blocks in one slot, only one runs, whatever their nodes", async () => {
  await repeat(6, async (_, at) => {
    const client = cluster.connect(at % 3);
    for (let done = 0; done < 5;) {
      await client.watch("{w}:n");
      const next = Number(await client.get("{w}:n")) + 1;
      if (await client.multi().set("{w}:n", next).rpush("{w}:log", next).exec()) done++;
    }
  });
  assert.deepEqual(
    await first.lrange("{w}:log", 0, -1),
    Array.from({ length: 30 }, (_, at) => `${at + 1}`),
  );
});

for (const [kind, tag] of [
  ["multi", ""],
  ["multi", "{t}"],
  ["pipeline", "{p}"],
] as const) {
  const where = tag === "" ? "across slots" : "in one slot";
  test(`order: a reader never sees the later write of a ${kind} ${where} alone`, async () => {
    for (let round = 0; round < 30; round++) {
      const [data, pointer] = [`${tag}data${round}`, `${tag}pointer${round}`];
      const writer = clients[round % 3]!;
      const reader = clients[(round + 1) % 3]!;
      const written = writer[kind]().rpush(data, "v").set(pointer, data).exec();
      while ((await reader.get(pointer)) === null) continue;
      assert.equal(await reader.llen(data), 1);
      await written;
    }
  });
}

test("WATCH: a block in one slot and a block across slots of the same node exclude each other", async () => {
  await repeat(4, async (_, at) => {
    const client = cluster.connect(0);
    for (let done = 0; done < 10;) {
      await client.watch("mixed");
      const next = Number(await client.get("mixed")) + 1;
      const block = at % 2 ? client.multi().set("elsewhere", at) : client.multi().get("mixed");
      if (await block.set("mixed", next).exec()) done++;
    }
  });
  assert.equal(await second.get("mixed"), "40");
});

test("MULTI: a block whose command reads other slots runs in order", async () => {
  await first.mset("weight1", 9, "weight2", 3);
  const replies = await first.multi().rpush("ids", 1, 2).sort("ids", "BY", "weight*").exec();
  assert.deepEqual(replies, [
    [null, 2],
    [null, ["2", "1"]],
  ]);
});

test("scripts: a pipeline that takes longer than one transaction may is split, in order", async () => {
  const slow = `local function ms() local t = redis.call("TIME") return t[1] * 1e3 + t[2] / 1e3 end
    local ends = ms() + 130 while ms() < ends do end
    return redis.call("INCR", KEYS[1])`;
  const counts = await repeat(26, () => first.eval(slow, 1, "slow"));
  assert.deepEqual(
    counts,
    Array.from({ length: 26 }, (_, at) => at + 1),
  );
});

test("scripts: the writes of one count toward the limit of its bucket", async () => {
  const client = cluster.connect(0);
  await client.call("GRAMME.BUCKET", "limited");
  await client.config("SET", "maxmemory", "20kb", "maxmemory-policy", "noeviction");
  const script = `for i = 1, 500 do redis.call("SET", KEYS[1] .. i, string.rep("v", 200)) end`;
  await assert.rejects(client.eval(script, 1, "{q}"), /maxBytes/);
});
