/**
 * Runs unmodified Redis libraries and tools against both listeners of a three-process cluster. Each
 * runs with all nodes up, and again after the coordinator of a third of the keys is killed.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { promisify } from "node:util";
import KeyvRedis from "@keyv/redis";
import { createClient, createCluster } from "@redis/client";
import { createCache } from "cache-manager";
import { RedisStore } from "connect-redis";
import { Cluster } from "ioredis";
import { Keyv } from "keyv";
import { RedisStore as HitStore } from "rate-limit-redis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { createStorage } from "unstorage";
import redisDriver from "unstorage/drivers/redis";
import { goProgram, pythonWith, redisProgram } from "../../support/programs.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";
import { eventually } from "../../support/eventually.ts";

interface Lock {
  extend(ms: number): Promise<Lock>;
  release(): Promise<unknown>;
}

/** The redlock package does not export its types. */
const { default: Redlock } = createRequire(import.meta.url)("redlock") as {
  default: new (
    clients: unknown[],
    options: object,
  ) => { acquire(keys: string[], ms: number): Promise<Lock> };
};
const run = promisify(execFile);
const python = pythonWith("redis", "python3-redis");
const go = goProgram();
const tools = redisProgram("redis-benchmark");
const KEYS = Array.from({ length: 12 }, (_, index) => `k${index}`);

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());
const [port = 0] = cluster.ports;
const [slotPort = 0] = cluster.slotPorts;
const url = `redis://127.0.0.1:${port}`;
const roots = { rootNodes: [{ url: `redis://127.0.0.1:${slotPort}` }] };
const seeds = [{ host: "127.0.0.1", port: slotPort }];

testAll("all nodes up");

test("ioredis: no write fails or is lost when a coordinator is killed, on either listener", async (t) => {
  const bySlots = new Cluster(seeds).on("error", () => {});
  t.after(() => bySlots.disconnect());
  const writers = [bySlots, cluster.clients[0]].map(async (client, index) => {
    for (let i = 0; i < 200; i++) {
      if (i === 50) cluster.nodes[2]!.kill("SIGKILL");
      await client.set(`w${index}:${i}`, i);
    }
    for (let i = 0; i < 200; i++) assert.equal(await client.get(`w${index}:${i}`), `${i}`);
  });
  await Promise.all(writers);
  await eventually("CLUSTER SLOTS omits the killed node", async () => {
    assert.ok(
      !JSON.stringify(await bySlots.cluster("SLOTS")).includes(`,${cluster.slotPorts[2]},`),
    );
  });
});

testAll("one node killed");

function testAll(state: string): void {
  for (const isClusterAware of [false, true]) {
    const name = `${state}, ${isClusterAware ? "cluster client" : "standalone client"}`;
    test(`connect-redis works on node-redis: ${name}`, () => sessions(isClusterAware));
    test(`cache-manager works on keyv: ${name}`, () => cache(isClusterAware));
    test(`unstorage works on ioredis: ${name}`, () => storage(isClusterAware));
  }
  test(`rate-limit and lock scripts work: ${state}`, () => scripts(state));
  test(`redis-py works: ${state}`, python, async () => {
    await run(python.path, ["test/support/redis/redis-client.py", `${port}`, `${slotPort}`]);
  });
  test(`go-redis works, and valkey-go without its cache: ${state}`, go, async () => {
    // Without cgo, Go needs no C compiler.
    const options = {
      cwd: "test/support/redis/go-clients",
      env: { ...process.env, CGO_ENABLED: "0" },
    };
    await run(go.path, ["run", ".", `${port}`, `${slotPort}`], options);
  });
  test(`redis-cli and redis-benchmark work: ${state}`, tools, commandLine);
}

async function sessions(isClusterAware: boolean): Promise<void> {
  const client = isClusterAware ? createCluster(roots) : createClient({ url });
  await client.connect();
  try {
    const store = new RedisStore({ client, ttl: 100 });
    const session = { cookie: { originalMaxAge: null }, user: "ada" };
    for (const key of KEYS) await store.set(key, session);
    for (const key of KEYS) await store.touch(key, session);
    for (const key of KEYS) assert.deepEqual(await store.get(key), session);
    assert.equal(await store.length(), KEYS.length);
    await store.destroy("k0");
    assert.ok(!(await store.get("k0")));
  } finally {
    client.destroy();
  }
}

