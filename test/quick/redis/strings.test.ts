import assert from "node:assert/strict";
import { test } from "node:test";
import { redisNode, RawRedisClient } from "../../support/redis/raw-redis-client.ts";

test("redis strings: sets, gets, measures and deletes values", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  assert.equal(
    await client.send(
      "SET a hello",
      "GET a",
      "GET b",
      "STRLEN a",
      "STRLEN b",
      "MSET a 1 b 2",
      "MGET a no b",
    ),
    "+OK\r\n$5\r\nhello\r\n$-1\r\n:5\r\n:0\r\n+OK\r\n*3\r\n$1\r\n1\r\n$-1\r\n$1\r\n2\r\n",
  );
  assert.equal(
    await client.send("EXISTS a a no", "DEL a no b", "EXISTS a b"),
    ":2\r\n:2\r\n:0\r\n",
  );
  assert.equal(
    await client.send("SET a x PX 1", "SET b y EXAT 1", "SET b"),
    "+OK\r\n+OK\r\n-ERR wrong number of arguments for 'set' command\r\n",
  );
  assert.equal(
    await client.send("GET b", "SET a x EX 0", "SET a x NO 1"),
    "$-1\r\n-ERR invalid expire time in 'set' command\r\n-ERR syntax error\r\n",
  );
  assert.equal(
    await client.send("FLUSHDB", 'SET "" x', 'GET ""', "KEYS *"),
    "+OK\r\n+OK\r\n$1\r\nx\r\n*1\r\n$0\r\n\r\n",
  );
});

test("redis strings: GETRANGE interprets offsets as Redis does", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  await client.send("SET k Hello");
  const cases = [
    [0, 1, "He"],
    [1, -2, "ell"],
    [-3, -1, "llo"],
    [-100, 1, "He"],
    [3, 1, ""],
    [0, 99, "Hello"],
    [0, -99, "H"],
    [-1, -3, ""],
  ] as const;
  for (const [start, end, part] of cases) {
    assert.equal(await client.send(`GETRANGE k ${start} ${end}`), `$${part.length}\r\n${part}\r\n`);
  }
});

test("redis strings: an absolute expiry time is exact, however late the write runs", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  const seconds = Math.floor(Date.now() / 1000) + 3_600;
  const slow = "redis.call('GET', 'k') for i = 1, 1e6 do end return redis.call(unpack(ARGV))";
  for (const expiry of [`EXAT ${seconds}`, `PXAT ${seconds}000`]) {
    for (const start of ["", `EVAL "${slow}" 1 k `]) {
      const replies = await client.send(`${start}SET k v ${expiry}`, "PEXPIRETIME k");
      assert.equal(replies, `+OK\r\n:${seconds}000\r\n`);
    }
  }
});

test("redis strings: MSET writes only the last value of a repeated key", async (t) => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  assert.equal(await client.send("GRAMME.BUCKET sharded"), "+OK\r\n");
  const { mock } = t.mock.method(node.host, "persist");
  assert.equal(await client.send("MSET a earlier b 1 a latest"), "+OK\r\n");
  const writes = mock.calls.flatMap((call) => call.arguments[0]);
  const stored = writes.map(({ row }) => new TextDecoder().decode(row)).join();
  assert.deepEqual([stored.includes("earlier"), stored.includes("latest")], [false, true]);
});

test("redis: bit commands are right at the borders of words and of steps", async () => {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  // BITOP works in steps of 262,144 bytes.
  await client.send("SETRANGE a 262142 abcde", "SETRANGE b 262143 cc", "SET c x");
  for (const [operation, ones, first] of [
    ["AND d a b", 7, 8 * 262_143 + 1],
    ["OR d b a c", 22, 1],
    ["XOR d c a b", 15, 1],
    ["NOT d a", 8 * 262_147 - 17, 0],
  ] as const) {
    const replies = await client.send(`BITOP ${operation}`, "BITCOUNT d", "BITPOS d 1");
    assert.equal(replies, `:262147\r\n:${ones}\r\n:${first}\r\n`, operation);
  }
});
