/** Tests the blocking commands on three nodes. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Redis } from "ioredis";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { SessionKeyspace } from "#src/gateway/redis/session/keyspace.ts";
import { eventually } from "../../support/eventually.ts";
import { RawRedisClient, redisNode, shardDatabase } from "../../support/redis/raw-redis-client.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());
const { clients } = cluster;
const [first, second] = clients;

function until(
  what: string,
  holds: () => Promise<boolean> | boolean,
  withinMs = 20_000,
): Promise<void> {
  return eventually(what, async () => assert.ok(await holds()), withinMs, 5);
}

function untilBlocked(count: number, node = 0): Promise<unknown> {
  const line = `blocked_clients:${count}\r`;
  return until(line, async () => (await clients[node]!.info("clients")).includes(line));
}

test("blocking: a write through any node wakes a client on any node", async () => {
  for (const [at, writer] of clients.entries()) {
    const waiter = cluster.connect((at + 1) % 3);
    const cases: [wait: string, write: string, reply: unknown][] = [
      ["BLPOP none a 0", "RPUSH a 1", ["a", "1"]],
      ["BRPOP b 0", "RPUSH b 1 2", ["b", "2"]],
      ["BLMPOP 0 2 none c RIGHT COUNT 2", "RPUSH c 1 2 3", ["c", ["3", "2"]]],
      ["BLMOVE d to LEFT LEFT 0", "RPUSH d 1 2", "1"],
      ["BRPOPLPUSH e to 0", "RPUSH e 1 2", "2"],
      ["BZPOPMIN f 0", "ZADD f 1 x 2 y", ["f", "x", "1"]],
      ["BZPOPMAX g 0", "ZADD g 1 x 2 y", ["g", "y", "2"]],
      ["BZPOPMIN i 9.5", "EVAL redis.call('ZADD',KEYS[1],0,0,1,1) 1 i", ["i", "0", "0"]],
      ["BZMPOP 0 1 h MIN", "ZADD h 1 x 2 y", ["h", [["x", "1"]]]],
    ];
    for (const [wait, write, reply] of cases) {
      const waiting = call(waiter, wait);
      await untilBlocked(1, (at + 1) % 3);
      await call(writer, write);
      assert.deepEqual(await waiting, reply, wait);
    }
    assert.equal(await waiter.del("a", "b", "c", "d", "e", "f", "g", "h", "i", "to"), 9);
  }
});

function call(client: Redis, line: string): Promise<unknown> {
  const [name, ...args] = line.split(" ");
  return client.call(name!, ...args);
}

test("blocking: the clients of a node are served in order of arrival", async () => {
  const waits = [];
  for (let count = 1; count <= 5; count++) {
    waits.push(cluster.connect(0).blpop("ordered", 0));
    await untilBlocked(count);
  }
  await second.rpush("ordered", 0, 1, 2, 3, 4);
  assert.deepEqual(
    (await Promise.all(waits)).map((reply) => reply![1]),
    ["0", "1", "2", "3", "4"],
  );
});

test("blocking: a MULTI block wakes a client only with what it has committed", async () => {
  const waiting = cluster.connect(0).blpop("{m}list", 0);
  await untilBlocked(1);
  await second.multi().rpush("{m}list", "gone").del("{m}list").rpush("{m}list", "kept").exec();
  assert.deepEqual(await waiting, ["{m}list", "kept"]);
});

test("blocking: a key of another type neither ends a wait nor hides later clients", async () => {
  const list = cluster.connect(0).blpop("typed", 0);
  await untilBlocked(1);
  const sorted = cluster.connect(0).bzpopmin("typed", 0);
  await untilBlocked(2);
  await second.zadd("typed", 1, "x");
  assert.deepEqual(await sorted, ["typed", "x", "1"]);
  await second.rpush("typed", "y");
  assert.deepEqual(await list, ["typed", "y"]);
  await first.set("text", "a");
  await assert.rejects(first.blpop("text", 0), /WRONGTYPE/);
});

test("blocking: timeouts, MULTI, pipelines and CLIENT UNBLOCK", async () => {
  using raw = new RawRedisClient(cluster.ports[0]!);
  assert.equal(await raw.send("BLPOP none 0.05", "BRPOPLPUSH none to 0.01"), "*-1\r\n*-1\r\n");
  assert.equal(await raw.send("BLPOP none -1"), "-ERR timeout is negative\r\n");
  const forever = "XREAD BLOCK 9223372036854775807 STREAMS none $";
  assert.equal(await raw.send(forever), "-ERR timeout is out of range\r\n");
  assert.match(await raw.send("MULTI", "BLPOP none 0", "EXEC"), /\*1\r\n\*-1\r\n$/);
  const id = (await raw.send("CLIENT ID")).slice(1, -2);
  const replies = raw.send("BLPOP none 0", "SET behind 1");
  await untilBlocked(1);
  assert.equal(await first.get("behind"), null);
  assert.equal(await call(first, `CLIENT UNBLOCK ${id} ERROR`), 1);
  assert.equal(await replies, "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n+OK\r\n");
  assert.equal(await call(first, `CLIENT UNBLOCK ${id}`), 0);
});

test("blocking: a client that has gone takes nothing", async () => {
  for (const leave of ["end", "resetAndDestroy"] as const) {
    using raw = new RawRedisClient(cluster.ports[0]!);
    raw.socket.write("BLPOP left 0\r\n");
    await untilBlocked(1);
    raw.socket[leave]();
    assert.equal(await raw.readUntilClose(), "");
    await untilBlocked(0);
    await second.rpush("left", "kept");
    assert.deepEqual(await first.blpop("left", 5), ["left", "kept"]);
  }
});

test("blocking: a disconnect is noticed behind a long pipeline", async () => {
  using raw = new RawRedisClient(cluster.ports[0]!);
  raw.socket.write(`BLPOP piped 0\r\n${"PING\r\n".repeat(100_000)}`);
  await untilBlocked(1);
  raw.socket.end();
  await untilBlocked(0);
  await second.rpush("piped", "kept");
  assert.deepEqual(await first.blpop("piped", 5), ["piped", "kept"]);
});

test("blocking: the limit on keys applies to one client, and only if it must wait", async () => {
  await using node = await redisNode();
  using raw = new RawRedisClient(node.port);
  const pop = `BLPOP ${Array.from({ length: 1_025 }, (_, at) => `k${at}`).join(" ")} 0`;
  assert.equal(await raw.send(pop), "-ERR a client can block on at most 1024 keys\r\n");
  assert.equal(await raw.send("RPUSH k0 a", pop), ":1\r\n*2\r\n$2\r\nk0\r\n$1\r\na\r\n");
});

test("blocking: a BLMOVE across slots does not repeat a push whose outcome is unknown", async (t) => {
  await using node = await redisNode();
  await shardDatabase(node.server);
  using raw = new RawRedisClient(node.port);
  await raw.send("RPUSH source a");
  const send = Reflect.get(SessionKeyspace.prototype, "request");
  t.mock.method(
    SessionKeyspace.prototype,
    "request",
    async function (this: SessionKeyspace, request: ClientRequest) {
      const done = await send.call(this, request);
      if (!request.key.includes("target")) return done;
      throw new GrammeError("OUTCOME_UNKNOWN", "the response was lost");
    },
  );
  assert.match(await raw.send("BLMOVE source target LEFT LEFT 1"), /OUTCOME_UNKNOWN/);
  t.mock.restoreAll();
  assert.equal(await raw.send("LLEN source", "LLEN target"), ":1\r\n:1\r\n");
});

test("blocking: an element goes back if its client leaves during the pop", async () => {
  await first.rpush("back", "a", "b");
  using gone = new RawRedisClient(cluster.ports[0]!);
  await gone.send("PING");
  cluster.nodes[1]!.kill("SIGSTOP");
  cluster.nodes[2]!.kill("SIGSTOP");
  gone.socket.write("BLPOP back 0\r\n");
  await until("the pop", async () => String(await first.client("LIST")).includes("flags=b"));
  gone.socket.resetAndDestroy();
  await until("the close", async () => !String(await first.client("LIST")).includes("flags=b"));
  cluster.nodes[1]!.kill("SIGCONT");
  cluster.nodes[2]!.kill("SIGCONT");
  await until(
    "the element",
    async () => (await first.lrange("back", 0, -1)).join() === "a,b",
    20_000,
  );
});

test("blocking: a shutdown closes the connections of blocked clients", async () => {
  const node = await redisNode();
  using raw = new RawRedisClient(node.port);
  const closed = raw.readUntilClose("BLPOP none 0");
  await until("the wait", () => node.server.blocked.count === 1);
  await node[Symbol.asyncDispose]();
  assert.equal(await closed, "");
});

test("blocking: no element is lost when a node is killed", async () => {
  const keys = ["q0", "q1", "q2", "q3", "q4", "q5"];
  const pending = new Set<string>();
  let killed: Promise<void> | undefined;
  let taken = 0;
  const work = async (client: Redis): Promise<void> => {
    for (;;) {
      pending.delete((await client.brpop(keys, 0))![1]);
      if (++taken === 100) killed = cluster.kill(2);
    }
  };
  const jobs = keys.flatMap((key) => Array.from({ length: 50 }, (_, at) => `${key}:${at}`));
  for (const job of jobs) pending.add(job);
  for (const key of keys) {
    const own = jobs.filter((job) => job.startsWith(key));
    assert.equal(await first.lpush(key, ...own), own.length);
  }
  const errors = new Set<string>();
  for (let at = 0; at < 9; at++) {
    work(cluster.connect(at % 3)).catch((error: unknown) => errors.add(String(error)));
  }
  const progress = () => `${pending.size} jobs are left. Workers ended with: ${[...errors].join()}`;
  await eventually("all jobs", async () => assert.ok(pending.size === 0, progress()), 40_000, 50);
  await killed;
});
