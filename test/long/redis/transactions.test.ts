/** Tests scripts, `MULTI` blocks and the order of commands, with clients on different nodes. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Redis } from "ioredis";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());
await cluster.setBucket("sharded --database 1");
const { clients } = cluster;
const [first, second] = clients;

async function connectSharded(node: number): Promise<Redis> {
  const client = cluster.connect(node);
  await client.select(1);
  return client;
}

function repeat<T>(count: number, run: (client: Redis, at: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => run(clients[at % 3]!, at)));
}

test("scripts: transfers through all nodes keep the sum, for every reader", async () => {
  const transfer = `local from = tonumber(redis.call("GET", KEYS[1]))
    redis.call("SET", KEYS[1], from - 1)
    redis.call("RPUSH", KEYS[2], from)
    return from`;
  const sum = `return redis.call("GET", KEYS[1]) + redis.call("LLEN", KEYS[2])`;
  await first.set("left", 300);
  const keys = ["left", "moved"];
  const replies = await repeat(400, (client, at) =>
    client.eval(at % 4 ? transfer : sum, 2, ...keys),
  );
  assert.deepEqual(new Set(replies.filter((_, at) => at % 4 === 0)), new Set([300]));
  const expected = Array.from({ length: 300 }, (_, at) => `${300 - at}`);
  assert.deepEqual(await second.lrange("moved", 0, -1), expected);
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
  const [one, other] = [await connectSharded(0), await connectSharded(1)];
  await one.sadd(
    "{e}:big",
    Array.from({ length: 100 }, (_, at) => at),
  );
  const write = `redis.call("INCR", KEYS[1]) redis.call("SPOP", "{e}:big", 40)`;
  const run = (rest: string): Promise<unknown> => one.eval(`${write} ${rest}`, 1, "{e}:n");
  await assert.rejects(run(`redis.call("HGET", KEYS[1], "f")`), /WRONGTYPE/);
  await assert.rejects(run(`redis.pcall("GET", "elsewhere")`), /CROSSSLOT/);
  const settled = await Promise.allSettled([
    run("while true do end"),
    one.eval("return 7", 1, "{e}"),
  ]);
  assert.deepEqual(
    settled.map(({ status }) => status),
    ["rejected", "fulfilled"],
  );
  assert.deepEqual([await other.get("{e}:n"), await other.scard("{e}:big")], ["1", 60]);
  await assert.rejects(one.eval("return 1", 2, "a", "b"), /CROSSSLOT/);
  await assert.rejects(one.call("EVAL_RO", write, 1, "{e}:n"), /read-only scripts/);
});

test("scripts: one without declared keys moves to the coordinator of its first key", async () => {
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

test("WATCH: of conflicting blocks, only one runs, whatever their nodes", async () => {
  await repeat(6, async (_, at) => {
    const client = cluster.connect(at % 3);
    for (let done = 0; done < 5;) {
      await client.watch("w:n");
      const next = Number(await client.get("w:n")) + 1;
      if (await client.multi().set("w:n", next).rpush("w:log", next).exec()) done++;
    }
  });
  assert.deepEqual(
    await first.lrange("w:log", 0, -1),
    Array.from({ length: 30 }, (_, at) => `${at + 1}`),
  );
});

for (const [kind, tag] of [
  ["multi", ""],
  ["pipeline", "{p}"],
] as const) {
  const where = tag === "" ? "on any keys" : "in one slot";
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

test("MULTI: a block that drains a list loses none of the concurrent pushes", async () => {
  const arrived: string[] = [];
  const items = Array.from({ length: 60 }, (_, at) => `${at}`);
  const pushed = (async () => {
    for (const item of items) await first.rpush("buffer", item);
  })();
  for (let isLast = false, isPushed = false; !isLast;) {
    isLast = isPushed;
    void pushed.then(() => (isPushed = true));
    const replies = await second
      .multi()
      .lrange("buffer", 0, -1)
      .del("buffer")
      .incr("flushes")
      .exec();
    arrived.push(...(replies![0]![1] as string[]));
  }
  assert.deepEqual(arrived, items);
});

test("WATCH: forty transfers between two keys through two nodes keep the total", async () => {
  await first.mset("alice", 1_000, "bob", 0);
  await repeat(4, async (_, at) => {
    const client = cluster.connect(at % 2);
    for (let done = 0; done < 10;) {
      await client.watch("alice", "bob");
      const [alice, bob] = (await client.mget("alice", "bob")).map(Number);
      if (
        await client
          .multi()
          .set("alice", alice! - 1)
          .set("bob", bob! + 1)
          .exec()
      ) {
        done++;
      }
    }
  });
  assert.deepEqual(await second.mget("alice", "bob"), ["960", "40"]);
});

test("isolation: a plain SET through any node is ordered with the blocks on its key", async () => {
  const taken: unknown[] = [];
  const script = `local old = redis.call("GET", "cell") redis.call("SET", "cell", "") return old`;
  await repeat(9, async (client, at) => {
    for (let round = 0; round < 40; round++) {
      const value = `${at}.${round}`;
      // Each round has one SET, and a script that runs at the same time or afterward takes it.
      const own = script.replaceAll("cell", `cell${at}`);
      const [, early] = await Promise.all([
        client.set(`cell${at}`, value),
        clients[round % 3]!.eval(own, 0),
      ]);
      const late = await client.eval(own, 0);
      taken.push([early, late].filter((each) => each === value).length);
    }
  });
  assert.deepEqual(new Set(taken), new Set([1]));
});

test("isolation: commands with several keys are atomic", async () => {
  const keys = ["left", "middle", "right"];
  await first.del(keys);
  await repeat(6, async (_, at) => {
    const client = cluster.connect(at % 3);
    for (let round = 0; round < 30; round++) {
      if (round % 5 === 4) assert.equal((await client.del(keys)) % 3, 0);
      else await client.mset(keys.flatMap((key) => [key, `${at}.${round}`]));
      assert.equal(new Set(await client.mget(keys)).size, 1);
    }
  });
});

test("order: a pipelined command sees the undeclared keys of an earlier script", async () => {
  const script = `redis.call("INCR", "hidden")`;
  for (let round = 1; round <= 20; round++) {
    const replies = await second.pipeline().eval(script, 1, `a${round}`).get("hidden").exec();
    assert.equal(replies![1]![1], `${round}`);
  }
});

test("MULTI: a block that cannot be isolated is refused, and writes nothing", async () => {
  const sharded = await connectSharded(0);
  await assert.rejects(sharded.multi().set("a", 1).set("b", 1).exec(), /CROSSSLOT.*hash tag/);
  await sharded.watch("b");
  await assert.rejects(sharded.multi().set("a", 1).exec(), /CROSSSLOT/);
  await assert.rejects(sharded.multi().set("a", 1).select(2).set("a", 1).exec(), /one database/);
  await assert.rejects(sharded.multi().set("a", 1).randomkey().exec(), /EXECABORT/);
  await assert.rejects(sharded.multi().set("a", 1).keys("*").exec(), /only in a grouped/);
  await assert.rejects(sharded.eval("return redis.call('DBSIZE')", 0), /only in a grouped/);
  assert.equal(await sharded.exists("a", "b"), 0);
  assert.ok(await sharded.multi().set("{t}a", 1).set("{t}b", 1).exec());
  assert.ok(await sharded.multi().select(2).set("a", 2).set("b", 2).exec());
  assert.deepEqual(await sharded.mget("a", "b"), ["2", "2"]);
});

test("CLIENT: LIST, UNBLOCK and KILL cover the connections of all nodes", async () => {
  const others = Array.from({ length: 300 }, () => cluster.connect(2));
  const ids = await Promise.all(others.map((client) => client.client("ID")));
  const listed = String(await first.client("LIST"));
  for (const id of ids) assert.ok(listed.includes(`id=${id} `));
  const popped = others[0]!.blpop("nothing", 0);
  while ((await first.client("UNBLOCK", ids[0]!)) === 0) continue;
  assert.equal(await popped, null);
  assert.equal(await first.client("KILL", "ID", ids[1]!), 1);
  for (const client of others) client.disconnect();
});

test("MULTI: a command of a block may read keys that are not among its arguments", async () => {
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