async function cache(isClusterAware: boolean): Promise<void> {
  const store = new KeyvRedis(isClusterAware ? roots : url);
  const keyv = new Keyv({ store, namespace: "cache" });
  try {
    // cache-manager declares its stores with the class of Keyv 5, but calls only methods that
    // Keyv 6 has too.
    const cached = createCache({ stores: [keyv as never], ttl: 100_000 });
    assert.equal(await cached.wrap("once", () => 1), 1);
    assert.equal(await cached.wrap("once", () => 2), 1);
    await cached.mset(KEYS.map((key) => ({ key, value: key })));
    assert.deepEqual(await keyv.getMany(KEYS), KEYS);
    await cached.clear();
    assert.deepEqual(
      await keyv.hasMany(KEYS),
      KEYS.map(() => false),
    );
  } finally {
    await keyv.disconnect();
  }
}

async function storage(isClusterAware: boolean): Promise<void> {
  const driver = redisDriver({ base: "items", ...(isClusterAware ? { cluster: seeds } : { url }) });
  const items = createStorage({ driver });
  try {
    for (const key of KEYS) await items.setItem(key, { key }, { ttl: 100 });
    for (const key of KEYS) assert.deepEqual(await items.getItem(key), { key });
    // unstorage lists keys on a single node, which in cluster mode returns only its share.
    if (!isClusterAware) assert.deepEqual((await items.getKeys()).sort(), KEYS.toSorted());
    await items.removeItem("k0");
    assert.equal(await items.hasItem("k0"), false);
  } finally {
    await items.dispose();
  }
}

async function scripts(key: string): Promise<void> {
  const [one, other] = cluster.clients;
  const limiters = [one, other].map(
    (storeClient) => new RateLimiterRedis({ storeClient, points: 5, duration: 100 }),
  );
  const tries = await Promise.allSettled(KEYS.map((_, at) => limiters[at % 2]!.consume(key)));
  assert.equal(tries.filter(({ status }) => status === "fulfilled").length, 5);

  const hits = new HitStore({
    sendCommand: (name: string, ...args: string[]) => one.call(name, ...args) as Promise<number>,
  });
  await hits.init({ windowMs: 100_000 } as never);
  for (const count of [1, 2]) assert.equal((await hits.increment(key)).totalHits, count);
  assert.equal((await hits.get(key))?.totalHits, 2);

  const acquire = (client: unknown): Promise<Lock> =>
    new Redlock([client], { retryCount: 0 }).acquire([key], 100_000);
  const lock = await acquire(one);
  await assert.rejects(acquire(other));
  await (await lock.extend(100_000)).release();
  await acquire(other);
}

async function commandLine(): Promise<void> {
  const cli = async (...args: string[]): Promise<string> => (await run("redis-cli", args)).stdout;
  assert.equal(await cli("-c", "-p", `${slotPort}`, "SET", "motto", "hello"), "OK\n");
  assert.equal(await cli("-c", "-3", "-p", `${slotPort}`, "GET", "motto"), "hello\n");
  // The two listeners use different buckets.
  assert.equal(await cli("-p", `${port}`, "SET", "motto", "hello"), "OK\n");
  assert.equal(await cli("-3", "-p", `${port}`, "GET", "motto"), "hello\n");
  assert.equal(await cli("-p", `${port}`, "--scan", "--pattern", "mot*"), "motto\n");
  assert.match(await cli("-p", `${port}`, "--memkeys"), /Biggest string found/);
  for (const gateway of [[`${port}`], [`${slotPort}`, "--cluster"]]) {
    const { stdout, stderr } = await run(tools.path, [
      "-q",
      "-n",
      "30",
      "-c",
      "3",
      "-p",
      ...gateway,
    ]);
    assert.doesNotMatch(stdout + stderr, /error/i);
    assert.match(stdout, /LRANGE_600[^]*MSET.* requests per second/);
  }
}
