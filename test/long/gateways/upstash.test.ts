/** Runs `@upstash/redis` and `@upstash/ratelimit` against a cluster with tokens. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { Ratelimit } from "@upstash/ratelimit";
import { Redis, type RedisConfigNodejs } from "@upstash/redis";
import { type NodeSettings, open } from "gramme";
import { Redis as IoRedis } from "ioredis";
import { grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-upstash-"));
const file = join(dir, "tokens");

async function createToken(name: string, ...flags: readonly string[]): Promise<string> {
  return String((await grammeJson(["tokens", "create", name, "--file", file, ...flags]))["token"]);
}

const app = await createToken("app", "--allow", "read db0/*", "write db0/*");
const reader = await createToken("reader", "--allow", "read db0/*");
const shop = await createToken("shop", "--bucket", "db1", "--allow", "read *", "write *");
const [redisPort = 0, ...ports] = await freePorts(7);
const [cluster, https] = [ports.slice(0, 3).map(at), ports.slice(3).map(at)];
const nodes = await Promise.all(
  cluster.map((listen, index) => {
    const shared = ["--bootstrap-expect", "3", "--seeds", cluster.join(), ...SMALL_RING];
    const own = ["--id", `n${index}`, "--listen", listen, "--http", https[index]!];
    // The other nodes have no Redis listener.
    if (index === 2) own.push("--redis", at(redisPort));
    const env = { GRAMME_SECRET: "a secret that is long enough for a cluster" };
    return RunningProcess.start(["start", ...own, ...shared, "--tokens", file], env);
  }),
);
after(async () => {
  await Promise.all(nodes.map((node) => node.stop()));
  rmSync(dir, { recursive: true });
});

/** Without auto-pipelining, a single command uses the route `/`. */
function client(token: string, node = 0, options: Partial<RedisConfigNodejs> = {}): Redis {
  const url = `http://${https[node]}`;
  return new Redis({ enableAutoPipelining: false, retry: false, ...options, url, token });
}

const redis = client(app);
await eventually("a write", () => redis.set("ready", 1));

for (const responseEncoding of [false, "base64"] as const) {
  test(`upstash: single commands return every type of reply, with encoding ${responseEncoding}`, async () => {
    const db = client(app, 0, { responseEncoding });
    await db.del("text", "json", "hash", "top", "list", "stream");
    assert.equal(await db.ping(), "PONG");
    for (const text of ["OK", "", 'é "🙂"\r\n\0', "x".repeat(200_000)]) {
      assert.equal(await db.set("text", text), "OK");
      assert.equal(await db.get("text"), text);
    }
    await db.set("json", { tags: ["a"] }, { ex: 60 });
    assert.deepEqual(await db.mget("json", "none"), [{ tags: ["a"] }, null]);
    assert.equal(await db.ttl("none"), -2);
    await db.hset("hash", { name: "OK", isAdmin: true });
    assert.deepEqual(await db.hgetall("hash"), { name: "OK", isAdmin: true });
    await db.zadd("top", { member: "ada", score: 1.5 });
    assert.deepEqual(await db.zrange("top", 0, -1, { withScores: true }), ["ada", 1.5]);
    const elements = Array.from({ length: 5_000 }, (_, index) => `element ${index}`);
    await db.rpush("list", ...elements);
    assert.deepEqual(await db.lrange("list", 0, -1), elements);
    await db.xadd("stream", "1-1", { a: "b" });
    assert.deepEqual(await db.xread("stream", "0"), [["stream", [["1-1", ["a", "b"]]]]]);
    assert.deepEqual(await db.eval("return {redis.status_reply('OK'), {}}", [], []), ["OK", []]);
    await assert.rejects(db.incr("hash"), /^UpstashError: WRONGTYPE /);
  });
}

