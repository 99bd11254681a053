/** Tests the loading, the grants and the limits of scripts through the Redis port. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { PlanQueues } from "#src/core/plans/plan-queues.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import type { Grant } from "#src/net/auth/grant.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { RawRedisClient, redisNode, shardDatabase } from "../../support/redis/raw-redis-client.ts";

declare const WebAssembly: { Module: () => object };

test("scripts: only the first one loads the interpreter", async (t) => {
  const { mock } = t.mock.method(WebAssembly, "Module");
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  await client.send("MULTI", "SET a 1", "INCR a", "EXEC", "SCRIPT EXISTS 0", "EVALSHA 0 0");
  assert.equal(mock.callCount(), 0);
  assert.equal(await client.send('EVAL "return 1" 0', 'EVAL "return 2" 1 a'), ":1\r\n:2\r\n");
  // These are the interpreter and its callbacks.
  assert.equal(mock.callCount(), 2);
});

test("scripts: each command needs the grants of the caller", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-tokens-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const tokens = join(dir, "tokens");
  const secrets = { owner: generateToken("owner"), guest: generateToken("guest") };
  const token = (name: keyof typeof secrets, ...grants: Grant[]) => {
    return { name, hash: hashToken(secrets[name]), grants, expiresMs: undefined };
  };
  writeTokens(tokens, [
    token("owner", { permission: "read", prefix: "" }, { permission: "write", prefix: "" }),
    token("guest", { permission: "read", prefix: "db0/{s}open" }),
  ]);
  await using node = await redisNode({ tokens });
  using owner = new RawRedisClient(node.port);
  using guest = new RawRedisClient(node.port);
  await owner.send(`AUTH ${secrets.owner}`, "MSET {s}open a {s}secret b", "RPUSH {s}list c");
  await guest.send(`AUTH ${secrets.guest}`);
  // Only the script of a caller that may write its key takes a place in the queue of that key.
  const { mock } = t.mock.method(PlanQueues.prototype, "join");
  await guest.send("EVAL \"return redis.call('GET', KEYS[1])\" 1 {s}open");
  assert.equal(mock.callCount(), 0);
  await owner.send('EVAL "return 1" 1 {s}open');
  assert.notEqual(mock.callCount(), 0);
  for (const keys of ["0", "1 {s}open"]) {
    const run = (client: RawRedisClient, name: string, args: string): Promise<string> =>
      client.send(`EVAL "return redis.${name}(unpack(ARGV))" ${keys} ${args}`);
    assert.equal(await run(guest, "call", "GET {s}open"), "$1\r\na\r\n");
    assert.equal(await run(guest, "acl_check_cmd", "GET {s}open"), ":1\r\n");
    assert.equal(await run(guest, "call", "KEYS {s}open*"), "*1\r\n$7\r\n{s}open\r\n");
    assert.equal(await run(guest, "acl_check_cmd", "SCAN 0 MATCH"), "$-1\r\n");
    assert.equal(await run(owner, "call", "GET {s}secret"), "$1\r\nb\r\n");
    for (const args of [
      "GET {s}secret",
      "LRANGE {s}list 0 -1",
      "DEL {s}open",
      "PUBLISH c m",
      "KEYS *",
      "SCAN 0 MATCH {s}*",
      "DBSIZE",
    ]) {
      assert.match(await run(guest, "pcall", args), /^-NOPERM/, args);
      assert.equal(await run(guest, "acl_check_cmd", args), "$-1\r\n", args);
      assert.equal(await run(owner, "acl_check_cmd", args), ":1\r\n", args);
    }
    for (const args of [
      `AUTH ${secrets.owner}`,
      "SELECT 1",
      "FLUSHALL",
      "RANDOMKEY",
      "CONFIG GET *",
    ]) {
      assert.match(await run(guest, "pcall", args), /^-ERR .* not allowed from script/, args);
      assert.equal(await run(guest, "acl_check_cmd", args), "$-1\r\n", args);
    }
  }
});

test("scripts: cyclic and huge replies fail, and the connection stays usable", async () => {
  await using node = await redisNode({}, { request: { valueBytesMax: 1_000_000 } });
  using client = new RawRedisClient(node.port);
  const run = (script: string): Promise<string> =>
    client.send(`EVAL "redis.call('INCR', KEYS[1]) ${script}" 1 n`, "GET n");
  assert.match(await run("local t = {} t[1] = t return t"), /-ERR reached lua stack.*\s+\$1\s+1/);
  assert.match(await run("return ('a'):rep(2e6)"), /^-VALUE_TOO_LARGE .*\s+\$1\s+1/);
  assert.match(await run("return ('a'):rep(1e9)"), /^-ERR .* memory limit .*\s+\$1\s+1/);
  assert.equal(await run("return 7"), ":7\r\n$1\r\n2\r\n");
});

test("scripts: a block of scripts that use no key ends at the time limit", async () => {
  await using node = await redisNode({}, { request: { timeoutMsMax: 2_000 } });
  using client = new RawRedisClient(node.port);
  const block = Array.from({ length: 1_000 }, () => 'EVAL "for i = 1, 1e7 do end" 1 k');
  assert.match(await client.send("MULTI", ...block, "EXEC"), /-ERR .* time limit of 1000 ms/);
});

test("scripts: an endless one ends at the time limit although its key keeps changing", async () => {
  await using node = await redisNode({}, { request: { timeoutMsMax: 2_000 } });
  using client = new RawRedisClient(node.port);
  using writer = new RawRedisClient(node.port);
  const script = { reply: "" };
  const ended = client.send(`EVAL_RO "redis.call('GET', KEYS[1]) while true do end" 1 k`);
  void ended.then((reply) => (script.reply = reply));
  while (script.reply === "") assert.match(await writer.send("INCR k"), /^:/);
  assert.match(script.reply, /-ERR .* time limit of 1000 ms/);
});

test("scripts: a short timeout of the caller limits a script to half of it", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  await client.send('EVAL "return 1" 1 k', "GRAMME.OPTIONS timeoutMs 600");
  const endless = `EVAL "redis.call('INCR', KEYS[1]) while true do end" 1 k`;
  // On a busy machine, the timeout can still come first.
  await eventually("the script reaches its limit", async () => {
    assert.match(await client.send(endless), /^-ERR .* time limit of 300 ms/);
  });
  assert.match(await client.send('EVAL "while true do end" 0'), /^-ERR .* time limit of 300 ms/);
  assert.equal(await client.send("GRAMME.OPTIONS timeoutMs 0", "GET k"), "+OK\r\n$-1\r\n");
});

function waitFor(ms: number): string {
  return (
    "local function ms() local t = redis.call('TIME') return t[1] * 1e3 + t[2] / 1e3 end " +
    `local endsAt = ms() + ${ms} repeat for i = 1, 1e5 do end until ms() > endsAt`
  );
}

test("scripts: one that outlasts the short limit runs again, in order, and acts once", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  const slow = `EVAL "local n = redis.call('INCR', KEYS[1]) ${waitFor(600)} return n" 1 n`;
  const quick = `EVAL "return redis.call('INCR', KEYS[1])" 1 n`;
  assert.equal(await client.send(quick, slow, quick, "GET n"), ":1\r\n:2\r\n:3\r\n$1\r\n3\r\n");
});

test("scripts: a slow one commits while other clients change what it reads and lists", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  using counter = new RawRedisClient(node.port);
  using creator = new RawRedisClient(node.port);
  const script = { reply: "" };
  const body = `local n = redis.call('GET', 'n') redis.call('KEYS', 'job*') ${waitFor(600)}`;
  const ended = client.send(`EVAL_RO "${body} return n == redis.call('GET', 'n')" 1 n`);
  void ended.then((reply) => (script.reply = reply));
  const repeat = async (writer: RawRedisClient, key: (at: number) => string): Promise<void> => {
    for (let at = 0; script.reply === ""; at++) {
      assert.match(await writer.send(`INCR ${key(at)}`), /^:/);
    }
  };
  await Promise.all([repeat(counter, () => "n"), repeat(creator, (at) => `job${at}`)]);
  assert.equal(script.reply, ":1\r\n");
});

/** No resend follows this failure, as when the retries of a call have run out. */
const STAYS_UNKNOWN = {
  ...failed("OUTCOME_UNKNOWN", "the response was lost"),
  isSettled: true,
} as const;

