import assert from "node:assert/strict";
import { test } from "node:test";
import { redisNode, RawRedisClient } from "../support/raw-redis-client.ts";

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
