/**
 * Scenarios of commands and their expected replies. For readability, replies omit the lengths of
 * bulk strings and use a space in place of CRLF.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { redisNode, RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const WRONG = "-WRONGTYPE Operation against a key holding the wrong kind of value";

async function assertScenario(scenario: string): Promise<void> {
  await using node = await redisNode();
  using client = new RawRedisClient(node.port);
  for (const line of scenario.trim().split("\n")) {
    const [command = "", reply = ""] = line.trim().split(/ +→ ?/);
    const received = (await client.send(...command.split("; ")))
      .replaceAll(/\$\d+\r\n/g, "")
      .replaceAll("\r\n", " ");
    assert.equal(received.trimEnd(), reply, command);
  }
}

test("redis commands: SET and its variants honor conditions and expiry", async () => {
  await assertScenario(`
    SET lock a NX EXAT 4000000000 → +OK
    SET lock b NX PX 900000      → $-1
    SET lock b XX GET KEEPTTL    → a
    EXPIRETIME lock              → :4000000000
    SET no b XX                  → $-1
    SET lock c NX GET            → b
    SET lock c EX 1 PX 1         → -ERR syntax error
    SET lock c NX XX             → -ERR syntax error
    SETNX lock c                 → :0
    SETNX new c                  → :1
    GETSET lock d                → b
    TTL lock                     → :-1
    GETEX lock PXAT 4000000000000 → d
    EXPIRETIME lock              → :4000000000
    GETEX lock PERSIST           → d
    TTL lock                     → :-1
    GETDEL lock                  → d
    GETDEL lock                  → $-1
    MSETNX a 1 new 2             → :0
    MSETNX a 1 b 2               → :1
    APPEND a 23                  → :3
    APPEND fresh x               → :1
    SET a Hello EXAT 4000000000  → +OK
    SETRANGE a 6 World           → :11
    GET a                        → Hello\0World
    EXPIRETIME a                 → :4000000000
    SETEX a 100 x                → +OK
    PERSIST a                    → :1
    SETRANGE a 999999999 x       → -ERR string exceeds maximum allowed size (proto-max-bulk-len)
    SETRANGE fresh2 3 ""         → :0
    EXISTS fresh2                → :0
  `);
});

test("redis commands: string commands reject small and large hashes", async () => {
  const fields = Array.from({ length: 100 }, (_, at) => `f${at}`);
  await assertScenario(`
    HSET small a 1 → :1
    STRLEN small   → ${WRONG}
    HSET large ${fields.join(" 1 ")} 1 → :100
    STRLEN large   → ${WRONG}
    HDEL large ${fields.slice(0, 32).join(" ")} → :32
    STRLEN large   → ${WRONG}
    LTRIM large 0 -1 → ${WRONG}
  `);
});

test("redis commands: other clients never see part of a command with many members", async () => {
  await using node = await redisNode();
  using writer = new RawRedisClient(node.port);
  using reader = new RawRedisClient(node.port);
  const names = Array.from({ length: 2_000 }, (_, at) => `m${at}`).join(" ");
  for (const [command, size, after] of [
    ["SADD s", "SCARD s", ":2000\r\n"],
    ["SREM s", "SCARD s", ":0\r\n"],
    ["RPUSH l", "LLEN l", ":2000\r\n"],
  ] as const) {
    const written = writer.send(`${command} ${names}`);
    for (let seen = ""; seen !== after;) {
      seen = await reader.send(size);
      assert.match(seen, /^:(0|2000)\r\n$/, command);
    }
    assert.equal(await written, ":2000\r\n");
  }
});

test("redis commands: a command with many members counts and validates all of them", async () => {
  const many = (format: (at: number) => string): string =>
    Array.from({ length: 600 }, (_, at) => format(at)).join(" ");
  const names = many((at) => `m${at}`);
  const scores = many((at) => `${at} m${at}`);
  await assertScenario(`
    SADD s ${names} m0           → :600
    SREM s ${names} m0           → :600
    HMSET h ${scores}            → +OK
    HSET h new 1 ${scores} new 2 → :1
    HGET h new                   → 2
    ZADD z ${scores} bad m0      → -ERR value is not a valid float
    EXISTS z                     → :0
    ZADD z CH ${scores} 7 m0     → :601
    RPUSHX l ${names}            → :0
    LPUSH l ${names}; LINDEX l 0 → :600 m599
    SADD l ${names}              → ${WRONG}
  `);
});

test("redis commands: increments update numbers and reject other strings", async () => {
  await assertScenario(`
    INCR n                       → :1
    INCRBY n 41                  → :42
    DECR n                       → :41
    DECRBY n 1                   → :40
    GET n                        → 40
    SET n 7 EXAT 4000000000      → +OK
    INCR n                       → :8
    EXPIRETIME n                 → :4000000000
    INCRBYFLOAT n 0.5            → 8.5
    INCR n                       → -ERR value is not an integer or out of range
    SET t text                   → +OK
    INCR t                       → -ERR value is not an integer or out of range
    INCRBYFLOAT t 1              → -ERR value is not a valid float
    INCRBY n x                   → -ERR value is not an integer or out of range
  `);
});

test("redis commands: key commands report type, existence and expiry", async () => {
  await assertScenario(`
    SET a 1                      → +OK
    HSET h f 1                   → :1
    TYPE a                       → +string
    TYPE h                       → +hash
    TYPE no                      → +none
    EXISTS a h no                → :2
    EXPIREAT h 4000000000        → :1
    EXPIRE no 100                → :0
    EXPIRETIME h                 → :4000000000
    EXPIRE h 50 GT               → :0
    EXPIREAT h 4000000001 GT     → :1
    EXPIRE h 50 NX               → :0
    EXPIRE a 50 XX               → :0
    EXPIRE a 50 MAYBE            → -ERR Unsupported option MAYBE
    PERSIST h                    → :1
    PERSIST h                    → :0
    TTL h                        → :-1
    TTL no                       → :-2
    PEXPIREAT a 4000000000000    → :1
    PEXPIRETIME a                → :4000000000000
    EXPIRETIME a                 → :4000000000
    EXPIRE a -1                  → :1
    EXISTS a                     → :0
    DEL h h                      → :1
    HGETALL h                    → *0
  `);
});

test("redis commands: hashes support field reads, writes and increments", async () => {
  await assertScenario(`
    HSET h a 1 b 2               → :2
    HSET h a 3 c 4               → :1
    HMSET h d 5                  → +OK
    HSETNX h a 9                 → :0
    HSETNX h e 6                 → :1
    HGET h a                     → 3
    HGET h no                    → $-1
    HMGET h a no b               → *3 3 $-1 2
    HLEN h                       → :5
    HEXISTS h a                  → :1
    HEXISTS h no                 → :0
    HSTRLEN h a                  → :1
    HDEL h a b no                → :2
    HINCRBY h c 6                → :10
    HINCRBYFLOAT h c 0.5         → 10.5
    HINCRBY h c 1                → -ERR hash value is not an integer
    HDEL h d e                   → :2
    HGETALL h                    → *2 c 10.5
    HKEYS h                      → *1 c
    HVALS h                      → *1 10.5
    HRANDFIELD h                 → c
    HRANDFIELD h -2 WITHVALUES   → *4 c 10.5 c 10.5
    HSCAN h 0 MATCH c*           → *2 0 *2 c 10.5
    HSCAN h 0 MATCH d            → *2 0 *0
    HSET h a                     → -ERR wrong number of arguments for 'hset' command
    APPEND h x                   → ${WRONG}
    SADD h x                     → ${WRONG}
    SET h x                      → +OK
    HGET h c                     → ${WRONG}
  `);
});

test("redis commands: sets support membership, pops and set algebra", async () => {
  await assertScenario(`
    SADD s a a b                 → :2
    SADD s b c                   → :1
    SCARD s                      → :3
    SISMEMBER s a                → :1
    SISMEMBER s no               → :0
    SMISMEMBER s a no b          → *3 :1 :0 :1
    SREM s a no                  → :1
    SREM s b                     → :1
    SMEMBERS s                   → *1 c
    SRANDMEMBER s                → c
    SRANDMEMBER s -2             → *2 c c
    SSCAN s 0                    → *2 0 *1 c
    SPOP s                       → c
    SPOP s                       → $-1
    SPOP s 2                     → *0
    EXISTS s                     → :0
    SADD x 1 2                   → :2
    SADD y 2 3                   → :2
    SINTER x y                   → *1 2
    SDIFF x y                    → *1 1
    SUNION x no                  → *2 1 2
  `);
});

test("redis commands: keyspace commands list, count and flush a database", async () => {
  await assertScenario(`
    DBSIZE                       → :0
    RANDOMKEY                    → $-1
    SET user:1 x                 → +OK
    HSET cart:1 f x              → :1
    SELECT 3                     → +OK
    SET other x                  → +OK
    KEYS *                       → *1 other
    SELECT 0                     → +OK
    DBSIZE                       → :2
    KEYS user:*                  → *1 user:1
    KEYS [uv]ser:?               → *1 user:1
    KEYS x                       → *0
    SCAN 0 COUNT 100 TYPE hash   → *2 0 *1 cart:1
    SCAN 0 COUNT 100 MATCH u*    → *2 0 *1 user:1
    SCAN x                       → -ERR invalid cursor
    DEL cart:1                   → :1
    RANDOMKEY                    → user:1
    FLUSHDB ASYNC                → +OK
    DBSIZE                       → :0
    SELECT 3                     → +OK
    DBSIZE                       → :1
    FLUSHALL                     → +OK
    DBSIZE                       → :0
  `);
});

test("redis commands: sorted sets support updates, ranges and pops", async () => {
  await assertScenario(`
    ZADD z 1 a 2 b 3 c           → :3
    ZADD z CH 1 a 5 b 4 d        → :2
    ZADD z GT 4 b 9 c            → :0
    ZADD z NX 0 a 7 e            → :1
    ZADD z XX 0 no               → :0
    ZADD z XX INCR 1 no          → $-1
    ZADD z INCR 1 a              → 2
    ZADD z NX XX 1 a             → -ERR XX and NX options at the same time are not compatible
    ZADD z NX GT 1 a             → -ERR GT, LT, and/or NX options at the same time are not compatible
    ZINCRBY z 0.5 a              → 2.5
    ZSCORE z a                   → 2.5
    ZMSCORE z a no               → *2 2.5 $-1
    ZCARD z                      → :5
    ZRANGE z 0 -1 WITHSCORES     → *10 a 2.5 d 4 b 5 e 7 c 9
    ZRANGE z 0 0 REV             → *1 c
    ZREVRANGE z -2 -1            → *2 d a
    ZRANGE z (4 +inf BYSCORE LIMIT 1 1 → *1 e
    ZRANGEBYSCORE z -inf 4       → *2 a d
    ZREVRANGEBYSCORE z 5 (2.5    → *2 b d
    ZCOUNT z 4 (7                → :2
    ZRANK z b                    → :2
    ZREVRANK z b WITHSCORE       → *2 :2 5
    ZRANK z no                   → $-1
    ZPOPMIN z                    → *2 a 2.5
    ZPOPMAX z 2                  → *4 c 9 e 7
    ZSCAN z 0                    → *2 0 *4 b 5 d 4
    ZREMRANGEBYSCORE z 5 5       → :1
    ZREM z d no                  → :1
    EXISTS z                     → :0
    ZADD l 0 a 0 b 0 c -inf x    → :4
    ZRANGEBYLEX l [a (c          → *2 a b
    ZLEXCOUNT l - +              → :4
    ZSCORE l x                   → -inf
    ZINCRBY l inf a              → inf
    ZRANGE l a b                 → -ERR value is not an integer or out of range
    ZADD l x y                   → -ERR value is not a valid float
  `);
});

test("redis commands: EXEC aborts if a watched key has changed", async () => {
  await assertScenario(`
    SET a 1                               → +OK
    WATCH a b                             → +OK
    MULTI; WATCH a; APPEND a x; EXEC      → +OK -ERR WATCH inside MULTI is not allowed +QUEUED *1 :2
    WATCH a b                             → +OK
    SETNX b 1                             → :1
    MULTI; SET a 3; EXEC                  → +OK +QUEUED *-1
    GET a                                 → 1x
    WATCH a                               → +OK
    SET a 4                               → +OK
    UNWATCH; MULTI; INCR a; EXEC          → +OK +OK +QUEUED *1 :5
  `);
});