test("scripts: unknown outcomes close the connection, unless another command has run", async (t) => {
  // Only in a sharded bucket does a plain command run alongside a script.
  await using node = await redisNode();
  await shardDatabase(node.server);
  const { backend } = node.server.scope;
  const submit = backend.submit.bind(backend);
  let transactions = 0;
  t.mock.method(backend, "submit", (...[request, settle]: Parameters<typeof submit>) => {
    if (request.operation !== "transaction") return submit(request, settle);
    setImmediate(() => settle(STAYS_UNKNOWN));
    return ++transactions;
  });
  const script = 'EVAL "return 1" 1 k';
  using closed = new RawRedisClient(node.port);
  // The last eight scripts wait for a second batch, which must not be sent.
  assert.equal(await closed.readUntilClose(...Array.from({ length: 40 }, () => script)), "");
  assert.equal(transactions, 1);
  using open = new RawRedisClient(node.port);
  assert.match(await open.send(script, script, "INCR n"), /^(-OUTCOME_UNKNOWN .*\s+){2}:1/);
});

test("scripts: a lost response repeats neither a write nor a message", async (t) => {
  // The only member of a cluster cannot lose a response to its own port, and so stores no replies.
  const cluster = await LocalCluster.start({ count: 2, settings: { replicas: 1, partitions: 16 } });
  const server = await RespServer.start(cluster.nodes[0]!, { listen: "127.0.0.1:0" });
  t.after(async () => {
    await server.close();
    await cluster.stop();
  });
  const { backend } = server.scope;
  const submit = backend.submit.bind(backend);
  let lost = 0;
  t.mock.method(backend, "submit", (...[request, settle]: Parameters<typeof submit>) => {
    if (request.call?.isResent !== false) return submit(request, settle);
    lost++;
    return submit(request, () => settle(failed("OUTCOME_UNKNOWN", "the response was lost")));
  });
  using subscriber = new RawRedisClient(server.port);
  await subscriber.send("HELLO 3", "SUBSCRIBE news");
  const publish = t.mock.method(server.channels, "publish");
  using client = new RawRedisClient(server.port);
  const script = `EVAL "redis.call('PUBLISH', 'news', 'a') return redis.call('INCR', KEYS[1])" 1 n`;
  const replies = await client.send("INCR n", script, "MULTI", "INCR n", "EXEC", "GET n");
  assert.equal(replies, ":1\r\n:2\r\n+OK\r\n+QUEUED\r\n*1\r\n:3\r\n$1\r\n3\r\n");
  assert.equal(publish.mock.callCount(), 1);
  assert.ok(lost >= 3);
});

