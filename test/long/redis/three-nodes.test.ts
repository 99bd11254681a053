/** Tests the guarantees for Redis clients that use different nodes concurrently. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, test } from "node:test";
import type { Redis } from "ioredis";
import { until } from "../../support/clusters/local-cluster.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());
// Both listeners then serve the same sharded bucket.
await cluster.setBucket("db-cluster --database 0");
const { clients } = cluster;
const [first, second] = clients;
const NUMBERS = Array.from({ length: 60 }, (_, index) => `${index}`);

function onAllClients<T>(
  run: (client: Redis, number: string) => Promise<T>,
  all: readonly Redis[] = clients,
): Promise<T[]> {
  return Promise.all(NUMBERS.map((number, index) => run(all[index % all.length]!, number)));
}

function namesOf(prefix: string, length: number): string[] {
  return Array.from({ length }, (_, index) => `${prefix}${index}`);
}

function assertEachOnce(got: readonly unknown[]): void {
  assert.deepEqual(got.map(String).sort(), NUMBERS.toSorted());
}

test("three nodes: pops each element exactly once and loses no append", async () => {
  await onAllClients((client, number) => client.rpush("jobs", number));
  assertEachOnce(await onAllClients((client) => client.rpoplpush("jobs", "begun")));
  assertEachOnce(await onAllClients((client) => client.lpop("begun")));
  assert.equal(await first.exists("jobs", "begun"), 0);
  await onAllClients((client, number) => client.zadd("due", number, number));
  assertEachOnce(await onAllClients(async (client) => (await client.zpopmin("due"))[0]));
  await first.sadd("lots", NUMBERS);
  assertEachOnce(await onAllClients((client) => client.spop("lots")));
  await onAllClients((client, number) => client.append("log", `${number} `));
  assertEachOnce((await first.get("log"))!.trim().split(" "));
  await onAllClients((client, number) => client.setbit("seen", number, 1));
  assert.equal(await first.bitcount("seen"), NUMBERS.length);
});

test("three nodes: workers take each job once, and concurrent renames have one winner", async () => {
  await first.rpush("queue", ...NUMBERS);
  const done = await onAllClients(async (client) => {
    const job = await client.rpoplpush("queue", "working");
    assert.equal(await client.lrem("working", 1, job), 1);
    return job;
  });
  assertEachOnce(done);
  assert.equal(await first.exists("queue", "working"), 0);
  for (const round of NUMBERS.slice(0, 10)) {
    await first.rpush(`batch${round}`, "a");
    const renames = clients.map((client, at) => client.rename(`batch${round}`, `taken${at}`));
    const ends = await Promise.allSettled(renames);
    assert.equal(ends.filter(({ status }) => status === "fulfilled").length, 1);
  }
  await first.pipeline().rpush("queue", "job").set("text", "a").exec();
  await assert.rejects(second.rpoplpush("queue", "text"), /WRONGTYPE/);
  assert.deepEqual(await first.lrange("queue", 0, -1), ["job"]);
});

test("three nodes: a scan through all nodes returns the members that exist throughout", async () => {
  const stable = namesOf("stable", 600);
  await first.sadd("scanned", [...namesOf("early", 200), ...stable]);
  const found = new Set<string>();
  let [cursor, pages] = ["0", 0];
  do {
    const client = clients[pages++ % clients.length]!;
    const [next, names] = await client.sscan("scanned", cursor, "MATCH", "stable*", "COUNT", 50);
    assert.ok(names.length < 150);
    for (const name of names) found.add(name);
    await client.srem("scanned", namesOf("early", 20 * pages));
    await client.sadd("scanned", namesOf(`late${pages}:`, 10));
    cursor = next;
  } while (cursor !== "0");
  assert.deepEqual(found, new Set(stable));
});

test("three nodes: a SCAN through all nodes returns each key once while it deletes some", async () => {
  const names = namesOf("listed", 100);
  await Promise.all(names.map((name) => first.set(name, "v")));
  const found: string[] = [];
  let [cursor, pages] = ["0", 0];
  do {
    const client = clients[pages++ % clients.length]!;
    const [next, keys] = await client.scan(cursor, "MATCH", "listed*");
    found.push(...keys);
    await client.del(keys.at(-1)!);
    cursor = next;
  } while (cursor !== "0");
  assert.deepEqual([pages, found.toSorted()], [10, names.toSorted()]);
});

test("three nodes: samples and pops more members than one page holds", async () => {
  const names = namesOf("m", 1_500);
  const isMember = (name: string): boolean => names.includes(name);
  await first.sadd("drawn", names);
  for (const count of [0, 1, 300, 1_000, 2_000]) {
    const drawn = await second.srandmember("drawn", count);
    const expected = Math.min(count, names.length);
    assert.deepEqual([drawn.length, new Set(drawn.filter(isMember)).size], [expected, expected]);
  }
  const repeated = (await second.srandmember("drawn", -2_000)).filter(isMember);
  assert.equal(repeated.length, 2_000);
  assert.ok(new Set(repeated).size > 800);
  const popped = await Promise.all(clients.map((client) => client.spop("drawn", 600)));
  assert.deepEqual(popped.flat().sort(), names.toSorted());
  assert.equal(await first.exists("drawn"), 0);
});

test("three nodes: a long list keeps the order of a pipeline, and WATCH sees its changes", async () => {
  const names = namesOf("e", 400);
  await first.pipeline(names.map((name) => ["rpush", "long", name])).exec();
  assert.equal(await first.ltrim("long", 0, -1), "OK");
  assert.equal(await first.ltrim("missing", 0, -1), "OK");
  assert.deepEqual(await second.lrange("long", 0, -1), names);
  for (const isChanged of [false, true]) {
    await first.watch("long");
    if (isChanged) await second.lset("long", -1, "changed");
    assert.deepEqual(await first.multi().llen("long").exec(), isChanged ? null : [[null, 400]]);
  }
});

test("three nodes: delivers published messages in order to subscribers on other nodes", async () => {
  const listener = cluster.connect(1);
  const received: string[] = [];
  listener.on("pmessage", (_pattern, _channel, message) => received.push(message));
  await listener.psubscribe("news.*");
  using raw = new RawRedisClient(cluster.ports[0]!);
  let output = "";
  raw.socket.on("data", (text) => (output += String(text))).write("SUBSCRIBE last\r\nGET k\r\n");
  await until("the subscription is active", () => output.includes("-ERR only"));
  assert.deepEqual(await first.pubsub("NUMSUB", "last"), ["last", 1]);
  await first.spublish("news.a", "for shard channels");
  await onAllClients((client, number) => client.publish("news.a", number), [first]);
  assert.equal(await first.publish("last", "x"), 1);
  await until("all messages are received", () => received.length >= NUMBERS.length);
  assert.deepEqual(received, NUMBERS);
  await until("the last message is received", () =>
    output.endsWith("*3\r\n$7\r\nmessage\r\n$4\r\nlast\r\n$1\r\nx\r\n"),
  );
  assert.match(await raw.send("UNSUBSCRIBE", "PUBSUB CHANNELS"), /last\r\n:0\r\n\*0\r\n$/);
});

test("three nodes: a connection can set request options and read siblings and receipts", async () => {
  const client = cluster.connect(0);
  await cluster.setBucket("carts --kind dynamo --conflicts siblings");
  await client.call("GRAMME.BUCKET", "carts");
  await client.call("GRAMME.OPTIONS", "w", "all");
  for (const item of ["book", "pen"]) await client.set("alice", item);
  assert.match(JSON.stringify(await client.call("GRAMME.RECEIPT")), /needed\W+3.*stored\W+3/);
  const siblings = (): Promise<[string, string[]]> =>
    client.call("GRAMME.SIBLINGS", "alice") as Promise<[string, string[]]>;
  const [context, values] = await siblings();
  assert.deepEqual(values, ["pen", "book"]);
  await client.set("alice", "ink");
  const merged = await client.call("GRAMME.PUT", "alice", "book, pen", context);
  assert.deepEqual((await siblings())[1], ["book, pen", "ink"]);
  assert.equal(await client.call("GRAMME.DEL", "alice", String(merged)), 1);
  assert.deepEqual((await siblings())[1], ["ink"]);
  assert.equal(await first.get("alice"), null);
  await assert.rejects(
    client.call("GRAMME.OPTIONS", "w", "many"),
    /invalid value for option 'w': expected default, one/,
  );
});

for (const bucket of ["ids", "default"]) {
  test(`three nodes: conditional commands have one winner in the bucket ${bucket}`, async () => {
    const all = [0, 1, 2].map((node) => cluster.connect(node));
    for (const client of all) await client.call("GRAMME.BUCKET", bucket);
    const [client] = all as [Redis];
    assertEachOnce(await onAllClients(async (each) => (await each.incr("next")) - 1, all));
    const add =
      "local n = redis.call('GET', KEYS[1]) or 0 redis.call('SET', KEYS[1], n + 1) return n";
    assertEachOnce(await onAllClients((each) => each.eval(add, 1, "sum"), all));
    const won = await onAllClients((each, number) => each.set("lock", number, "NX"), all);
    assert.equal(won.filter(Boolean).length, 1);
    assert.equal(await client.getset("lock", "a"), `${won.indexOf("OK")}`);
    assert.equal(await client.append("lock", "b"), 2);
    assert.equal(await client.getdel("lock"), "ab");
    assert.equal(await client.set("lock", "c", "XX"), null);
    assert.equal(await client.set("lock", "1", "EX", 500, "NX"), "OK");
    const expiresAt = await client.pexpiretime("lock");
    assert.ok(expiresAt > Date.now());
    assert.equal(await client.incr("lock"), 2);
    assert.equal(await client.pexpiretime("lock"), expiresAt);
    assert.equal(await client.persist("lock"), 1);
    assert.equal(await client.ttl("lock"), -1);
    assert.equal(await client.pexpire("lock", 1), 1);
    while ((await client.set("lock", "next", "NX")) === null);
    assert.equal(await client.ttl("lock"), -1);
  });
}

test("three nodes: every replica receives a large value intact between small ones", async () => {
  const value = randomBytes(2 * 1024 * 1024);
  await Promise.all([first.set("before", "1"), first.set("large", value), first.set("after", "1")]);
  assert.equal(await first.wait(2, 0), 2);
  for (const node of [0, 1, 2]) {
    assert.ok((await cluster.connect(node).getBuffer("large"))?.equals(value));
  }
  await first.del("large");
});

for (const bucket of ["db-cluster", "default"]) {
  test(`three nodes: WAIT counts the replicas in the bucket ${bucket}, and waits for more`, async () => {
    const client = cluster.connect(0);
    await client.call("GRAMME.BUCKET", bucket);
    await client.set("a", "1");
    assert.equal(await client.wait(2, 0), 2);
    // A write to a Dynamo bucket has an unknown outcome if its coordinator is the one that stops.
    const receipt = (await client.call("GRAMME.RECEIPT")) as string[];
    const stopped = cluster.nodes[receipt.includes("n2") ? 1 : 2]!;
    stopped.kill("SIGSTOP");
    await client.set("a", "2");
    assert.equal(await client.wait(2, 100), 1);
    const waiting = client.wait(2, 0);
    stopped.kill("SIGCONT");
    assert.equal(await waiting, 2);
  });
}

test("three nodes: a Dynamo bucket has one coordinator per key, whose failure is reported promptly", async () => {
  const all = [0, 1, 2].map((node) => cluster.connect(node));
  const coordinators = new Set<string>();
  for (const client of all) {
    await client.call("GRAMME.BUCKET", "default");
    for (const [name, ...args] of [["SET", "1"], ["GET"], ["STRLEN"], ["INCR"]]) {
      await client.call(name!, "owned", ...args);
      const receipt = (await client.call("GRAMME.RECEIPT")) as string[];
      coordinators.add(receipt[receipt.indexOf("coordinator") + 1]!);
    }
  }
  assert.equal(coordinators.size, 1);
  const at = Number([...coordinators][0]!.slice(1));
  const [writer, reader] = all.toSpliced(at, 1) as [Redis, Redis];
  // The reply must not wait for this timeout.
  await writer.call("GRAMME.OPTIONS", "timeoutMs", 30_000);
  cluster.nodes[at]!.kill("SIGSTOP");
  try {
    const unknown = assert.rejects(writer.incr("owned"), /OUTCOME_UNKNOWN .*stopped responding/);
    assert.deepEqual(await reader.multi().get("owned").exec(), [[null, "2"]]);
    await unknown;
    assert.equal(await writer.incr("owned"), 3);
  } finally {
    cluster.nodes[at]!.kill("SIGCONT");
  }
});
