/** Tests subscriber counts and keyspace notifications on three nodes. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());
const { clients } = cluster;
const [first, second, third] = clients;

test("pub/sub: every node counts a subscriber as soon as it is confirmed", async () => {
  const subscribers = [0, 1, 2].map((node) => cluster.connect(node));
  for (const subscriber of subscribers) await subscriber.subscribe("a");
  await subscribers[1]!.psubscribe("a*", "b*");
  await subscribers[2]!.psubscribe("a*");
  await subscribers[2]!.ssubscribe("a");
  for (const client of clients) {
    assert.deepEqual(await client.pubsub("NUMSUB", "a", "b"), ["a", 3, "b", 0]);
    assert.deepEqual(await client.pubsub("CHANNELS"), ["a"]);
    assert.equal(await client.pubsub("NUMPAT"), 2);
    assert.equal(await client.publish("a", "x"), 5);
    assert.equal(await client.spublish("a", "x"), 1);
    assert.equal(await client.eval("return redis.call('PUBLISH', 'a', 'x')", 1, "key"), 5);
  }
  await subscribers[1]!.unsubscribe("a");
  assert.equal(await first.publish("a", "x"), 4);
  for (const subscriber of subscribers) subscriber.disconnect();
  await eventually("nobody is counted", async () => assert.equal(await first.publish("a", ""), 0));
});

test("pub/sub: a node that has missed reports gets all counts again", async () => {
  const subscriber = cluster.connect(0);
  const channels = Array.from({ length: 300 }, (_, at) => `${at}`.padEnd(1_000, "\u0001"));
  await subscriber.subscribe("early");
  cluster.nodes[2]!.kill("SIGSTOP");
  await subscriber.subscribe(...channels);
  await subscriber.unsubscribe("early");
  cluster.nodes[2]!.kill("SIGCONT");
  await eventually("the counts arrive", async () => {
    assert.deepEqual(new Set(await third.pubsub("CHANNELS")), new Set(channels));
  });
  subscriber.disconnect();
});

test("pub/sub: a message does not overtake a confirmation that waits for a node", async () => {
  using subscriber = new RawRedisClient(cluster.ports[0]!);
  await subscriber.send("HELLO 3", "SUBSCRIBE first");
  cluster.nodes[2]!.kill("SIGSTOP");
  const received = subscriber.send("SUBSCRIBE late");
  await eventually("a receiver", async () => assert.equal(await first.publish("late", "x"), 1));
  const text = await received.finally(() => cluster.nodes[2]!.kill("SIGCONT"));
  assert.match(text, /^>3\r\n\$9\r\nsubscribe[^]*message/);
});

test("pub/sub: a node that has missed the last unsubscription gets it soon", async () => {
  const subscriber = cluster.connect(0);
  const counts = (): Promise<unknown> => third.pubsub("NUMSUB", "one", "two");
  await subscriber.subscribe("one", "two");
  await eventually("the counts", async () =>
    assert.deepEqual(await counts(), ["one", 1, "two", 1]),
  );
  cluster.nodes[2]!.kill("SIGSTOP");
  await subscriber.unsubscribe("one");
  await subscriber.unsubscribe("two");
  // The report must time out, which no client can observe.
  await sleep(2_200);
  cluster.nodes[2]!.kill("SIGCONT");
  const isEmpty = async (): Promise<void> => assert.deepEqual(await counts(), ["one", 0, "two", 0]);
  await eventually("no subscribers, before the lease ends", isEmpty, 6_000);
});

test("pub/sub: the messages of a script are limited", async () => {
  const publish = "redis.call('PUBLISH', string.rep('c', 1025), '')";
  await assert.rejects(first.eval(publish, 0), /the limit is 1024/);
  const flood = "for i = 1, 100 do pcall(redis.pcall, 'PUBLISH', 'c', ARGV[1]) end";
  const message = "x".repeat(500_000);
  await assert.rejects(first.eval(flood, 0, message), /messages of the script exceed/);
  const script = `redis.call('SET', KEYS[1], 1) ${flood}`;
  await assert.rejects(first.eval(script, 1, "flood", message), /messages of the script exceed/);
  assert.equal(await first.exists("flood"), 0);
});

test("notifications: one CONFIG SET enables them on all nodes and databases", async () => {
  const events: string[] = [];
  const subscriber = cluster.connect(2);
  subscriber.on("pmessage", (_pattern, channel, key) => events.push(`${channel} ${key}`));
  await subscriber.psubscribe("__key*");
  const expect = async (...expected: string[]): Promise<void> => {
    await eventually("the events", async () => assert.ok(events.length >= expected.length), 20_000);
    assert.deepEqual(
      events.splice(0).sort(),
      expected.map((each) => `__keyevent@${each}`),
    );
  };
  await second.set("before", 1);
  await first.config("SET", "notify-keyspace-events", "Exe$");
  assert.deepEqual(await second.config("GET", "notify-*"), ["notify-keyspace-events", "$xeE"]);
  await second.select(3);
  await second.set("short", 1, "PX", 50);
  await second.sadd("large", ...Array.from({ length: 2_000 }, (_, at) => at));
  await second.pexpire("large", 50);
  await expect("3__:expired large", "3__:expired short", "3__:set short");
  const aborted = "redis.call('SET', KEYS[1], 1) redis.call('MOVE', KEYS[1], 1)";
  await assert.rejects(second.eval(aborted, 1, "aborted"), /CROSSSLOT/);
  await second.set("victim", "x".repeat(2_000));
  await expect("3__:set victim");
  await second.config("SET", "maxmemory", "1000", "maxmemory-policy", "allkeys-lru");
  await expect("3__:evicted victim");
});