test("blocks: a read with an unknown outcome is sent again, and a write closes only a linearizable connection", async (t) => {
  await using node = await redisNode();
  await node.server.catalogue.change("db1", { kind: "dynamo" });
  const { backend } = node.server.scope;
  const submit = backend.submit.bind(backend);
  let transactions = 0;
  t.mock.method(backend, "submit", (...[request, settle]: Parameters<typeof submit>) => {
    if (request.operation !== "transaction" || ++transactions % 2 === 0) {
      return submit(request, settle);
    }
    setImmediate(() => settle(STAYS_UNKNOWN));
    return transactions;
  });
  using client = new RawRedisClient(node.port);
  assert.equal(await client.send("EXISTS a b"), ":0\r\n");
  assert.match(await client.send("MULTI", "EXISTS a", "EXEC"), /\*1\r\n:0\r\n$/);
  const replies = await client.readUntilClose("INCR n", "MULTI", "INCR n", "EXEC", "INCR n");
  assert.equal(replies, ":1\r\n+OK\r\n+QUEUED\r\n");
  using dynamo = new RawRedisClient(node.port);
  await dynamo.send("SELECT 1");
  for (const [lines, expected] of [
    [["MULTI", "INCR n", "EXEC"], /QUEUED\r\n-OUTCOME_UNKNOWN /],
    [['EVAL "return 1" 1 k'], /^-OUTCOME_UNKNOWN /],
    [['EVAL_RO "return 1" 1 k'], /^:1/],
  ] as const) {
    transactions = 0;
    assert.match(await dynamo.send(...lines), expected);
  }
});