test("upstash: other nodes and the Redis port have the same keys", async (t) => {
  await redis.set("shared", "a");
  const direct = new IoRedis(redisPort, "127.0.0.1", { password: app });
  t.after(() => direct.disconnect());
  assert.equal(await direct.append("shared", "b"), 2);
  assert.equal(await client(app, 2).get("shared"), "ab");
  await direct.set("bytes", Buffer.of(0, 255));
  const headers = {
    authorization: `Bearer ${app}`,
    "content-type": "application/json",
    "upstash-encoding": "base64",
  };
  const body = '[["get","bytes"],["incrby","large","9007199254740993"],[],["get",null]]';
  const response = await fetch(`http://${https[1]}/pipeline`, { method: "POST", headers, body });
  assert.match(
    await response.text(),
    /^\[{"result":"AP8="},{"result":9007199254740993},{"error":"ERR a command .*"ERR an argument /,
  );
});

test("upstash: a pipeline keeps its order, and an error fails only its command", async () => {
  const pipeline = redis.pipeline().set("p", "a").lpop("p").set("p", "\ud800").append("p", "b");
  const replies = await pipeline.get("p").exec({ keepErrors: true });
  assert.deepEqual(
    replies.map(({ error, result }) => error?.split(" ")[0] ?? result),
    ["OK", "WRONGTYPE", "ERR", 2, "ab"],
  );
  const automatic = client(app, 1, { enableAutoPipelining: true });
  const counts = Array.from({ length: 1_000 }, (_, index) => index + 1);
  assert.deepEqual(await Promise.all(counts.map(() => automatic.incr("count"))), counts);
});

test("upstash: a MULTI block is isolated, and an invalid command discards it", async () => {
  const transfer = (index: number): Promise<[number, number]> =>
    client(app, index % 3)
      .multi()
      .decr("from")
      .incr("to")
      .exec();
  for (const [from, to] of await Promise.all(Array.from({ length: 30 }, (_, n) => transfer(n)))) {
    assert.equal(from + to, 0);
  }
  const replies = await redis.multi().lpop("to").incr("to").exec({ keepErrors: true });
  assert.deepEqual([replies[0].error?.split(" ")[0], replies[1].result], ["WRONGTYPE", 31]);
  await assert.rejects(redis.multi().incr("to").del().exec(), /wrong number of arguments/);
  const withClient = redis.multi().incr("to").clientSetinfo("LIB-NAME", "a");
  await assert.rejects(withClient.exec(), /'client' needs a connection/);
  assert.equal(await redis.get("to"), 31);
});

test("upstash: a script runs on a node that has not seen it", async () => {
  const source = "#!lua flags=allow-key-locking\nreturn redis.call('incrby', KEYS[1], ARGV[1])";
  const sha = await redis.scriptLoad(source);
  assert.equal(await redis.evalsha(sha, ["sum"], [2]), 2);
  await assert.rejects(client(app, 1).evalsha(sha, ["sum"], [2]), /NOSCRIPT/);
  assert.equal(await client(app, 1).createScript(source).exec(["sum"], ["3"]), 5);
});

for (const [name, limiter] of Object.entries({
  fixedWindow: Ratelimit.fixedWindow(5, "3650 d"),
  slidingWindow: Ratelimit.slidingWindow(5, "3650 d"),
  tokenBucket: Ratelimit.tokenBucket(1, "3650 d", 5),
})) {
  test(`upstash: the rate limiter ${name} shares one limit among all nodes`, async () => {
    const limits = https.map((_, node) => {
      const db = client(app, node, { enableAutoPipelining: true });
      return new Ratelimit({ redis: db, limiter, prefix: name, ephemeralCache: false, timeout: 0 });
    });
    const results = await Promise.all(
      Array.from({ length: 12 }, (_, index) => limits[index % 3]!.limit("ada")),
    );
    assert.equal(results.filter(({ success }) => success).length, 5);
    await limits[0]!.resetUsedTokens("ada");
    assert.equal((await limits[1]!.getRemaining("ada")).remaining, 5);
  });
}

test("upstash: commands that need a connection are refused", async () => {
  for (const line of [
    ...["SUBSCRIBE a", `AUTH ${shop}`, "HELLO 3", "RESET", "QUIT", "SELECT 1", "WATCH a"],
    ...["MULTI", "EXEC", "WAIT 9 0", "CLIENT REPLY OFF", "client|reply x OFF", "GRAMME.BUCKET a"],
    ...["BLPOP none 0", "BLMOVE none a LEFT LEFT 0", "XREAD BLOCK 0 STREAMS none $"],
  ]) {
    await assert.rejects(redis.exec(line.split(" ") as [string]), /needs a connection/, line);
  }
});

test("upstash: a token is required, and its grants and bucket apply", async () => {
  const [unknown, readOnly] = [client("gramme_unknown"), client(reader)];
  for (const call of [
    () => unknown.get("ready"),
    () => unknown.pipeline().get("ready").exec(),
    () => unknown.multi().get("ready").exec(),
  ]) {
    await assert.rejects(call, /UNAUTHENTICATED: a valid token is required/);
  }
  for (const call of [
    () => readOnly.set("ready", 2),
    () => readOnly.pipeline().set("ready", 2).exec(),
    () => readOnly.multi().set("ready", 2).exec(),
    () => readOnly.eval("return redis.call('set', 'ready', 2)", [], []),
    () => redis.exec(["CONFIG", "GET", "port"]),
  ]) {
    await assert.rejects(call, /NOPERM/);
  }
  assert.equal(await client(shop).incrby("ready", 7), 7);
  assert.equal(await readOnly.get("ready"), 1);
});

/** Starts an embedded member without tokens, and returns a function that posts to its HTTP port. */
async function openMember(t: TestContext, settings: Pick<NodeSettings, "maxMemory"> = {}) {
  const listen = at((await freePorts(1))[0]!);
  const db = await open({
    node: { id: "n0", listen: "127.0.0.1:0", ...settings },
    http: { listen, corsOrigins: ["https://shop.example"] },
  });
  t.after(() => db.close());
  return (path: string, body: unknown, extra = {}, method = "POST"): Promise<Response> => {
    const headers = { "content-type": "application/json", ...extra };
    return fetch(`http://${listen}${path}`, { method, headers, body: JSON.stringify(body) });
  };
}

test("upstash: without tokens, only the pages of listed origins can run commands", async (t) => {
  const post = await openMember(t);
  const listed = { origin: "https://shop.example" };
  for (const path of ["/", "/pipeline", "/multi-exec"]) {
    const body = path === "/" ? ["incr", "n"] : [["incr", "n"]];
    assert.equal((await post(path, body, { origin: "https://other.example" })).status, 403);
    assert.equal((await post(path, body, { "content-type": "text/plain" })).status, 415);
    assert.equal((await post(path, body, listed)).status, 200);
  }
  assert.deepEqual(await (await post("/", ["get", "n"])).json(), { result: "3" });
  const { headers } = await post("/", undefined, listed, "OPTIONS");
  assert.match(headers.get("access-control-allow-headers")!, /Upstash-Sync-Token/);
});

test("upstash: replies beyond the memory budget close only their connection", async (t) => {
  const post = await openMember(t, { maxMemory: 256 * 2 ** 20 });
  await post("/", ["set", "large", "x".repeat(2 ** 20)]);
  const reads = Array.from({ length: 100_000 }, () => ["get", "large"]);
  await assert.rejects(post("/pipeline", reads), /fetch failed/);
  assert.deepEqual(await (await post("/", ["strlen", "large"])).json(), { result: 2 ** 20 });
});
